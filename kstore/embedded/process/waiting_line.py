"""The threads and tasks of this process that wait for a directory in use.

Only the first one tries to open it, because the attempts of all would slow down the owner that they wait for.
"""

import os
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from time import monotonic

from kstore._native.signals import uninterrupted
from kstore.embedded.process.closing import open_or_undo
from kstore.embedded.process.wakeup import Wakeup
from kstore.errors import DirectoryInUseError

# The pause between two attempts to take a lock.
RETRY_S = 0.01
# The others try it so rarely, because the first one may be held up, as by a blocked event loop or a signal handler.
RARE_RETRY_S = 2.0

type Wake = Callable[[], object]

# Each change is one operation of a dict, so it needs no lock.
_lines: dict[str, dict[Wake, None]] = {}
os.register_at_fork(after_in_child=_lines.clear)


@contextmanager
def pauses_in_line(path: str | os.PathLike[str], wait_s: float | None, wake: Wake) -> Iterator[Iterator[float]]:
    """The pause before each attempt, until `wait_s` is over. `wake` is called when a pause may end early."""
    if wait_s is not None and not wait_s > 0:
        yield iter([0.0])
        return
    deadline, key = monotonic() + float("inf" if wait_s is None else wait_s), os.path.abspath(path)
    line = _lines.setdefault(key, {})

    def first() -> Wake | None:
        return next(iter(line.copy()), None)

    def pauses() -> Iterator[float]:
        pause_s, left_s = 0.0, deadline - monotonic()
        while not pause_s or left_s > 0:
            yield min(left_s, pause_s if first() is wake else RARE_RETRY_S)
            pause_s, left_s = RETRY_S, deadline - monotonic()

    try:
        line[wake] = None
        yield pauses()
    finally:
        line.pop(wake, None)
        if (following := first()) is None:
            _lines.pop(key, None)
        else:
            following()


def open_when_free[Resource](
    path: str | os.PathLike[str], open_it: Callable[[ExitStack], Resource], wait_s: float | None
) -> Resource:
    """As `open_or_undo`, and repeats the call for `wait_s` while the directory is in use. Signals end the wait."""
    woken = Wakeup()

    def repeat(undo: ExitStack) -> Resource:
        with pauses_in_line(path, wait_s, woken.set) as pauses:
            pause_s: float | None = next(pauses)
            while True:
                woken.wait(pause_s)
                woken.is_set = False
                try:
                    return open_it(undo)
                except DirectoryInUseError:
                    if (pause_s := next(pauses, None)) is None:
                        raise
                uninterrupted(undo.close)

    return open_or_undo(repeat)
