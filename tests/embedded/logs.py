"""Helpers for the tests of the library."""

import json
import os
import tempfile
from collections.abc import Callable
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import pytest

import kstore
from kstore._native.storage.zeros_ahead import set_min_small_flushes
from kstore.cli.main import main
from tests.judge.java import wait_until

NOW = 1_700_000_000_000


def open_log(path, **options) -> kstore.Log:
    """A log that does nothing by itself: it has no thread, its clock stands still, and it flushes only on request."""
    return kstore.Log.open(path, clock=kstore.ManualClock(NOW), background=False, **{"durable": False} | options)


def quick_directory() -> tempfile.TemporaryDirectory[str]:
    """For tests with thousands of fsyncs. It is in memory, unless KSTORE_DISK names a directory for it."""
    memory = "/dev/shm" if os.access("/dev/shm", os.W_OK) else None
    return tempfile.TemporaryDirectory(prefix="kstore-test-", dir=os.environ.get("KSTORE_DISK") or memory)


@contextmanager
def zeros_at_once():
    """Segments get zeros ahead of their end without a series of flushes."""
    usual = set_min_small_flushes(0)
    try:
        yield
    finally:
        set_min_small_flushes(usual)


def fill(log, count: int, prefix: str = "value") -> None:
    """Appends single records that name their offset."""
    for offset in range(log.end_offset, log.end_offset + count):
        log.append(f"{prefix} {offset}")


def fill_flushed(log, count: int = 12) -> None:
    """As `fill`, with a flush after each record. By default these are enough to give the segment zeros."""
    for _ in range(count):
        fill(log, 1)
        log.flush()


def zeros_of(log) -> int:
    """The number of bytes that the files of a log have besides its batches."""
    return sum(file.stat().st_size for file in Path(log.path).glob("*.log")) - log.size_in_bytes


def wait_for(condition) -> None:
    wait_until(condition, timeout=60, what="the condition holds", interval=0.005)


def in_a_child(do: Callable[[], dict[str, Any]]) -> dict[str, Any]:
    """Returns the result of `do` in a forked process, or the signal that ended it."""
    reader, writer = os.pipe()
    child = os.fork()
    if child == 0:
        try:
            os.close(reader)
            with os.fdopen(writer, "w") as pipe:
                json.dump(do(), pipe)
        finally:
            os._exit(0)
    os.close(writer)
    with os.fdopen(reader) as pipe:
        text = pipe.read()
    _, status = os.waitpid(child, 0)
    return json.loads(text) if text else {"died": status}


def offsets(records) -> list[int]:
    return [record.offset for record in records]


def compacted_log(path) -> kstore.Log:
    """A log of 100 offsets with 3 keys, whose early offsets have no records."""
    log = open_log(path, cleanup_policy="compact", segment_bytes=1000, min_cleanable_dirty_ratio=0.01)
    for number in range(100):
        log.append(str(number), key=str(number % 3))
    log._source.host.clock.advance(hours=1)
    log.tend()
    assert next(log.read()).offset > 50
    return log


def first_segment(log) -> Path:
    return min(Path(log.path).glob("*.log"))


def flip(path: Path, position: int, bits: int = 0x40) -> None:
    with path.open("r+b") as file:
        file.seek(position)
        byte = file.read(1)[0]
        file.seek(position)
        file.write(bytes([byte ^ bits]))


def give_up(path) -> None:
    """Checks that a log which has lost flushed records does not open, and gives those records up."""
    with pytest.raises(kstore.KafkaStorageError, match="records are lost"):
        open_log(path)
    assert main(["log", "repair", str(path), "--give-up", "--execute"]) == 0


def damage_in(path):
    return [finding for finding in kstore.verify(path) if finding.is_damage]
