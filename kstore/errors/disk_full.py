"""The error of a full disk for the files of queues, cursors and forwarders, which no log directory reports."""

import errno
from collections.abc import Iterator
from contextlib import contextmanager

from kstore.errors import KafkaStorageError


class DiskFullError(KafkaStorageError, OSError):
    """It keeps the number of the system's error, so that callers can tell it from a failed disk."""


def raise_if_disk_full(error: BaseException, path: str) -> None:
    """Raises DiskFullError in place of the system's error for `path`."""
    if type(error) is OSError and error.errno in (errno.ENOSPC, errno.EDQUOT):
        notes = "".join(f". {each}" for each in getattr(error, "__notes__", ()))
        raise DiskFullError(error.errno, f"{error.strerror}{notes}", error.filename or path) from error


@contextmanager
def reporting_full_disk(path: str) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise_if_disk_full(error, path)
        raise
