"""Power losses between elections and truncations: the leader epochs match the records, for kstore and for Kafka."""

import errno
import random
from collections.abc import Callable

import pytest

from kstore._native.log.flush import Scope
from kstore.errors import DiskWaitError
from kstore.log.config import LogConfig
from kstore.log.file_table import TRUNCATION_MARK
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.leader_epoch import LeaderEpochCache
from tests.log.build import NOW, TP, append, batch, batches_of, epoch_at
from tests.log.memory_log import MemoryLog
from tests.log.test_power_loss import SIZE, Moment, opened
from tests.marks import first_cases

CONFIG = LogConfig(segment_bytes=5 * SIZE, retention_ms=-1)


class Replica:
    """A log that leads, follows and is truncated without waiting for the disk. Its jobs run late and in any order."""

    def __init__(self, seed: int) -> None:
        self.choose = random.Random(seed)
        self.log = MemoryLog.create(TP, CONFIG, now_ms=NOW)
        self.log.memory.fault = lambda kind, _name: self.look() if kind in ("sync", "rename") else None
        self.jobs: list[FlushJob] = []
        self.moments: list[Moment] = []
        # The recovery point in its checkpoint, which is lowered before a truncation.
        self.checkpointed = 0

    def look(self) -> None:
        self.moments.append(Moment(self.log.memory, self.checkpointed))

    def until_done(self, attempt: Callable[[], object]) -> None:
        for _ in range(5):
            syncs = len(self.log.memory.syncs)
            try:
                attempt()
            except DiskWaitError:
                assert len(self.log.memory.syncs) == syncs
                if (job := self.log.begin_flush(Scope.BLOCKING_FILES)) is not None:
                    job.run()
                    job.complete(0)
            else:
                assert len(self.log.memory.syncs) == syncs
                return
        raise AssertionError("the log still waits for the disk")

    def step(self) -> None:
        log, what = self.log, self.choose.random()
        if what < 0.2:
            if (job := log.begin_flush() if what < 0.1 else log.begin_flush(Scope.PENDING_FILES)) is not None:
                self.jobs.append(job)
        elif what < 0.35 and self.jobs:
            job = self.jobs.pop(self.choose.randrange(len(self.jobs)))
            job.run()
            job.complete(NOW)
            self.checkpointed = log.recovery_point
        elif what < 0.42:
            log.assign_epoch_start_offset(log.latest_epoch + 3, log.log_end_offset)
        elif what < 0.55:
            offset = max(0, log.log_end_offset - self.choose.randrange(7))
            self.checkpointed = min(self.checkpointed, offset)
            self.until_done(lambda: log.truncate_to(offset, now_ms=NOW, wait=False))
        else:
            epoch = max(log.latest_epoch, 0) + self.choose.choice((0, 0, 1, 3))
            self.until_done(lambda: log.append_as_leader(batch(), 0, SIZE, leader_epoch=epoch, now_ms=NOW, wait=False))
        self.look()


def test_repeated_append_of_several_epochs_is_no_conflict(caplog: pytest.LogCaptureFixture) -> None:
    log = MemoryLog.create(TP, CONFIG, now_ms=NOW)
    for _ in range(2):
        log.prepare_append(3, 0)
        log.prepare_append(4, 2)
    assert log.leader_epoch_cache.entries == [(3, 0), (4, 2)]
    assert "conflicting" not in caplog.text


