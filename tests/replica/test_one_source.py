"""Rule one-source: when a follower drops the copy of a compacted log, and above all when it does not."""

from pathlib import Path

import pytest

from kstore._native.batches.batch import iter_batches
from kstore.errors import NotLeaderOrFollowerError
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import COPY_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.directory import LOG_SUFFIX, file_name
from kstore.log.storage.log_dir import LogDir
from kstore.model import NO_LEADER
from kstore.protocol.messages.fetch import FetchResponse
from kstore.replica.log_copy import truncate_copy
from kstore.replica.one_source import take_standing
from tests.fix_broker import batch
from tests.replica.pair import KEY, NOW, START, Broker

COMPACT = LogConfig(cleanup_policy=("compact",))
LEADER, OTHER, EPOCH, END = 1, 2, 5, 4


def stored(offset: int, leader: int, epoch: int = 0) -> bytes:
    data = bytearray(batch(b"%d" % leader))
    data[:8], data[12:16] = offset.to_bytes(8), epoch.to_bytes(4)
    return bytes(data)


class Follower(Broker):
    """Each value names the leader that has sent it."""

    def open(self, *, clean_shutdown: bool = True) -> None:
        super().open(clean_shutdown=clean_shutdown)
        self.log.update_config(COMPACT)

    def turn_to(self, leader: int, epoch: int, *, may_be_elected: bool = False, is_adding: bool = False) -> None:
        self.partition.become_follower(leader_id=leader, epoch=epoch)
        take_standing(self.partition, is_adding=is_adding, may_be_elected=may_be_elected)
        self.fetcher.add(self.partition)

    def receive(self, **fields: object) -> None:
        for partition in self.fetcher.take_unflushed():
            self.log.flush(now_ms=NOW)
            self.fetcher.on_flushed(partition, None, START)
        assert self.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START) is not None
        self.answer(FetchResponse.PartitionData(log_start_offset=0, **fields))
        for suspicion in self.fetcher.take_suspicions():
            result = FetchResponse.FetchableTopicResponse(partitions=[FetchResponse.PartitionData()])
            self.fetcher.on_answer(suspicion, FetchResponse(responses=[result]))

    def copy_to(self, end_offset: int, *, high_watermark: int = END, epoch: int = 0) -> list[int]:
        for _ in range(20):
            if (offset := self.log.log_end_offset) < end_offset:
                self.receive(high_watermark=high_watermark, records=stored(offset, self.partition.leader_id, epoch))
        return [int(record.value) for each in iter_batches(self.content()) for record in each.records()]


@pytest.fixture
def half(tmp_path: Path) -> Follower:
    follower = Follower(tmp_path, 3)
    follower.turn_to(LEADER, EPOCH)
    assert follower.copy_to(2) == [LEADER, LEADER]
    return follower


@pytest.mark.parametrize("restarts", [False, True])
def test_copy_begins_again_with_another_leader(half: Follower, restarts: bool) -> None:
    if restarts:
        half.restart(2)
    half.turn_to(OTHER, EPOCH + 1)
    assert half.copy_to(END) == [OTHER] * END


@pytest.mark.parametrize(("steps", "drops"), [([0], 0), ([1], 0), ([1, 2, 3], 0), ([2], 1), ([1, 3], 1)])
def test_only_a_leader_without_a_break_continues_a_copy(half: Follower, steps: list[int], drops: int) -> None:
    half.restart(2)
    for step in steps:
        half.turn_to(LEADER, EPOCH + step)
    assert half.copy_to(END) == [LEADER] * END
    assert half.log.truncations == drops


def test_copy_stays_until_the_new_leader_serves_fetches(half: Follower) -> None:
    half.turn_to(OTHER, EPOCH + 1)
    half.receive(error_code=NotLeaderOrFollowerError.code, high_watermark=END)
    assert half.log.log_end_offset == 2


