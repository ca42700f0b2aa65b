"""The daemon threads of logs and batches, and their end with the program.

Python freezes daemon threads after the `atexit` hooks, and only then runs the last `__del__` and `finally`, which may
close a log. So a hook ends these threads first. From then on none starts, and callers do their work.
"""

import _thread
import logging
import os
import sys
import threading
from collections.abc import Callable
from contextlib import suppress
from sys import _getframe, is_finalizing
from time import monotonic
from types import FrameType
from typing import NamedTuple

from kstore.embedded.process.exit_status import fail_at_the_end
from kstore.embedded.process.exiting import call_at_exit, is_multiprocessing_child
from kstore.embedded.process.green_threads import has_green_threads

# The exit gives up after so long without progress, because a disk or another process may hold a thread up.
EXIT_WAIT_S = 5


class Running(NamedTuple):
    ask_to_end: Callable[[], object]
    awaited_by: object


# Each change is one operation of a dict, so it needs no lock.
_running: dict[threading.Thread, Running] = {}


def is_in_exit_hook() -> bool:
    return threading.current_thread() is threading.main_thread() and not threading.main_thread().is_alive()


# A hook of the program may load this module. Python does not call a hook that is registered then.
_is_exiting = is_in_exit_hook()
_exit_deadline = 0.0
_has_lost_records = False


def is_exiting() -> bool:
    return _is_exiting or is_finalizing()


def is_in_signal_handler() -> bool:
    """Python has no flag for this. A handler is recognized by the frame among its arguments."""
    frame = _getframe().f_back if threading.current_thread() is threading.main_thread() else None
    while frame is not None:
        code = frame.f_code
        for name in code.co_varnames[: code.co_argcount + code.co_kwonlyargcount + 1]:  # with `*arguments`
            value = frame.f_locals.get(name)
            if any(type(each) is FrameType for each in (value[-1:] if type(value) is tuple else (value,))):
                return True
        frame = frame.f_back
    return False


def start_thread(
    name: str, work: Callable[[], object], ask_to_end: Callable[[], object], *, awaited_by: object = None
) -> threading.Thread | None:
    """None at the exit. `awaited_by` is the object whose `close` waits for the work. Raises RuntimeError."""

    def run() -> None:
        try:
            work()
        finally:
            _running.pop(thread, None)

    if is_exiting():
        return None
    # No subclass, because gevent may replace Thread after this module is loaded.
    thread = threading.Thread(target=run, name=name, daemon=True)
    _running[thread] = Running(ask_to_end, awaited_by)
    try:
        if has_green_threads():  # `start` would let others run, while the caller has a lock that cannot keep them out.
            _thread.start_new_thread(thread.start, ())
        else:
            thread.start()
    except RuntimeError:
        del _running[thread]
        raise
    return thread


def is_this_thread_awaited_by(owner: object) -> bool:
    running = _running.get(threading.current_thread())
    return running is not None and running.awaited_by is owner


def join(thread: threading.Thread | None, timeout_s: float | None = None) -> None:
    """Waits for a thread, unless it is this one or is frozen."""
    if thread is not None and not is_finalizing() and thread is not threading.current_thread() and thread.is_alive():
        thread.join(timeout_s)


def note_progress() -> None:
    """Lets the exit wait for another EXIT_WAIT_S."""
    global _exit_deadline
    _exit_deadline = monotonic() + EXIT_WAIT_S


def fail_exit() -> None:
    """Makes the program exit with 1, because records are lost and no caller has got the error."""
    global _has_lost_records
    if not _has_lost_records:
        _has_lost_records = True
        fail_at_the_end()


def _end_threads() -> None:
    global _is_exiting
    _is_exiting = True
    note_progress()
    threads = _running.copy()
    for running in threads.values():
        running.ask_to_end()
    for thread in threads:
        while thread.is_alive() and (left_s := _exit_deadline - monotonic()) > 0:
            join(thread, left_s)
    if any(thread.is_alive() and running.awaited_by is not None for thread, running in threads.items()):
        line = "the exit has waited %d s without any progress, so records of an open batch may be lost"
        logging.getLogger(__name__).error(line, EXIT_WAIT_S)
        fail_exit()
    if _has_lost_records and is_multiprocessing_child():  # It ends without the interpreter's last steps.
        for stream in filter(None, (sys.stdout, sys.stderr)):
            with suppress(OSError, ValueError):
                stream.flush()
        os._exit(1)


call_at_exit(_end_threads)
os.register_at_fork(after_in_child=_running.clear)
