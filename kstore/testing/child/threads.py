"""Real threads and locks, even if a test has mocked `threading`, or gevent has replaced it."""

import sys
from collections.abc import Callable
from importlib.machinery import BuiltinImporter, ModuleSpec

# A new copy of the module, because gevent also replaces the functions in `_thread`.
_thread = BuiltinImporter.create_module(ModuleSpec("_thread", None))
assert _thread is not None
BuiltinImporter.exec_module(_thread)

new_lock, current_thread_id, _start_new_thread = _thread.allocate_lock, _thread.get_ident, _thread.start_new_thread


class Flag:
    """A `threading.Event` that is set once."""

    def __init__(self) -> None:
        self.is_set = False
        self._lock = new_lock()
        self._lock.acquire()

    def set(self) -> None:
        self.is_set = True
        self._lock.release()

    def wait(self, timeout_s: float) -> bool:
        if not self.is_set and self._lock.acquire(timeout=timeout_s):
            self._lock.release()
        return self.is_set


def start_thread(function: Callable[[], object]) -> int:
    """Starts a daemon thread, and returns its id."""

    def run() -> None:
        try:
            function()
        finally:
            # `threading.current_thread` leaves an entry there, which a check for leaked threads would find.
            getattr(sys.modules.get("threading"), "_active", {}).pop(current_thread_id(), None)

    thread_id: int = _start_new_thread(run, ())
    return thread_id
