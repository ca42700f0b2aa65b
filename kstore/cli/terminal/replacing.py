"""Replaces a file as a whole, so that its readers see either the old content or all of the new."""

import os
import stat
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from typing import BinaryIO

from kstore._native.storage.new_files import Rights, set_rights
from kstore._native.system import calls
from kstore.log.storage.checkpoint_file import fsync_directory

PRIVATE, CLOSED_TO_OTHERS = 0o600, 0o660


@contextmanager
def replacing(path: str, new_mode: int = CLOSED_TO_OTHERS) -> Iterator[BinaryIO]:
    """A file that takes the place of `path` when it is complete. A failure leaves no part of the new content.

    It gets the mode of the old file, and its owner and group where this user may set them. `new_mode` applies if there
    is no old file. Raises OSError with `path` as its file name.
    """
    target = os.path.realpath(path)
    temporary = f"{target}.{os.getpid()}.tmp"
    is_special = os.path.exists(path) and not os.path.isfile(path)  # such as a pipe
    try:
        with open(path, "wb") if is_special else _staged(temporary, target, new_mode) as out:
            yield out
    except OSError as error:
        if error.filename in (None, temporary):
            error.filename = path
        raise


@contextmanager
def _staged(temporary: str, target: str, new_mode: int) -> Iterator[BinaryIO]:
    has_old_file = os.path.exists(target)
    try:
        with writing_temporary(temporary, PRIVATE if has_old_file else new_mode) as out:
            if has_old_file:
                _copy_permissions(target, out.fileno())
            yield out
        install(temporary, target)
    finally:
        with suppress(OSError):
            os.unlink(temporary)


@contextmanager
def writing_temporary(temporary: str, mode: int) -> Iterator[BinaryIO]:
    """The first step of a replacement: a new file, whose content is on the disk at the end of the block."""
    with suppress(FileNotFoundError):
        os.unlink(temporary)  # A killed run may have left it.
    with open(os.open(temporary, os.O_WRONLY | os.O_CREAT | os.O_EXCL, mode), "wb") as out:
        yield out
        out.flush()
        calls.sync(out.fileno())


def install(temporary: str, target: str) -> None:
    """The second step: renames the file within its directory, so that the new name survives a power cut."""
    os.replace(temporary, target)
    with suppress(PermissionError):  # A directory that this user may write but not read cannot be synced.
        fsync_directory(os.path.dirname(target) or ".")


def _copy_permissions(source: str, descriptor: int) -> None:
    """Copies as much as the user and the file system allow. Without any of it, the file stays private."""
    old = os.stat(source)
    with suppress(OSError):
        calls.copy_acl(source, descriptor)  # With an ACL, the group's bits of the mode may be meant for other users.
    set_rights(descriptor, Rights(old.st_uid, old.st_gid, stat.S_IMODE(old.st_mode), is_exact=True))
