"""Tells a command when its output is delivered. Only then may a group commit its records.

A regular file has to be synced, because a power cut would otherwise keep the commit and lose the records. The reader
of a pipe has to take the output.

An ordinary reader has taken what is no longer in the pipe. `kstore produce` reads far ahead of its broker, so it also
sends receipts. They are two locks on the pipe, which end with the process:

    SENDS_RECEIPTS   held from the start
    ALL_WRITTEN      held while brokers have acknowledged all that was read, and released before the next read

On other systems than Linux, the output in a pipe counts as taken at once.
"""

import errno
import math
import os
import select
import stat
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from typing import Protocol

from kstore._native.system import calls, pipe_state

# The byte that each lock covers.
SENDS_RECEIPTS, ALL_WRITTEN = 0, 1
FIRST_PAUSE_MS, LONGEST_PAUSE_MS = 1, 20
# After a signal, the reader has this long. A supervisor that reads nothing would otherwise have to kill the command.
STOPPING_WAIT_S = 2.0


class Stream(Protocol):
    def fileno(self) -> int: ...


def _pipe_of(stream: Stream) -> int | None:
    with suppress(OSError, ValueError):  # It has no descriptor.
        if pipe_state.has_state(stream.fileno()):
            return stream.fileno()
    return None


def _file_of(stream: Stream) -> int | None:
    with suppress(OSError, ValueError):
        if stat.S_ISREG(os.fstat(stream.fileno()).st_mode):
            return stream.fileno()
    return None


def _sync_name(file: int) -> None:
    """The shell may have just created the file. Only Linux tells its directory, which may be unreadable."""
    from kstore.log.storage.checkpoint_file import fsync_directory

    with suppress(OSError):
        fsync_directory(os.path.dirname(os.path.realpath(f"/dev/fd/{file}")))


class Receipts:
    """The reader's side. It does nothing for other files than pipes."""

    def __init__(self, stream: Stream) -> None:
        self._pipe = _pipe_of(stream)
        self._lock(SENDS_RECEIPTS, is_held=True)

    @contextmanager
    def all_written(self) -> Iterator[None]:
        self._lock(ALL_WRITTEN, is_held=True)
        try:
            yield
        finally:
            self._lock(ALL_WRITTEN, is_held=False)

    def _lock(self, position: int, *, is_held: bool) -> None:
        if self._pipe is not None:
            pipe_state.set_lock(self._pipe, position, is_held=is_held)


class Output:
    """The writer's side: standard output, which may be a pipe or a regular file."""

    def __init__(self) -> None:
        self._pipe = _pipe_of(sys.stdout)
        self._file = _file_of(sys.stdout)
        self._is_name_synced = False
        self._expects_receipts = False
        self._has_waited = False
        self._deadline_s = math.inf

    @property
    def is_file(self) -> bool:
        return self._file is not None

    @property
    def may_deliver_later(self) -> bool:
        """True if `deliver` takes time, and the kind of the reader is known.

        Before that, `kstore produce` could start, read and fail unnoticed, and would count as an ordinary reader.
        """
        return self.is_file or self._expects_receipts or self._has_waited

    def notice_reader(self) -> None:
        """Call it before writing, because a reader that fails at its first record takes its locks with it."""
        self._expects_receipts = self._expects_receipts or self._is_locked(SENDS_RECEIPTS)

    def deliver(self, is_stopping: Callable[[], bool] = lambda: False) -> bool:
        """Flushes, and syncs a file or waits until the reader of a pipe has taken everything.

        False if the command is stopping, and the reader has used up its time. Raises OSError, such as BrokenPipeError
        if the reader leaves before.
        """
        sys.stdout.flush()
        if self._file is not None:
            calls.sync(self._file)
            if not self._is_name_synced:
                _sync_name(self._file)
                self._is_name_synced = True
        if self._pipe is None:
            return True
        closing = select.poll()
        closing.register(self._pipe, select.POLLERR)
        pause_ms, has_left = FIRST_PAUSE_MS, False
        while not self._is_taken(self._pipe):
            if has_left:
                raise BrokenPipeError(errno.EPIPE, os.strerror(errno.EPIPE))
            if is_stopping():
                self._deadline_s = min(self._deadline_s, time.monotonic() + STOPPING_WAIT_S)
                if time.monotonic() >= self._deadline_s:
                    return False
            self._has_waited = True
            has_left, pause_ms = bool(closing.poll(pause_ms)), min(pause_ms + 1, LONGEST_PAUSE_MS)
        return True

    def _is_taken(self, pipe: int) -> bool:
        """The order matters: only a receipt that is seen after an empty pipe covers its last bytes."""
        is_empty = pipe_state.is_empty(pipe)
        self.notice_reader()
        return is_empty and (not self._expects_receipts or self._is_locked(ALL_WRITTEN))

    def _is_locked(self, position: int) -> bool:
        return self._pipe is not None and pipe_state.is_locked(self._pipe, position)