@pytest.mark.parametrize("reason", ["may be elected", "has led", "may join now", "damaged mark", "not compacted"])
def test_copy_stays(half: Follower, reason: str) -> None:
    if reason == "has led":
        half.lead(EPOCH + 1, isr=(3,), replicas=(1, 2, 3))
    if reason == "damaged mark":
        (half.directory / COPY_FILE).write_bytes(b"\0\0")
    half.restart(2)
    if reason == "not compacted":
        half.log.update_config(LogConfig())
    half.turn_to(OTHER, EPOCH + 2, may_be_elected=reason == "may be elected")
    if reason == "may join now":
        half.receive(high_watermark=2)
    assert half.copy_to(END) == [LEADER, LEADER, OTHER, OTHER]
    assert half.log.copy_mark is None


def test_copy_is_flushed_and_loses_its_mark_before_it_can_join_the_isr(half: Follower) -> None:
    half.copy_to(END)
    assert half.fetcher.fetch_request(broker_epoch=1, monotonic_ms=START) is None
    half.receive(high_watermark=END)
    assert half.log.recovery_point == END
    assert not (half.directory / COPY_FILE).exists()


@pytest.mark.parametrize(("end_offset", "epoch"), [(END, 0), (END - 1, EPOCH + 1)], ids=["joined", "unclean leader"])
def test_mark_that_an_earlier_release_has_ignored_drops_nothing(half: Follower, end_offset: int, epoch: int) -> None:
    for offset in range(2, end_offset):
        half.log.append_as_follower(stored(offset, LEADER, epoch), leader_epoch=epoch, now_ms=NOW)
    half.restart(end_offset)
    half.turn_to(OTHER, EPOCH + 9)
    assert half.copy_to(end_offset + 1, high_watermark=99, epoch=epoch) == [*[LEADER] * end_offset, OTHER]
    assert not (half.directory / COPY_FILE).exists()


@pytest.mark.parametrize(("high_watermark", "kept"), [(END, END), (END + 1, 0)], ids=["tail", "committed"])
def test_log_is_fetched_again_only_after_a_cut_of_its_old_part(half: Follower, high_watermark: int, kept: int) -> None:
    """The leader has no record of epoch 1: it never had them, or compaction has removed them."""
    half.copy_to(END)
    half.copy_to(END + 1, high_watermark=high_watermark, epoch=1)
    half.turn_to(OTHER, EPOCH + 1)
    for _ in range(2):
        half.receive(diverging_epoch=FetchResponse.EpochEndOffset(epoch=0, end_offset=6))
    assert half.copy_to(8, high_watermark=8) == [LEADER] * kept + [OTHER] * (8 - kept)


def test_future_replica_begins_again_with_its_source_and_gets_the_mark(half: Follower, tmp_path: Path) -> None:
    future = Follower(tmp_path, 4)
    future.log.append_as_follower(half.content(), leader_epoch=0, now_ms=NOW)
    half.turn_to(OTHER, EPOCH + 1)
    half.copy_to(END - 1)
    truncate_copy(half.log, future.log, now_ms=NOW)
    assert future.content() == b""
    future.log.copy_state_from(half.log)
    assert (future.directory / COPY_FILE).read_bytes().strip() == b"2 6 4"


@pytest.mark.parametrize("has_other_replicas", [False, True])
def test_start_marks_a_replica_that_has_lost_flushed_records(tmp_path: Path, has_other_replicas: bool) -> None:
    def load() -> LogManager:
        logs = LogManager([str(tmp_path)], COMPACT)
        logs.load(NOW, has_other_replicas=has_other_replicas)
        return logs

    logs = load()
    log = logs.get_or_create(KEY, now_ms=NOW)
    log.append_as_follower(stored(0, LEADER) + stored(1, LEADER), leader_epoch=0, now_ms=NOW)
    log.update_high_watermark(2)
    logs.close(NOW)
    (segment,) = tmp_path.glob("*/*.log")
    segment.write_bytes(stored(0, LEADER))
    load().close(NOW)
    logs = load()
    assert logs.logs[KEY].copy_mark == ((NO_LEADER, 0, 2) if has_other_replicas else None)
    logs.close(NOW)


@pytest.mark.parametrize(("may_be_elected", "kept"), [(False, 0), (True, 2)])
def test_log_with_a_gap_is_fetched_as_a_whole(half: Follower, may_be_elected: bool, kept: int) -> None:
    half.copy_to(END)
    half.receive(high_watermark=END)
    half.log.gap_offset = 2
    half.log.settle_gap(is_leader=False, now_ms=NOW)
    half.turn_to(OTHER, EPOCH + 1, may_be_elected=may_be_elected)
    assert half.log.log_end_offset == 2
    assert half.copy_to(END) == [LEADER] * kept + [OTHER] * (END - kept)


