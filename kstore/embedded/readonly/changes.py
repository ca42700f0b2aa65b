"""Wakes readers when another process writes to a directory.

A process has one inotify descriptor and one thread for all readers, because a user may have only 128 descriptors.
Readers also poll, because inotify misses the writes of other machines, and may not be available.
"""

import os
import select
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager

from kstore._native.signals import uninterrupted
from kstore._native.system.inotify import open_inotify, watch_once

# struct inotify_event: watch, mask, cookie, size of the name that follows.
EVENT = struct.Struct("iIII")
SHORTEST_PAUSE_S = 0.001
LONGEST_PAUSE_S = 0.1

type Wake = Callable[[], object]


def pauses_s() -> Iterator[float]:
    """The times between two looks of a reader that is not woken."""
    pause_s = SHORTEST_PAUSE_S
    while True:
        yield pause_s
        pause_s = min(2 * pause_s, LONGEST_PAUSE_S)


class DirectoryChanges:
    def __init__(self) -> None:
        self._lock = threading.RLock()  # A signal handler may read a log too.
        self._descriptor = -1
        # By the id of the watch.
        self._waiting: dict[int, set[Wake]] = {}

    @contextmanager
    def waking(self, directory: str, wake: Wake) -> Iterator[bool]:
        """Within this context, calls `wake` in another thread at the next change. False if inotify fails."""
        waiting: set[Wake] = set()
        is_watched = True
        with self._lock:
            try:
                if self._descriptor < 0:
                    uninterrupted(self._start)
                waiting = self._waiting.setdefault(watch_once(self._descriptor, directory), waiting)
            except OSError, RuntimeError:
                is_watched = False
            waiting.add(wake)
        try:
            yield is_watched
        finally:
            waiting.discard(wake)

    def after_fork(self) -> None:
        """The child has no thread, and must not take the events of its parent."""
        if self._descriptor >= 0:
            os.close(self._descriptor)
        self._lock, self._descriptor, self._waiting = threading.RLock(), -1, {}

    def _start(self) -> None:
        descriptor = open_inotify()
        try:
            threading.Thread(target=self._run, args=(descriptor,), name="kstore-changes", daemon=True).start()
        except RuntimeError:
            os.close(descriptor)
            raise
        self._descriptor = descriptor

    def _run(self, descriptor: int) -> None:
        # gevent replaces poll, but not read.
        poll = select.poll()
        poll.register(descriptor, select.POLLIN)
        while poll.poll() and descriptor == self._descriptor:
            events, position = os.read(descriptor, 65536), 0
            while position < len(events):
                watch, _, _, name_bytes = EVENT.unpack_from(events, position)
                position += EVENT.size + name_bytes
                with self._lock:
                    waiting = list(self._waiting.pop(watch, ()))
                for wake in waiting:
                    wake()


changes = DirectoryChanges()
os.register_at_fork(after_in_child=changes.after_fork)