@pytest.mark.parametrize("seed", first_cases(8, range(20)))
def test_epochs_match_the_records_after_a_power_loss_at_any_moment(seed: int) -> None:
    replica = Replica(seed)
    for _ in range(80):
        replica.step()
    for number, moment in enumerate(replica.moments):
        directory = moment.after_power_loss(replica.choose)
        # Kafka refuses a torn file, and rebuilds nothing below the segment of the recovery point.
        of_kafka = LeaderEpochCache(directory)
        of_kafka.load()
        log = opened(directory, CONFIG, 0, moment.confirmed)
        batches = batches_of(log)
        first = log.segments.starting_from(moment.confirmed)[0].base_offset
        for each in batches:
            if each.base_offset >= first and each.partition_leader_epoch > of_kafka.latest_epoch:
                of_kafka.assign(each.partition_leader_epoch, each.base_offset)  # LogSegment.recover
        written = [each.partition_leader_epoch for each in batches]
        assert [epoch_at(log.leader_epoch_cache, each.base_offset) for each in batches] == written, number
        assert [epoch_at(of_kafka, each.base_offset) for each in batches] == written, number


def test_new_epoch_needs_no_fsync_before_its_records() -> None:
    log = MemoryLog.create(TP, now_ms=NOW)
    append(log, batch(), leader_epoch=1)
    log.flush(now_ms=NOW)
    log.memory.syncs.clear()
    log.assign_epoch_start_offset(2, 1)
    append(log, batch(), leader_epoch=2)
    assert log.memory.syncs == []


def test_append_waits_until_a_truncated_epoch_has_left_the_file() -> None:
    log = MemoryLog.create(TP, now_ms=NOW)
    append(log, batch(), leader_epoch=1)
    append(log, batch(), leader_epoch=5)
    log.flush(now_ms=NOW)
    log.truncate_to(1, now_ms=NOW)
    with pytest.raises(DiskWaitError):
        log.append_as_leader(batch(), 0, SIZE, leader_epoch=1, now_ms=NOW, wait=False)
    append(log, batch(), leader_epoch=1)
    log.memory.crash()
    assert log.memory.read_file("leader-epoch-checkpoint") == b"0\n1\n1 0\n"


def test_awaited_flush_syncs_only_the_records() -> None:
    log = MemoryLog.create(TP, now_ms=NOW)
    for sequence in range(2):
        append(log, batch(producer_id=7, producer_epoch=0, base_sequence=sequence))
        log.memory.syncs.clear()
        job = log.begin_flush(Scope.RECORDS)
        assert job is not None
        job.run()
        job.complete(NOW)
    assert log.memory.syncs == [f"{0:020}.log"]
    assert log.crash(now_ms=NOW).producer_state.find_duplicate(7, 0, 1, 1) is not None


SEGMENT = f"{0:020}.log"


def log_with_two_batches() -> MemoryLog:
    log = MemoryLog.create(TP, now_ms=NOW)
    append(log, batch())
    append(log, batch())
    return log


def synced_by_first_append_after_a_kill(log: MemoryLog) -> list[str]:
    log = opened(log.memory, LogConfig(), 0, 0)
    log.memory.syncs.clear()
    append(log, batch())
    assert TRUNCATION_MARK not in log.memory.names()
    return log.memory.syncs


def test_append_after_a_kill_does_not_wait_for_unflushed_records() -> None:
    assert SEGMENT not in synced_by_first_append_after_a_kill(log_with_two_batches())


def test_append_after_a_kill_waits_for_an_unsynced_truncation() -> None:
    log = log_with_two_batches()
    log.truncate_to(1, now_ms=NOW, wait=False)
    assert SEGMENT in synced_by_first_append_after_a_kill(log)


def test_append_waits_for_the_truncation_of_a_recovery_that_was_killed() -> None:
    log = log_with_two_batches()
    log.memory.open_records(SEGMENT).append(b"torn")
    assert SEGMENT in synced_by_first_append_after_a_kill(opened(log.memory, LogConfig(), 0, 0))


def test_truncation_is_synced_at_once_if_its_mark_cannot_be_written(monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errno.ENOSPC, "No space left on device")

    log = log_with_two_batches()
    monkeypatch.setattr(type(log.memory), "write_file", refuse)
    log.memory.syncs.clear()
    log.truncate_to(1, now_ms=NOW, wait=False)
    assert SEGMENT in log.memory.syncs
