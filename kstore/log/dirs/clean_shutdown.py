"""Writes `.kafka_cleanshutdown` so that the next start can tell the directory from a restored copy of it.

The mtime of the file is derived from the ctime of a checkpoint, which no copy can keep. This costs no fsync. A
directory that another program has closed, or whose permissions have changed, looks like a copy too.
"""

import os
from contextlib import suppress

from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, META_PROPERTIES, RECOVERY_POINT_CHECKPOINT
from kstore.log.storage.cached_file import COARSE_STEP_NS, changed_ns
from kstore.log.storage.checkpoint_file import replace_file


def mark_clean_shutdown(root: str, broker_epoch: int) -> None:
    """To be called after the checkpoints are written. Raises OSError."""
    path = f"{root}/{CLEAN_SHUTDOWN_FILE}"
    replace_file(path, b'{"version":0,"brokerEpoch":%d}' % broker_epoch)
    with suppress(OSError):
        os.utime(path, ns=(time_ns := _stamp_ns(root), time_ns))


def may_be_copy(root: str) -> bool:
    """For a directory that was closed cleanly. Raises OSError."""
    return os.stat(f"{root}/{CLEAN_SHUTDOWN_FILE}").st_mtime_ns != _stamp_ns(root)


def may_have_unsynced_files(root: str) -> bool:
    """True if the last stop was a crash, or if files were restored after a clean stop. False for a new directory.

    A tool such as `cp` leaves its files in the page cache. It cannot hide the ctime of their directories.
    Raises OSError.
    """
    marker = f"{root}/{CLEAN_SHUTDOWN_FILE}"
    if not os.path.exists(marker):
        return os.path.exists(f"{root}/{META_PROPERTIES}")
    closed_ns = os.stat(marker).st_ctime_ns
    with os.scandir(root) as entries:
        return may_be_copy(root) or any(each.is_dir() and each.stat().st_ctime_ns > closed_ns for each in entries)


def _stamp_ns(root: str) -> int:
    """It lies a little earlier, because `cp -r` may give both files the same time."""
    return max(changed_ns(f"{root}/{RECOVERY_POINT_CHECKPOINT}") - COARSE_STEP_NS, 0)
