"""The library in a program that is interrupted, or whose signal handler calls the log, at every line of Python.

The program goes on, closes the log and opens it again. It finds each record whose append had returned. `make test`
takes a sample of the lines, `make test-slow` a larger one, and `make interrupts` takes each line of the source once for
each handler. A signal needs only one line of each step that defers it.
"""

import gc
import os
import random
import shutil
import signal
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import partial

import pytest

import kstore
from kstore.embedded import tending
from tests.embedded.host_program import (
    BusyProgram,
    Lines,
    NumberedLines,
    Open,
    Program,
    open_broker,
    open_compacted_log,
    open_log,
    open_shared_log,
    open_store,
)
from tests.embedded.logs import quick_directory, zeros_at_once
from tests.marks import first_cases, slow

EXHAUSTIVE = os.environ.get("KSTORE_INTERRUPTS") == "all"
# In place of a number of samples: each line at which a signal is not deferred, once.
UNGUARDED = 0
HANDLERS = ["interrupt", "use", "close", "close_and_leave"]
PROGRAMS = [(open_log, 30), (open_store, 6), slow(open_log, 300), slow(open_store, 100), slow(open_broker, 40)]
PROGRAMS += [(open_shared_log, 5), slow(open_shared_log, 200)]
if EXHAUSTIVE:
    PROGRAMS = [(open_log, None), (open_store, None), (open_broker, None), (open_shared_log, None)]

# The library defers signals during a step, so only a thread can end a test that hangs there.
pytestmark = pytest.mark.timeout(3600 if EXHAUSTIVE else 600, method="thread")


@pytest.fixture
def directory() -> Iterator[str]:
    """Its segments get zeros without many flushes, so the program appends both with and without them."""
    with quick_directory() as path, zeros_at_once():
        yield path


@pytest.fixture
def keep_handler() -> Iterator[None]:
    previous = signal.getsignal(signal.SIGUSR1)
    yield
    signal.signal(signal.SIGUSR1, previous)


def disturbed_runs(
    directory: str,
    open_it: Open,
    samples: int | None,
    handler: str,
    deliver: Callable[[Callable[[], object]], Callable[[], object]],
    choose: Callable[[NumberedLines], Iterable[int]],
    kind: type[Program] = Program,
) -> Iterator[tuple[Program, str]]:
    """Runs the program once for each line, compares it with its model, and yields it with the place of the line.

    `deliver` turns the program's handler into the disturbance. `choose` selects the lines if `samples` is None.
    """

    def run(number: int) -> tuple[Program, Lines]:
        """Run 0 is not disturbed, and numbers the lines."""
        program = kind(path := os.path.join(directory, str(number)), open_it)
        disturb = deliver(getattr(program, handler))
        lines = Lines(number, disturb) if number else NumberedLines(partial(program.is_worth_calling, handler))
        try:
            with lines.counted():
                program.run()
            program.compare()
        except Exception as error:
            error.add_note(f"disturbed at line {number}, {lines.place}")
            raise
        shutil.rmtree(path)
        return program, lines

    run(0)  # It imports modules and fills caches.
    _, found = run(0)
    assert isinstance(found, NumberedLines)
    if samples is None:
        numbers = choose(found)
    elif samples == UNGUARDED:
        numbers = map(min, found.unguarded.values())
    else:
        numbers = range(1, found.count + 1, max(1, found.count // samples))
    for number in numbers:
        program, lines = run(number)
        yield program, lines.place


def check_signals(directory: str, open_it: Open, samples: int | None, handler: str, kind: type[Program]) -> None:
    def send_signal(call: Callable[[], object]) -> Callable[[], object]:
        signal.signal(signal.SIGUSR1, lambda *_: call())
        return partial(signal.raise_signal, signal.SIGUSR1)

    def choose(found: NumberedLines) -> Iterable[int]:
        return map(random.Random(handler).choice, [*found.unguarded.values(), *found.steps])

    allowed = {kstore.ClosedError} if handler.startswith("close") else set()
    for program, place in disturbed_runs(directory, open_it, samples, handler, send_signal, choose, kind):
        assert {type(error) for error in program.refusals} <= allowed, (place, program.refusals)


@pytest.mark.usefixtures("keep_handler")
@pytest.mark.parametrize("handler", first_cases(2, HANDLERS))
@pytest.mark.parametrize(("open_it", "samples"), PROGRAMS)
def test_signal_at_any_line_leaves_the_log_usable(
    directory: str, open_it: Open, samples: int | None, handler: str
) -> None:
    check_signals(directory, open_it, samples, handler, Program)


@pytest.mark.slow
@pytest.mark.usefixtures("keep_handler")
@pytest.mark.parametrize("open_it", [open_log, open_shared_log])
def test_close_between_any_two_steps_of_a_call_raises_closed_error(directory: str, open_it: Open) -> None:
    """A sample seldom has these lines, because most lines run within a step."""
    check_signals(directory, open_it, UNGUARDED, "close", Program)


@pytest.mark.slow
@pytest.mark.usefixtures("keep_handler")
@pytest.mark.parametrize("handler", HANDLERS)
def test_signal_at_any_line_beside_appenders_and_the_background_thread(
    directory: str, handler: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(tending, "MAINTENANCE_INTERVAL_S", 0.0001)
    check_signals(directory, open_compacted_log, None if EXHAUSTIVE else 200, handler, BusyProgram)


# An exception at the end of a `with` block skips its exit. No signal does that, but this test does.
@pytest.mark.extended
@pytest.mark.filterwarnings("ignore::ResourceWarning", "ignore::pytest.PytestUnraisableExceptionWarning")
@pytest.mark.parametrize("handler", HANDLERS)
@pytest.mark.parametrize(("open_it", "samples"), PROGRAMS)
def test_disturbance_that_cannot_be_deferred_loses_no_record(
    directory: str, open_it: Open, samples: int | None, handler: str
) -> None:
    """As from a debugger, a logging handler or another thread's `PyThreadState_SetAsyncExc`. The log may refuse."""

    def choose(found: NumberedLines) -> Iterable[int]:
        return map(random.Random(handler).choice, found.numbers.values())

    for _ in disturbed_runs(directory, open_it, samples, handler, lambda call: call, choose):
        pass


@pytest.mark.parametrize("is_reopened", [False, True])
def test_ordinary_append_runs_no_python_code_that_a_signal_could_interrupt(tmp_path, is_reopened):
    """Such an append does not delay signal handlers. The appends here also write entries of the indexes."""
    options = {"index_interval_bytes": 1, "background": False, "durable": False}
    if is_reopened:
        with kstore.Log.open(tmp_path, **options) as log:
            log.append("value")
    calls = []
    with kstore.Log.open(tmp_path, **options) as log:
        log.append("value")
        sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame.f_code.co_qualname))
        try:
            gc.disable()
            for _ in range(3000):
                log.append("value")
        finally:
            sys.setprofile(None)
            gc.enable()
    assert calls == []
