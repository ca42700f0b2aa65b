"""Imports of the library that happen after `import kstore`. A fork by another thread waits for them.

Otherwise the child would get a module that is half loaded, and whose lock stays taken. A caller passes the names to
`load` first. Its own import statement then finds the modules loaded. A module must not call `load` while it is being
imported, because another thread may hold the lock and wait for that module.

Python calls the newest fork hook first, and the hook of `logging` takes a lock that imports need. So `_before_fork` is
registered again once `logging` is loaded. Its second call in a fork does nothing.
"""

import gc
import os
import sys
from _thread import RLock, get_ident

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable

# A fork waits no longer than this, because the import may need a lock that the forking thread holds.
FORK_WAIT_S = 10

_lock = RLock()
_loaded: set[str] = set()
# The calls that take and release each lock of `hold_across_forks`.
_other_locks: list[tuple[Callable[[], object], Callable[[], object]]] = []
# The calls that release the locks of each thread that is forking.
_releases: dict[int, list[Callable[[], object]]] = {}
# The S3 client does not survive a fork. The program may have used it before `client/stores/s3.py` is loaded.
has_inherited_obstore = False


def load(*names: str) -> None:
    """Imports the modules. Raises ImportError, or OSError if a file cannot be read."""
    if _loaded.issuperset(names):
        return
    # At the very end, Python may have frozen a daemon thread that holds the lock.
    with RLock() if sys.is_finalizing() else _lock:
        was_collecting = gc.isenabled()
        try:
            gc.disable()  # The objects of modules stay, so the garbage collector would search them in vain.
            if not _loaded:
                __import__("logging")
                os.register_at_fork(before=_before_fork)
            for name in names:
                __import__(name)
        finally:
            if was_collecting:
                gc.enable()
        _loaded.update(names)


def hold_across_forks(hold: Callable[[], object], let_go: Callable[[], object]) -> None:
    """For the lock of a module that may be loaded while a fork waits, which is too late for a hook of its own."""
    _other_locks.append((hold, let_go))
    os.register_at_fork(before=_before_fork)


def _before_fork() -> None:
    if get_ident() in _releases:
        return
    releases = _releases[get_ident()] = []
    if _lock.acquire(timeout=FORK_WAIT_S):
        releases.append(_lock.release)
    for hold, let_go in reversed(_other_locks):
        hold()
        releases.append(let_go)


def _after_fork_in_parent() -> None:
    for release in reversed(_releases.pop(get_ident(), [])):
        release()


def _after_fork_in_child() -> None:
    global _lock, has_inherited_obstore
    has_inherited_obstore = "obstore" in sys.modules
    _lock = RLock()
    _releases.clear()


os.register_at_fork(before=_before_fork, after_in_parent=_after_fork_in_parent, after_in_child=_after_fork_in_child)
