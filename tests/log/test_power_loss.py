"""Power losses: flushed records survive, and the indexes, snapshots and epochs match them."""

import errno
import random
from pathlib import Path

import pytest

from kstore.errors import KafkaStorageError
from kstore.log.config import LogConfig
from kstore.log.dirs.checkpoints import Checkpoints
from kstore.log.file_table import LOG_START_OFFSET_CHECKPOINT
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.partition_log import PartitionLog
from tests.log.build import NOW, TP, append, batch, batches_of, epoch_at, fill, marker, offsets_of
from tests.log.memory_directory import MemoryDirectory, MemoryFile
from tests.log.memory_log import MemoryLog
from tests.marks import first_cases

SIZE = len(batch())


def start_to_be_said(log: PartitionLog) -> int:
    """Returns the log's entry for log-start-offset-checkpoint, or 0 if it has none."""
    work = Checkpoints({log.topic_partition: log}).begin_write(log.log_dir, LOG_START_OFFSET_CHECKPOINT)
    return 0 if work is None else work.replacement.offsets.get(TP, 0)


def opened(directory: MemoryDirectory, config: LogConfig, log_start_offset: int, recovery_point: int) -> MemoryLog:
    return MemoryLog.open(
        directory,
        TP,
        config,
        log_start_offset=log_start_offset,
        recovery_point=recovery_point,
        clean_shutdown=False,
        now_ms=NOW,
    )


def test_aborted_transactions_below_the_recovery_point_survive() -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    fill(log, 1)
    log.flush(now_ms=NOW)
    append(log, batch(producer_id=7, producer_epoch=0, base_sequence=0, transactional=True))
    append(log, marker(7), origin="coordinator")
    log.flush(now_ms=NOW)
    again = log.crash(now_ms=NOW)
    assert again.recovery_point == 3
    assert [txn.first_offset for txn in again.collect_aborted_transactions(0, 3)] == [1]


@pytest.mark.parametrize("lost", ["the end of the transaction index", "the offset index"])
def test_flushed_aborts_survive_a_second_power_loss_after_their_index_was_rebuilt(lost: str) -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    append(log, batch(producer_id=7, producer_epoch=0, base_sequence=0, transactional=True))
    append(log, marker(7), origin="coordinator")
    log.flush(now_ms=NOW)
    if lost == "the offset index":
        log.memory.delete("00000000000000000000.index")
    else:
        log.memory.files["00000000000000000000.txnindex"].data += b"torn"
    log.memory.sync_all()
    log = log.crash(now_ms=NOW)
    log.memory.sync()
    again = log.crash(now_ms=NOW)
    assert [txn.first_offset for txn in again.collect_aborted_transactions(0, 2)] == [0]


@pytest.mark.parametrize("flushed_again", [False, True])
def test_indexes_of_a_segment_that_was_sealed_where_a_flush_had_ended_survive(flushed_again: bool) -> None:
    config = LogConfig(segment_bytes=4 * SIZE, index_interval_bytes=1)
    log = MemoryLog.create(TP, config, now_ms=NOW)
    for number in range(4):
        append(log, batch(timestamp=NOW + number))
    log.flush(now_ms=NOW)
    append(log, batch(timestamp=NOW))  # the roll seals a segment whose records are durable, but not its indexes
    assert [s.base_offset for s in log.segments] == [0, 4]
    if flushed_again:
        log.flush(now_ms=NOW)
    again = log.crash(now_ms=NOW)
    first = again.segments.first
    assert first.load_max_timestamp() == NOW + 3
    assert first.time_index.last_entry == (NOW + 3, 3)
    assert first.offset_index.entries == 3
    found = again.offset_for_timestamp(NOW + 3)
    assert found is not None
    assert found.offset == 3


def test_max_timestamp_is_recovered_if_the_time_index_lost_its_tail() -> None:
    config = LogConfig(index_interval_bytes=1)
    log = MemoryLog.create(TP, config, now_ms=NOW)
    for number in range(6):
        append(log, batch(timestamp=NOW + number))
    append(log, batch(timestamp=NOW - 1))
    log.flush(now_ms=NOW)
    for name in ("00000000000000000000.index", "00000000000000000000.timeindex"):
        file = log.memory.files[name]
        file.durable = bytes(file.data if name.endswith(".index") else file.data[:32])
    again = log.crash(now_ms=NOW)
    assert again.segments.first.load_max_timestamp() == NOW + 5


