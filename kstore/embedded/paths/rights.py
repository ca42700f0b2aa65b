"""Gives a new file the rights of another, because the processes that use it may be different users."""

import os
import stat
from contextlib import suppress


def set_rights(target: str, status: os.stat_result, *, least_mode: int = 0) -> None:
    """Sets mode, group and owner, each as far as the user, its namespace and the file system allow it."""
    with suppress(OSError):
        os.chmod(target, stat.S_IMODE(status.st_mode) | least_mode)
    for owner, group in ((-1, status.st_gid), (status.st_uid, -1)):
        with suppress(OSError):
            os.chown(target, owner, group)
