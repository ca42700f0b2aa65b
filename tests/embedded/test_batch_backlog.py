"""Batches that wait for the writer: the values that they hold, their limit, and the thread that helps to compress."""

import os
import random
import sys
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import lz4.frame
import pytest

import kstore
from kstore.embedded import batch as batch_module
from tests.embedded.programs import run_program
from tests.embedded.test_batch import refuse_threads
from tests.embedded.test_reentrancy import before_each_write, wait_for

# Each of them fills a batch.
VALUES = [bytes([number]) * batch_module.BATCH_BYTES for number in range(3 * batch_module.HELPER_BACKLOG)]


@pytest.fixture
def log(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[kstore.Log]:
    monkeypatch.setattr(batch_module.calls, "available_cores", lambda: 2)
    with kstore.Log.open(tmp_path, compression="lz4", background=False) as log:
        yield log


@contextmanager
def stalled(batch: kstore.Batch) -> Iterator[None]:
    """Appends the first value, whose write takes until the end of the block."""
    has_begun, may_end = threading.Event(), threading.Event()
    before_each_write(batch, lambda: may_end.wait(30))
    before_each_write(batch, has_begun.set)
    batch.append(VALUES[0])
    assert has_begun.wait(30)
    try:
        yield
    finally:
        may_end.set()


def before_helper_compresses(batch: kstore.Batch, monkeypatch: pytest.MonkeyPatch, call: Callable[[], object]) -> None:
    """Also holds the writer back until the helper has got a batch."""
    compress, has_helped = lz4.frame.compress, threading.Event()

    def call_and_compress(*arguments: Any) -> Any:
        if threading.current_thread() is batch._helper:
            has_helped.set()
            call()
        assert has_helped.wait(30)
        return compress(*arguments)

    monkeypatch.setattr(lz4.frame, "compress", call_and_compress)


@pytest.mark.parametrize("compression", ["none", "zstd"])
def test_held_values_make_the_same_bytes_as_copied_ones(tmp_path: Path, compression: str) -> None:
    dice = random.Random(1)
    values = [None, *map(dice.randbytes, (0, 1, 255, 256, 511, 512, 8191, 8192))]
    headers = [[(f"h{number}", b"v") for number in range(count)] for count in (0, 1, 64)]
    messages = [
        kstore.Message(dice.choice(values), dice.choice(values[:4]), dice.choice(headers), n) for n in range(200)
    ]
    with kstore.Log.open(tmp_path / "a", compression=compression) as batched:
        with batched.batch(linger_ms=60_000, batch_bytes=1 << 20) as batch:
            for each in messages:
                batch.append(each.value, key=each.key, headers=each.headers, timestamp_ms=each.timestamp_ms)
        with kstore.Log.open(tmp_path / "b", compression=compression) as extended:
            extended.extend(messages)
    first, second = (path.read_bytes() for path in tmp_path.glob("*/*/*.log"))
    assert first == second


def test_large_value_is_held_only_until_its_write(log: kstore.Log) -> None:
    value = os.urandom(10_000)
    references = sys.getrefcount(value)
    with log.batch(linger_ms=60_000) as batch:
        pending = batch.append(value)
        assert sys.getrefcount(value) == references + 1
    assert sys.getrefcount(value) == references
    assert pending._filling.data is None


def test_program_may_change_its_buffer_after_the_append(log: kstore.Log) -> None:
    buffer = bytearray(1000)
    with log.batch(linger_ms=60_000) as batch:
        batch.append(buffer)
        buffer[0] = 1
    assert log[0].value == bytes(1000)


def test_append_waits_only_until_one_batch_has_room(tmp_path: Path) -> None:
    writes = threading.Semaphore(0)
    with kstore.Log.open(tmp_path, durable=False) as log, log.batch(buffer_bytes=(size := 9 * len(VALUES[0]))) as batch:
        before_each_write(batch, lambda: writes.acquire(timeout=30))
        for value in VALUES[:9]:
            batch.append(value)
        with ThreadPoolExecutor(1) as thread:
            appended = thread.submit(batch.append, VALUES[9])
            wait_for(lambda: batch._awaited_bytes == size)
            assert not appended.done()
            writes.release()
            appended.result(20)
        assert log.end_offset == 1
        writes.release(9)


@pytest.mark.parametrize(("value_bytes", "count"), [(200_000, 3), (900_000, 1)])
def test_buffer_counts_the_bytes_of_large_records(log: kstore.Log, value_bytes: int, count: int) -> None:
    pendings = []
    with log.batch(buffer_bytes=600_000) as batch, ThreadPoolExecutor(1) as thread, stalled(batch):
        thread.submit(pendings.extend, (batch.append(bytes(value_bytes)) for _ in range(9)))
        wait_for(lambda: batch._awaited_bytes > 0)
        assert len(pendings) == count
    assert (log.end_offset, batch._full_bytes) == (10, 0)


WAITING_HANDLER = """
import logging, resource, sys, kstore
batch = kstore.Log.open(sys.argv[1]).batch(linger_ms=0)
class Handler(logging.Handler):
    def emit(self, record):
        try:
            batch.append(record.getMessage()).result()
        except kstore.KstoreError:
            print(record.name.partition(".")[0])
logging.basicConfig(handlers=[Handler()])
resource.setrlimit(resource.RLIMIT_FSIZE, (100_000, 100_000))
logging.warning("x" * 200_000)
"""


def test_handler_that_waits_for_a_failing_write_gets_its_error_and_the_warning(tmp_path: Path) -> None:
    assert run_program(WAITING_HANDLER, tmp_path).stdout.split()[:2] == ["root", "kstore"]


def test_helper_keeps_the_order_and_stops_when_idle(log: kstore.Log, monkeypatch: pytest.MonkeyPatch) -> None:
    with log.batch() as batch:
        with stalled(batch):
            before_helper_compresses(batch, monkeypatch, lambda: None)
            pendings = [batch.append(value) for value in VALUES[1:]]
        assert [pending.result(30) for pending in pendings] == list(range(1, len(VALUES)))
        wait_for(lambda: batch._helper is not None and not batch._helper.is_alive())
    assert [record.value for record in log] == VALUES


def test_error_in_the_helper_fails_its_batch_and_all_later_ones(
    log: kstore.Log, monkeypatch: pytest.MonkeyPatch
) -> None:
    batch = log.batch()
    calls = [batch.flush]  # The helper would wait for itself. A second flush could raise another error.
    with stalled(batch):
        before_helper_compresses(batch, monkeypatch, lambda: calls and calls.pop()())
        pendings = [batch.append(value) for value in VALUES[1:]]
    wait_for(pendings[-1].done)
    with pytest.raises(kstore.KstoreError, match="could not be written"):
        batch.close()
    assert [record.value for record in log] in (VALUES[:1], VALUES[:2])
    for pending in pendings[log.end_offset - 1 :]:
        with pytest.raises(kstore.ReentrantCallError):
            pending.result()


def test_writer_continues_if_the_helper_cannot_start(log: kstore.Log, monkeypatch: pytest.MonkeyPatch) -> None:
    with log.batch() as batch, stalled(batch):
        monkeypatch.setattr(threading.Thread, "start", refuse_threads)
        for value in VALUES[1:]:
            batch.append(value)
    monkeypatch.undo()
    assert [record.value for record in log] == VALUES


UNCLOSED = """
import sys, kstore
batch = (log := kstore.Log.open(sys.argv[1], compression="gzip")).batch()
for number in range(400):
    batch.append(bytes(100_000), key=str(number))
"""


def test_exit_writes_the_backlog(tmp_path: Path) -> None:
    assert run_program(UNCLOSED, tmp_path).returncode == 0
    with kstore.Log.open(tmp_path, readonly=True) as log:
        assert [record.key for record in log] == [b"%d" % number for number in range(400)]
