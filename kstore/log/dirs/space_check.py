"""The regular check whether the disk of a log directory is full (storage/disk_space.py)."""

import logging
from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from kstore.log.storage.disk_space import MOST_OF_RESERVE
from kstore.log.storage.log_dir import LogDir

logger = logging.getLogger(__name__)


class SpaceCheck:
    """Measures one directory and fills its reserve. Any thread calls `run`, then the owner of the logs `complete`."""

    __slots__ = ("_change_round", "_is_full", "_log_dir", "_reserve_bytes", "_was_short")

    def __init__(self, log_dir: LogDir, reserve_bytes: int) -> None:
        self._log_dir = log_dir
        self._reserve_bytes = reserve_bytes
        self._is_full = self._was_short = False
        self._change_round = log_dir.collect_changes()

    @property
    def is_urgent(self) -> bool:
        """False if the disk had space at the last check, and no log has changed since. Only other programs can have
        filled it then."""
        return self._log_dir.space.is_short or self._change_round != self._log_dir.measured_round

    def run(self) -> None:
        self._was_short = self._log_dir.space.is_short
        self._is_full = self._log_dir.space.measure(self._reserve_bytes)

    def complete(self) -> bool:
        """Returns true if there is space again, so that refused operations can be repeated."""
        path, space = self._log_dir.path, self._log_dir.space
        if self._is_full and not space.is_full:
            logger.error(
                "%s: the disk is full. Until there is space, retention runs every second and deleted files are removed"
                " without file.delete.delay.ms",
                path,
            )
        elif space.is_full and not self._is_full:
            logger.info("%s: the disk has space again", path)
        space.is_full = self._is_full
        self._log_dir.measured_round = self._change_round
        return self._was_short and not self._is_full


@contextmanager
def large_loans(log_dirs: Sequence[LogDir]) -> Iterator[None]:
    """Lends the reserves of full directories to a start or a stop.

    It avoids `ExitStack.enter_context`, which imports a module in Python 3.15, and so fails at the interpreter's exit.
    """
    if not log_dirs:
        yield
        return
    with log_dirs[0].space.loan(MOST_OF_RESERVE), large_loans(log_dirs[1:]):
        yield
