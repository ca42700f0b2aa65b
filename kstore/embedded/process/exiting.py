"""Calls a function at the end of the process, after the program's threads have ended."""

import atexit
import sys
import threading
from collections.abc import Callable
from contextlib import suppress


def call_at_exit(function: Callable[[], object]) -> None:
    """Also works in a child of `multiprocessing`, which runs no `atexit` hooks. `function` may be called twice."""

    def call_after_threads() -> None:
        this = threading.current_thread()
        while others := [each for each in threading.enumerate() if each is not this and _is_awaited(each)]:
            others[0].join()
        function()

    def on_end_of_main_thread() -> None:
        if is_multiprocessing_child():
            threading.Thread(target=call_after_threads, name="kstore-exit", daemon=False).start()

    atexit.register(function)
    with suppress(RuntimeError):  # The main thread has already ended.
        threading._register_atexit(on_end_of_main_thread)  # type: ignore[attr-defined]


def is_multiprocessing_child() -> bool:
    return (module := sys.modules.get("multiprocessing")) is not None and module.parent_process() is not None


def _is_awaited(thread: threading.Thread) -> bool:
    return not thread.daemon and thread.is_alive()
