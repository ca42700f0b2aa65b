"""Finds and removes the files of a journal. Most log directories have none, so this module imports little."""

import errno
import os
import time
from contextlib import suppress
from functools import partial

from kstore.log.file_table import JOURNAL_DIR
from kstore.log.storage.checkpoint_file import fsync_directory

# NFS and FUSE keep a deleted file under a hidden name until a moment after it is closed.
PAUSES_BEFORE_RMDIR_S = (0, 0.01, 0.1, 1)
# The name of the first file while the journal is being removed. No entry of either file counts then.
REMOVED = "removed"


def has_journal(root: str) -> bool:
    return os.path.lexists(os.path.join(root, JOURNAL_DIR))


def file_paths(root: str) -> list[str]:
    """Raises OSError for a link, because the absence of its disk would look like a clean stop."""
    if os.path.islink(directory := os.path.join(root, JOURNAL_DIR)):
        raise OSError(errno.ELOOP, "The journal must not be a symbolic link", directory)
    return [os.path.join(directory, name) for name in ("0", "1")]


def is_being_removed(root: str) -> bool:
    return os.path.lexists(os.path.join(root, JOURNAL_DIR, REMOVED))


def remove_files(root: str) -> None:
    """Makes the removal durable, because the logs may change afterwards. Raises OSError.

    One rename ends both files. Either one alone would look like damage, and could undo a truncation.
    """
    first, second = file_paths(root)
    if not has_journal(root):
        return
    directory = os.path.dirname(first)
    removed = os.path.join(directory, REMOVED)
    for step in (partial(os.rename, first, removed), partial(os.unlink, second), partial(os.unlink, removed)):
        with suppress(FileNotFoundError):
            step()
        fsync_directory(directory)


def remove_journal(root: str) -> None:
    """The files must be closed. The directory stays if it has other files. Raises OSError."""
    remove_files(root)
    for pause_s in PAUSES_BEFORE_RMDIR_S if has_journal(root) else ():
        time.sleep(pause_s)
        try:
            os.rmdir(os.path.join(root, JOURNAL_DIR))
        except OSError as error:
            if error.errno != errno.ENOTEMPTY:
                raise
        else:
            fsync_directory(root)
            return
