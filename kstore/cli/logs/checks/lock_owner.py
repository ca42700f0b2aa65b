"""Finds the process that uses a log directory. A broker of kstore or Kafka holds an fcntl lock on its `.lock`
(dir_lock.py).

The lock is only queried and never taken, so a broker can start at the same time.
"""

import os

from kstore.log.dirs.dir_lock import lock_on
from kstore.log.file_table import LOCK_FILE


def process_using(log_dir: str) -> int | None:
    """The process that holds the lock: 0 if it is in another pid namespace, None if there is none."""
    try:
        # Open the lock file read-only, which is enough to query the lock.
        descriptor = os.open(os.path.join(log_dir, LOCK_FILE), os.O_RDONLY | os.O_CLOEXEC)
    except OSError:
        return None
    try:
        return lock_on(descriptor)
    except OSError:
        return None
    finally:
        os.close(descriptor)
