"""Tells the reader of a broker's directory that a tiered topic has more records than the directory."""

import logging
import os
from collections.abc import Callable
from contextlib import suppress

from kstore.errors import KstoreError
from kstore.log.file_table import PARTIAL_FILE, TIERED_FILE


class TailWarnings:
    """Warns once for each tiered topic of a log directory whose older records may be only in its archive."""

    def __init__(self) -> None:
        self._warned: set[str] = set()

    def check(self, path: str, topic: str, read_start: Callable[[], int]) -> None:
        if topic not in self._warned and (start := tail_start(path, read_start)):
            self._warned.add(topic)
            logging.getLogger(__name__).warning("%s", describe_tail(path, start))


def tail_start(path: str, read_start: Callable[[], int]) -> int:
    """The offset before which the records of a partition may be only in its archive, or 0."""
    if any(os.path.exists(os.path.join(path, name)) for name in (TIERED_FILE, PARTIAL_FILE)):
        with suppress(KstoreError, OSError):  # A read reports the errors that concern it.
            return read_start()
    return 0


def describe_tail(path: str, start_offset: int) -> str:
    return (
        f"{path} contains only the tail of a tiered topic, from offset {start_offset} on; to read the older records,"
        " open the address in the broker's rsm.config.url"
    )
