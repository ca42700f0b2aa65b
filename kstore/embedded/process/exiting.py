"""Calls a function at the end of the process, after the program's threads have ended."""

import atexit
import sys
import threading
from collections.abc import Callable
from contextlib import ExitStack, suppress

_THREAD_NAME = "kstore-exit"
_functions: list[Callable[[], object]] = []


def call_at_exit(function: Callable[[], object]) -> None:
    """Also works in a child of `multiprocessing`, which forgets the `atexit` hooks of its parent.

    `function` may be called twice.
    """
    atexit.register(function)
    _functions.append(function)


def _call_after_threads() -> None:
    """One thread calls all functions, the last one first, because several would wait for each other."""
    this = threading.current_thread()
    while others := [each for each in threading.enumerate() if each is not this and _is_awaited(each)]:
        others[0].join()
    with ExitStack() as stack:
        for function in _functions:
            stack.callback(function)


def _on_end_of_main_thread() -> None:
    if is_multiprocessing_child():
        threading.Thread(target=_call_after_threads, name=_THREAD_NAME, daemon=False).start()


def is_in_exit_hook() -> bool:
    """True in any `atexit` hook, and in the functions of `call_at_exit`."""
    this = threading.current_thread()
    return this.name == _THREAD_NAME or (this is threading.main_thread() and not this.is_alive())


def is_multiprocessing_child() -> bool:
    return (module := sys.modules.get("multiprocessing")) is not None and module.parent_process() is not None


def _is_awaited(thread: threading.Thread) -> bool:
    return not thread.daemon and thread.is_alive()


with suppress(RuntimeError):  # The main thread has already ended.
    threading._register_atexit(_on_end_of_main_thread)  # type: ignore[attr-defined]