@pytest.mark.parametrize("earlier", ["assigned", "being added", "not compacted yet"])
@pytest.mark.parametrize("leader", [LEADER, OTHER])
def test_added_replica_drops_the_log_of_an_earlier_assignment(tmp_path: Path, earlier: str, leader: int) -> None:
    follower = Follower(tmp_path, 3)
    follower.log.update_config(LogConfig() if earlier == "not compacted yet" else COMPACT)
    follower.turn_to(LEADER, EPOCH, is_adding=earlier == "being added")
    follower.copy_to(END)
    follower.restart(END)
    follower.turn_to(leader, EPOCH + 3, is_adding=True)
    follower.copy_to(END + 1, high_watermark=6)
    assert (follower.log.generation, follower.log.copy_mark) == (1, (leader, EPOCH + 3, 6))


def test_added_replica_drops_a_log_that_is_no_longer_compacted(tmp_path: Path) -> None:
    follower = Follower(tmp_path, 3)
    follower.turn_to(LEADER, EPOCH)
    follower.copy_to(END)
    follower.log.update_config(LogConfig())
    follower.turn_to(LEADER, EPOCH + 3, is_adding=True)
    follower.copy_to(END + 1, high_watermark=6)
    assert follower.log.generation == 1


def test_added_replica_goes_on_with_its_leader_and_keeps_its_mark_until_the_move_ends(tmp_path: Path) -> None:
    follower = Follower(tmp_path, 3)
    follower.turn_to(LEADER, EPOCH, is_adding=True)
    follower.copy_to(END + 1)
    follower.restart(END)
    follower.turn_to(LEADER, EPOCH + 1, is_adding=True)
    follower.copy_to(7, high_watermark=9)
    assert (follower.log.generation, follower.log.copy_mark) == (0, (LEADER, EPOCH + 1, END))
    take_standing(follower.partition, is_adding=False, may_be_elected=True)
    assert not list(tmp_path.rglob(".kstore_[cs][oe]*"))


@pytest.mark.parametrize(("may_be_elected", "high_watermark"), [(True, 6), (False, END)])
def test_added_replica_that_may_be_elected_or_join_is_kept(tmp_path: Path, may_be_elected, high_watermark) -> None:
    follower = Follower(tmp_path, 3)
    follower.turn_to(LEADER, EPOCH)
    follower.copy_to(END)
    follower.turn_to(OTHER, EPOCH + 3, is_adding=True, may_be_elected=may_be_elected)
    follower.copy_to(END + 1, high_watermark=high_watermark)
    follower.partition.may_be_elected = False
    assert follower.copy_to(6, high_watermark=9) == [LEADER] * END + [OTHER] * 2


def test_log_that_starts_beyond_its_mark_gets_a_new_one(half: Follower) -> None:
    half.log.truncate_fully_and_start_at(END, now_ms=NOW)
    half.turn_to(LEADER, EPOCH + 1)
    half.copy_to(END + 1, high_watermark=9)
    assert half.log.copy_mark == (LEADER, EPOCH + 1, 9)


@pytest.mark.parametrize(("case", "end_offset"), [("power cut", 1), ("kill", 3), ("leader", 3), ("compacted", 3)])
def test_follower_fetches_a_gap_that_a_power_cut_may_have_left(tmp_path: Path, case: str, end_offset: int) -> None:
    for offset in (0, 2):
        (tmp_path / file_name(offset, LOG_SUFFIX)).write_bytes(stored(offset, LEADER))
    log_dir = LogDir(str(tmp_path))
    log_dir.may_have_lost_pages = case != "kill"
    log = PartitionLog.open(str(tmp_path), KEY, COMPACT, log_dir=log_dir, clean_shutdown=False, now_ms=NOW)
    log.first_dirty_offset = 2 if case == "compacted" else -1
    log.settle_gap(is_leader=case == "leader", now_ms=NOW)
    assert log.log_end_offset == end_offset
    log.close()
