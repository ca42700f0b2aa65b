"""Helpers for the tests of the library."""

import time
from pathlib import Path

import kstore

NOW = 1_700_000_000_000


def open_log(path, **options) -> kstore.Log:
    return kstore.Log.open(path, clock=kstore.ManualClock(NOW), background=False, **options)


def fill(log, count: int, prefix: str = "value") -> None:
    """Appends single records that name their offset."""
    for offset in range(log.end_offset, log.end_offset + count):
        log.append(f"{prefix} {offset}")


def wait_for(condition) -> None:
    deadline = time.monotonic() + 60
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.005)


def offsets(records) -> list[int]:
    return [record.offset for record in records]


def compacted_log(path) -> kstore.Log:
    """A log of 100 offsets with 3 keys, whose early offsets have no records."""
    log = open_log(path, cleanup_policy="compact", segment_bytes=1000, min_cleanable_dirty_ratio=0.01)
    for number in range(100):
        log.append(str(number), key=str(number % 3))
    log._host.clock.advance(hours=1)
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
