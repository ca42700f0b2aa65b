"""The waits of the logs keep their length when the wall clock is set."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from kstore.clock import ManualClock
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.model import TopicPartition
from tests.log.build import NOW
from tests.log.cleaner.compacted import COMPACT, records_of, roll, write

KEY, OTHER = TopicPartition("orders", 0), TopicPartition("orders", 1)
WAIT_MS = 10_000
HOUR = 3_600_000
STEPS = pytest.mark.parametrize("step_ms", [-HOUR, -WAIT_MS // 4, HOUR])


class Logs:
    def __init__(self, directory: Path) -> None:
        self.clock = ManualClock(NOW)
        config = LogConfig(file_delete_delay_ms=WAIT_MS)
        self.manager = LogManager([str(directory)], config, cleaner_config=CleanerConfig(backoff_ms=WAIT_MS))

    def pass_time(self, milliseconds: int) -> None:
        self.clock.advance(milliseconds)
        self.manager.run_due(self.clock.now_ms(), self.clock.monotonic_ms())

    def pass_all_but_1_ms(self, step_ms: int) -> None:
        """The clock is set in the middle of the wait."""
        self.pass_time(0)
        self.pass_time(WAIT_MS // 2)
        self.clock.step_wall(step_ms)
        self.pass_time(WAIT_MS // 2 - 1)


@pytest.fixture
def logs(tmp_path: Path) -> Iterator[Logs]:
    made = Logs(tmp_path)
    yield made
    made.manager.close(NOW)


@STEPS
def test_deleted_files_wait_for_their_delay(logs: Logs, tmp_path: Path, step_ms: int) -> None:
    log = logs.manager.get_or_create(KEY, now_ms=NOW)
    write(log, [(b"k", b"old")], timestamp=1)
    assert log.delete_old_segments(NOW) == 1
    logs.manager.get_or_create(OTHER, now_ms=NOW)
    logs.manager.delete(OTHER, now_ms=NOW)
    logs.pass_all_but_1_ms(step_ms)
    assert list(tmp_path.glob("*/*.deleted"))
    assert list(tmp_path.glob("*-delete"))
    logs.pass_time(1)
    assert [*tmp_path.glob("*/*.deleted"), *tmp_path.glob("*-delete")] == []


def test_delay_is_not_longer_if_the_clock_is_set_before_its_first_check(logs: Logs, tmp_path: Path) -> None:
    logs.manager.get_or_create(KEY, now_ms=NOW)
    logs.manager.delete(KEY, now_ms=NOW)
    logs.clock.step_wall(-HOUR)
    logs.pass_time(0)
    logs.pass_time(WAIT_MS)
    assert not list(tmp_path.glob("*-delete"))


@STEPS
def test_cleaner_rests_for_its_backoff(logs: Logs, step_ms: int) -> None:
    log = logs.manager.get_or_create(KEY, config=COMPACT, now_ms=NOW)
    logs.pass_time(0)
    write(log, [(b"k", b"old"), (b"k", b"new")])
    roll(log)
    logs.pass_all_but_1_ms(step_ms)
    assert len(records_of(log)) == 2
    logs.pass_time(1)
    assert len(records_of(log)) == 1


@STEPS
def test_flush_is_not_put_off(logs: Logs, step_ms: int) -> None:
    log = logs.manager.get_or_create(KEY, config=LogConfig(flush_ms=WAIT_MS), now_ms=NOW)
    write(log, [(b"k", b"v")])
    logs.pass_all_but_1_ms(step_ms)
    logs.pass_time(1)
    assert log.recovery_point == 1
