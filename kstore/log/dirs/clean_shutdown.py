"""Writes `.kafka_cleanshutdown` so that the next start can tell the directory from a restored copy of it.

The mtime of the file is derived from the ctime of a checkpoint, which no copy can keep. This costs no fsync. A
directory that another program has closed, or whose permissions have changed, looks like a copy too.
"""

import os
from contextlib import suppress

from kstore.log.file_table import CLEAN_SHUTDOWN_FILE, RECOVERY_POINT_CHECKPOINT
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


def _stamp_ns(root: str) -> int:
    """It lies a little earlier, because `cp -r` may give both files the same time."""
    return max(changed_ns(f"{root}/{RECOVERY_POINT_CHECKPOINT}") - COARSE_STEP_NS, 0)