def test_snapshot_of_the_flush_before_goes_when_the_next_is_durable() -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    append(log, batch(producer_id=7, producer_epoch=0, base_sequence=0))
    log.flush(now_ms=NOW)
    append(log, batch(producer_id=7, producer_epoch=0, base_sequence=1))
    job = log.begin_flush()
    assert job is not None
    assert log.producer_state.snapshots.offsets == [1, 2]
    job.run()
    job.complete(NOW)
    assert [name for name in log.memory.names() if name.endswith(".snapshot")] == ["00000000000000000002.snapshot"]


def test_recovery_point_does_not_pass_an_epoch_that_found_no_room() -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    append(log, batch(), leader_epoch=1)
    append(log, batch(), leader_epoch=2)
    log.memory.fault = lambda kind, name: errno.ENOSPC if name == "leader-epoch-checkpoint" else None
    with pytest.raises(KafkaStorageError):
        log.flush(now_ms=NOW)
    assert log.recovery_point == 0
    log.memory.fault = None
    log.flush(now_ms=NOW)
    assert log.memory.read_file("leader-epoch-checkpoint") == b"0\n2\n1 0\n2 1\n"


def test_flush_that_finds_a_segment_deleted_makes_that_durable(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    synced: list[str] = []
    monkeypatch.setattr("kstore.log.storage.directory.fsync_directory", synced.append)
    (tmp_path / "topic-0").mkdir()
    log = PartitionLog.open(str(tmp_path / "topic-0"), TP, LogConfig(segment_bytes=2 * SIZE), now_ms=NOW)
    append(log, batch())
    log.flush(now_ms=NOW)
    append(log, batch())
    job = log.begin_flush()
    assert job is not None
    fill(log, 1)
    log.segments.first.records.release()
    log.maybe_increment_log_start_offset(2)
    assert log.delete_old_segments(NOW) == 1
    synced.clear()
    job.run()
    job.complete(NOW)
    assert log.recovery_point == 2
    assert synced == [str(tmp_path / "topic-0")]


def shortened(batches: int, name: str, size: int) -> MemoryDirectory:
    """An unflushed log of six batches per segment, in which a power loss has cut file `name` to `size`."""
    log = MemoryLog.create(TP, LogConfig(segment_bytes=6 * SIZE), now_ms=NOW)
    fill(log, batches)
    del log.memory.files[name].data[size:]
    log.memory.sync_all()
    return log.memory


def test_hole_below_the_log_start_loses_no_record_above_it() -> None:
    directory = shortened(15, "00000000000000000000.log", 2 * SIZE)
    log = opened(directory, LogConfig(segment_bytes=6 * SIZE), 7, 0)
    assert [segment.base_offset for segment in log.segments][-2:] == [6, 12]
    assert (log.log_start_offset, log.log_end_offset) == (7, 15)
    log = opened(shortened(15, "00000000000000000006.log", 2 * SIZE), LogConfig(segment_bytes=6 * SIZE), 7, 0)
    assert (log.log_start_offset, log.log_end_offset) == (7, 8)


def test_segments_after_a_hole_do_not_reappear_beside_newer_flushed_records() -> None:
    log = opened(shortened(9, "00000000000000000000.log", 4 * SIZE), LogConfig(), 0, 2)
    assert log.log_end_offset == 4
    fill(log, 4)
    log.flush(now_ms=NOW)
    log.memory.crash()
    assert [segment.base_offset for segment in opened(log.memory, LogConfig(), 0, log.recovery_point).segments] == [0]


# --- a power loss at every moment, with a random part of the unsynced data ---


class Moment:
    """A snapshot of a directory with the durable and the current version of each name and of each file's bytes.

    A power loss may leave either version. `confirmed` is the end offset of the last flush.
    """

    def __init__(self, directory: MemoryDirectory, confirmed: int) -> None:
        self.confirmed = confirmed
        durable = directory._durable_names
        self.names = {name: (durable.get(name), directory.files.get(name)) for name in {*durable, *directory.files}}
        files = {id(file): file for pair in self.names.values() for file in pair if file is not None}
        self.contents = {key: (file.durable, bytes(file.data)) for key, file in files.items()}

    def after_power_loss(self, choose: random.Random, *, keeps_order: bool = False) -> MemoryDirectory:
        """With `keeps_order`, all changes of names survive or none, as with a journal. Otherwise any subset does."""
        directory = MemoryDirectory()
        kept = {key: self._kept(*content, choose) for key, content in self.contents.items()}
        all_or_none = choose.randrange(2)
        chosen = {
            name: bindings[all_or_none] if keeps_order else choose.choice(bindings)
            for name, bindings in sorted(self.names.items())
        }
        found = {id(file) for file in chosen.values()}
        renamed = {id(written) for _, written in self.names.values()} - found
        for name, (durable, _) in self.names.items():
            if id(durable) in renamed and durable is not None:
                chosen[name] = durable  # a file that was renamed has one of its names
        for name, file in chosen.items():
            if file is not None:
                directory.files[name] = MemoryFile()
                directory.files[name].data = bytearray(kept[id(file)])
                directory.files[name].sync()
        directory.sync()
        return directory

    @staticmethod
    def _kept(durable: bytes, written: bytes, choose: random.Random) -> bytes:
        """Chooses which unsynced bytes survive: none, all, a prefix, or a prefix with zeros up to the full length."""
        if durable == written:
            return written
        cut = choose.randint(min(len(durable), len(written)), len(written))
        return choose.choice([durable, written, written[:cut], written[:cut] + bytes(len(written) - cut)])


class Life:
    """A log under a seeded load; `moments` are before and after each of its syncs, `written` is what was appended:
    leader epoch and batch by offset."""

    def __init__(self, seed: int) -> None:
        self.choose = random.Random(seed)
        self.log = MemoryLog.create(
            TP, LogConfig(segment_bytes=6 * SIZE, index_interval_bytes=1, retention_ms=-1), now_ms=NOW
        )
        self.log.memory.fault = self.before
        self.written: list[tuple[int, bytes]] = []
        self.aborted: list[tuple[int, int]] = []
        self.moments: list[Moment] = []

    def before(self, kind: str, name: str) -> None:
        if kind in ("sync", "rename", "delete"):
            self.look()

    def look(self) -> None:
        self.moments.append(Moment(self.log.memory, self.log.recovery_point))

    def append(self, epoch: int, records: bytearray, **arguments: str) -> int:
        offset = append(self.log, records, leader_epoch=epoch, **arguments).first_offset
        self.written.append((epoch, bytes(records)))
        self.look()
        return offset

    def cut(self, offset: int) -> None:
        self.log.truncate_to(offset, now_ms=NOW)
        del self.written[offset:]
        self.moments.clear()
        self.look()

    def run(self, steps: int) -> None:
        sequence = epoch = 0
        for step in range(steps):
            what = self.choose.random()
            if what < 0.2:
                self.log.flush(now_ms=NOW)
            elif what < 0.3:
                epoch += 1
            elif what < 0.4:
                begin = self.append(
                    epoch, batch(producer_id=9, producer_epoch=0, base_sequence=sequence, transactional=True)
                )
                sequence += 1
                self.aborted.append((begin, self.append(epoch, marker(9), origin="coordinator")))
            else:
                self.append(epoch, batch(timestamp=NOW + self.choose.randint(-3, 3) + step))
            self.look()


@pytest.mark.parametrize("seed", first_cases(8, range(20)))
def test_power_loss_at_any_moment_keeps_all_confirmed_records(seed: int) -> None:
    life = Life(seed)
    life.run(30)
    assert any(moment.confirmed for moment in life.moments)
    for number, moment in enumerate(life.moments):
        where = f"moment {number} of {len(life.moments)}"
        log = opened(moment.after_power_loss(life.choose), life.log.config, 0, moment.confirmed)
        end = log.log_end_offset
        assert moment.confirmed <= end <= len(life.written), where
        assert offsets_of(batches_of(log)) == list(range(end)), where
        assert [item.to_bytes() for item in batches_of(log)] == [content for _, content in life.written[:end]], where
        assert [epoch_at(log.leader_epoch_cache, n) for n in range(end)] == [
            epoch for epoch, _ in life.written[:end]
        ], where
        assert [(txn.first_offset, txn.last_offset) for txn in log.collect_aborted_transactions(0, end)] == [
            txn for txn in life.aborted if txn[1] < end
        ], where
        for segment, following in zip(log.segments, [*list(log.segments)[1:], None], strict=True):
            inside = [
                item.max_timestamp
                for item in batches_of(log)
                if segment.base_offset <= item.base_offset < (end if following is None else following.base_offset)
            ]
            assert segment.load_max_timestamp() == max(inside, default=-1), where
        log.update_high_watermark(end)
        assert append(log, batch(), leader_epoch=99).first_offset == end, where


@pytest.mark.parametrize("seed", range(20))
def test_truncated_segments_do_not_reappear_beside_newer_flushed_records(seed: int) -> None:
    """The deletion of the segments above the truncation must be durable before later records are."""
    life = Life(seed)
    for _ in range(20):
        life.append(0, batch())
    life.log.flush(now_ms=NOW)
    cut = life.choose.choice([offset for offset in range(1, 18) if offset % 6])
    life.cut(cut)
    for _ in range(-cut % 6):  # up to where the next segment had begun
        life.append(0, batch(timestamp=NOW + 1))
    life.log.flush(now_ms=NOW)
    life.look()
    moments = [moment for moment in life.moments if moment.confirmed > cut]
    assert moments
    for moment in [moment for moment in moments for _ in range(5)]:
        log = opened(moment.after_power_loss(life.choose), life.log.config, 0, moment.confirmed)
        assert [item.to_bytes() for item in batches_of(log)] == [content for _, content in life.written]
        assert log.log_end_offset == len(life.written)


class Deletions:
    """A log under a seeded load of appends, deletions, flushes and kills of its process; `moments` are before and after
    each of its syncs, with the checkpointed offsets and the end of the last flush.
    """

    def __init__(self, seed: int) -> None:
        self.choose = random.Random(seed)
        self.config = LogConfig(segment_bytes=6 * SIZE, index_interval_bytes=1, retention_ms=-1)
        self.log = MemoryLog.create(TP, self.config, now_ms=NOW)
        self.log.memory.fault = self.before
        self.written: list[bytes] = []
        self.job: FlushJob | None = None
        self.confirmed = 0
        # The checkpointed log start offset and recovery point.
        self.said = (0, 0)
        self.highest_start = 0
        self.moments: list[tuple[Moment, tuple[int, int], int]] = []

    def before(self, kind: str, name: str) -> None:
        if kind in ("sync", "rename", "delete"):
            self.look()

    def look(self) -> None:
        self.highest_start = max(self.highest_start, self.log.log_start_offset)
        self.moments.append((Moment(self.log.memory, self.confirmed), self.said, self.highest_start))

    def step(self) -> None:
        log, what = self.log, self.choose.random()
        if what < 0.15:
            if self.job is None:
                self.job = log.begin_flush()
            else:
                self.job.run()
                self.job.complete(NOW)
                self.confirmed, self.job = max(self.confirmed, log.recovery_point), None
        elif what < 0.3:
            log.maybe_increment_log_start_offset(self.choose.randint(log.log_start_offset, log.high_watermark))
        elif what < 0.4:
            log.update_config(self.config._replace(retention_bytes=self.choose.choice([-1, 0])))
            log.delete_old_segments(NOW)
        elif what < 0.55:
            self.said = (start_to_be_said(log), log.recovery_point)
        elif what < 0.6:
            self.killed()
        else:
            records = batch(timestamp=NOW + len(self.written))
            append(log, records)
            self.written.append(bytes(records))
            log.maybe_increment_high_watermark(log.log_end_offset)
        self.look()

    def killed(self) -> None:
        """Simulates a kill: written data survives, and the state in memory is lost."""
        self.log.memory.fault, self.job = None, None
        self.log = opened(self.log.memory, self.config, *self.said)
        self.log.memory.fault = self.before
        self.log.maybe_increment_high_watermark(self.log.log_end_offset)


@pytest.mark.parametrize("seed", first_cases(20, range(60)))
def test_power_loss_after_segment_deletion_keeps_confirmed_records_without_a_hole(seed: int) -> None:
    """A deleted segment may never have been flushed, although the recovery point has passed it."""
    life = Deletions(seed)
    for _ in range(50):
        life.step()
    for number, (moment, (start, recovery_point), highest_start) in enumerate(life.moments):
        where = f"moment {number} of {len(life.moments)}"
        directory = moment.after_power_loss(life.choose, keeps_order=True)
        log = opened(directory, life.config, start, recovery_point)
        assert start <= log.log_start_offset <= max(highest_start, start), where
        assert moment.confirmed <= log.log_end_offset <= len(life.written), where
        held = [item.to_bytes() for item in batches_of(log)]
        assert held == life.written[log.log_start_offset : log.log_end_offset], where


# --- after a clean stop ---


def stopped_and_started(log: MemoryLog, now_ms: int) -> MemoryLog:
    """The log after a clean stop, a power loss right behind it, and a start."""
    job = log.begin_close()
    if job is not None:
        job.run()
        job.complete(now_ms)
    log.close()
    log.memory.crash()
    again = MemoryLog.open(
        log.memory, TP, log.config, log_start_offset=start_to_be_said(log), now_ms=now_ms, is_durable=True
    )
    again.update_high_watermark(log.high_watermark)
    assert isinstance(again, MemoryLog)
    return again


def facts(log: MemoryLog) -> dict[str, object]:
    # A log without records forgets its producers when it is loaded.
    known = log.producer_state.producers if log.log_start_offset < log.log_end_offset else {}
    return {
        "batches": [item.to_bytes() for item in batches_of(log)],
        "offsets": (log.log_start_offset, log.high_watermark, log.log_end_offset),
        "segments": [(segment.base_offset, segment.size) for segment in log.segments],
        "epochs": [entry for entry in log.leader_epoch_cache.entries if entry.start_offset < log.log_end_offset],
        "producers": {key: (entry.last_sequence, entry.epoch) for key, entry in known.items()},
        "topic id": log.topic_id,
        "times": [segment.load_max_timestamp() for segment in log.segments],
        "indexes": [segment.offset_index.entries for segment in log.segments],
    }


@pytest.mark.parametrize("seed", range(60))
def test_power_loss_after_a_clean_stop_loses_nothing(seed: int) -> None:
    choose = random.Random(seed)
    log = MemoryLog.create(TP, LogConfig(segment_bytes=5 * SIZE, index_interval_bytes=1), now_ms=NOW)
    epoch = 0
    for step in range(40):
        now_ms = NOW + step
        action = choose.choice(["append", "produce", "flush", "elect", "cut", "delete", "retain", "roll", "id", "stop"])
        if action == "append":
            append(log, batch(timestamp=now_ms), leader_epoch=epoch)
        elif action == "produce":
            known = log.producer_state.producers.get(7)
            sequence = 0 if known is None else known.last_sequence + 1
            records = batch(producer_id=7, producer_epoch=0, base_sequence=sequence, timestamp=now_ms)
            append(log, records, leader_epoch=epoch)
        elif action == "flush":
            log.flush(now_ms=now_ms)
        elif action == "elect":
            epoch += 1
            log.assign_epoch_start_offset(epoch, log.log_end_offset)
        elif action == "cut":
            log.truncate_to(choose.randint(log.high_watermark, log.log_end_offset), now_ms=now_ms)
        elif action == "delete":
            log.maybe_increment_log_start_offset(choose.randint(log.log_start_offset, log.high_watermark))
        elif action == "retain":
            log.maybe_increment_high_watermark(log.log_end_offset)
            log.delete_old_segments(now_ms)
        elif action == "roll":
            log.roll(now_ms=now_ms)
        elif action == "id" and log.topic_id is None:
            log.assign_topic_id(bytes(15) + b"1")
        if action == "stop" or choose.random() < 0.2:
            before = facts(log)
            log = stopped_and_started(log, now_ms)
            assert facts(log) == before, (step, action)


def test_stop_syncs_only_the_files_that_have_changed() -> None:
    log = MemoryLog.create(TP, now_ms=NOW)
    append(log, batch())
    log = stopped_and_started(log, NOW)
    append(log, batch())
    log.memory.syncs.clear()
    stopped_and_started(log, NOW)
    assert log.memory.syncs == [f"{0:020}.log", f"{0:020}.index", f"{0:020}.timeindex"]


def test_truncated_records_do_not_return_beside_a_new_segment() -> None:
    log = MemoryLog.create(TP, LogConfig(), now_ms=NOW)
    for _ in range(4):
        append(log, batch())
    log.flush(now_ms=NOW)
    log.truncate_to(2, now_ms=NOW, wait=False)
    assert log.postpone_roll()
    log.roll(now_ms=NOW)
    log.memory.sync()
    assert [segment.size for segment in log.crash(now_ms=NOW).segments] == [2 * SIZE, 0]
