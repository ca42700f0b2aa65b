"""Ends the unfinished streams of scans before the interpreter does.

pyarrow and DuckDB read ahead in threads that Python does not wait for. If such a thread calls a stream while the
interpreter shuts down, the process aborts or hangs. So at the exit the open streams give those threads an error, after
which they ask no more. Streams that a later exit hook opens are left alone.
"""

import atexit
import os
from collections.abc import Iterator
from threading import get_ident, main_thread
from time import monotonic, sleep
from typing import Any
from weakref import ref

from kstore.embedded.process.threads import EXIT_WAIT_S
from kstore.errors import ClosedError

# A reader that has not asked for so long has stopped reading ahead.
QUIET_S = 0.25
# A thread still needs the interpreter for a moment after the stream has ended.
LEAVING_S = 0.05
POLL_S = 0.005

_streams: set[ref[EndingStream[Any]]] = set()
# The time until which a thread of a reader may use a stream that has ended.
_busy_until_s = 0.0


class EndingStream[Item](Iterator[Item]):
    def __init__(self, items: Iterator[Item]) -> None:
        self._items = items
        self.is_refusing = False
        # The time until which another thread may use it. One may be about to begin.
        self.busy_until_s = monotonic() + QUIET_S
        _streams.add(ref(self, _streams.discard))

    def __next__(self) -> Item:
        global _busy_until_s
        if get_ident() == main_thread().ident:
            self.busy_until_s = 0.0
            return next(self._items)
        self.busy_until_s, rest_s = float("inf"), 0.0
        try:
            if self.is_refusing:
                raise ClosedError("the scan has ended, because the program is exiting")
            item, rest_s = next(self._items), QUIET_S
            return item
        finally:
            _busy_until_s = monotonic() + LEAVING_S
            self.busy_until_s = monotonic() + rest_s


def _end_streams() -> None:
    streams = [stream for each in _streams.copy() if (stream := each()) is not None]
    for stream in streams:
        stream.is_refusing = True
    deadline = monotonic() + EXIT_WAIT_S
    while monotonic() < min(deadline, max([_busy_until_s, *(stream.busy_until_s for stream in streams)])):
        sleep(POLL_S)


atexit.register(_end_streams)
os.register_at_fork(after_in_child=_streams.clear)
