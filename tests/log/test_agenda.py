"""Background work visits only the logs that are due, and does the same as if it visited all (rule work-when-due)."""

import random
import sys
from pathlib import Path

import pytest

from kstore.log.agenda import Agenda
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.storage.log_dir import CHECKPOINTS
from kstore.model import LONG_MAX, TopicPartition
from tests.embedded.logs import quick_directory
from tests.log.build import NOW, append, batch, batches_of, checkpoint, create, fill, marker
from tests.log.held_files import held
from tests.marks import first_cases

SECOND, MINUTE, HOUR = 1000, 60_000, 3_600_000
COMPACT = {"cleanup_policy": ("compact",)}


def agenda_of(manager):
    """An agenda on which nothing is due."""
    agenda = Agenda(manager.logs, manager.dirs)
    agenda.due_logs(NOW, 0)
    agenda.keep_only([])
    return agenda


def test_log_stays_due_until_it_is_postponed(tmp_path, managers):
    manager = managers(tmp_path)
    agenda = agenda_of(manager)
    log = create(manager)
    assert agenda.due_logs(NOW, 0) == agenda.due_logs(NOW, 0) == [log]
    agenda.postpone(log, NOW + 10)
    assert agenda.due_logs(NOW + 9, 9) == []
    assert agenda.due_logs(NOW + 10, 10) == [log]


def test_each_agenda_learns_of_a_change(tmp_path, managers):
    manager = managers(tmp_path)
    log, _ = create(manager), create(manager, 1)
    agendas = agenda_of(manager), agenda_of(manager)
    for _ in range(2):
        append(log, batch())
        for agenda in agendas:
            assert agenda.due_logs(NOW, 0) == [log]
            agenda.postpone(log)


@pytest.mark.parametrize("step_ms", [-HOUR, HOUR])
def test_all_logs_are_due_after_the_clock_was_set(tmp_path, managers, step_ms):
    manager = managers(tmp_path)
    log = create(manager)
    assert agenda_of(manager).due_logs(NOW + step_ms, 0) == [log]


def test_deleted_log_is_forgotten_and_does_not_postpone_its_successor(tmp_path, managers):
    manager = managers(tmp_path)
    old, agenda = create(manager), agenda_of(manager)
    agenda.postpone(old, NOW + HOUR)
    manager.delete(old.topic_partition, now_ms=NOW)
    assert agenda.due_and_gone(NOW, 0) == ([], [old.topic_partition])
    assert agenda.due_and_gone(NOW + HOUR, HOUR) == ([], [])
    new = create(manager)
    assert agenda.due_logs(NOW + HOUR, HOUR) == [new]
    agenda.postpone(old)
    assert agenda.due_logs(NOW + HOUR, HOUR) == [new]


def calls_of_idle_minutes(manager, partitions):
    """The calls of Python functions in eleven idle minutes, after the work on the new logs has ended."""
    for partition in range(partitions):
        config = (
            {},
            COMPACT,
            COMPACT | {"min_compaction_lag_ms": 9 * HOUR, "max_compaction_lag_ms": 99 * HOUR},
            {"flush_ms": 100, "flush_messages": 2},
        )[partition % 4]
        log = create(manager, partition, **config)
        fill(log, 3)
        log.roll(now_ms=NOW)
        fill(log, 2)
        fill(log, 1, producer_id=7, producer_epoch=0, base_sequence=0)
        log.maybe_increment_log_start_offset(1 if partition % 8 < 4 else 4)
    times = range(0, 26 * MINUTE, 10 * SECOND)
    for elapsed_ms in times[:-66]:
        manager.run_due(NOW + elapsed_ms, elapsed_ms)
    calls = []
    sys.setprofile(lambda frame, event, _: event == "call" and calls.append(frame.f_code.co_name))
    try:
        for elapsed_ms in times[-66:]:
            manager.run_due(NOW + elapsed_ms, elapsed_ms)
    finally:
        sys.setprofile(None)
    return calls


def test_idle_logs_cost_no_calls(managers):
    with quick_directory() as root:
        few, many = (calls_of_idle_minutes(managers(Path(root, str(count))), count) for count in (8, 40))
    assert few == many


def test_file_that_a_read_opens_in_an_idle_log_is_closed_again(tmp_path, managers):
    manager = managers(tmp_path)
    log = create(manager)
    fill(log, 1)
    log.roll(now_ms=NOW)
    sealed = f"{log.directory.path}/{0:020}.log"
    for minute in range(5):
        manager.run_due(NOW + minute * MINUTE)
    batches_of(log)
    assert sealed in held(tmp_path)
    manager.run_due(NOW + 5 * MINUTE)
    assert sealed not in held(tmp_path)


class Twin:
    """A manager that makes random changes to its logs. Two twins with the same seed make the same ones."""

    PARTITIONS = 3

    def __init__(self, manager: LogManager, seed: int, *, visits_all: bool) -> None:
        self.manager, self.visits_all = manager, visits_all
        self.dice = random.Random(seed)
        self.now_ms, self.monotonic_ms = NOW, 0
        self.producer_id = 0

    def config(self) -> LogConfig:
        pick = self.dice.choice
        return LogConfig(
            cleanup_policy=pick([("delete",), ("compact",), ("compact",), ("compact", "delete")]),
            segment_bytes=pick([200, 10_000]),
            segment_ms=pick([20 * SECOND, HOUR]),
            retention_ms=pick([-1, 40 * SECOND]),
            retention_bytes=pick([-1, -1, 300]),
            min_compaction_lag_ms=pick([0, 15 * SECOND]),
            max_compaction_lag_ms=pick([LONG_MAX, 30 * SECOND]),
            min_cleanable_dirty_ratio=pick([0.1, 0.9]),
            delete_retention_ms=25 * SECOND,
            flush_ms=pick([LONG_MAX, 7 * SECOND]),
            flush_messages=pick([LONG_MAX, LONG_MAX, 2]),
        )

    def change(self) -> None:
        dice, key = self.dice, TopicPartition("topic", self.dice.randrange(self.PARTITIONS))
        log = self.manager.get_or_create(key, config=self.config(), now_ms=self.now_ms)
        timestamp, chance = self.now_ms + dice.choice([0, 0, 0, -MINUTE, 70 * SECOND]), dice.random()
        if chance < 0.5:
            for _ in range(dice.randrange(1, 5)):
                record = batch(timestamp=timestamp, key=b"%d" % dice.randrange(3), value=dice.choice([b"a", None]))
                append(log, record, now_ms=self.now_ms)
            if chance < 0.4:
                log.maybe_increment_high_watermark(log.log_end_offset)
        elif chance < 0.6:
            log.maybe_increment_high_watermark(log.log_end_offset)
        elif chance < 0.7:
            log.update_config(self.config())
        elif chance < 0.8:
            log.maybe_increment_log_start_offset(dice.randint(0, log.high_watermark))
        elif chance < 0.85:
            log.truncate_to(dice.randint(log.log_start_offset, log.log_end_offset), now_ms=self.now_ms)
        elif chance < 0.92:
            self.begin_or_end_transaction(log)
        elif chance < 0.96:
            self.now_ms += dice.choice([-30 * SECOND, 30 * SECOND])
        else:
            self.manager.delete(key, now_ms=self.now_ms)

    def begin_or_end_transaction(self, log) -> None:
        if (begun := log.producer_state.first_unstable_txn()) is not None:
            ended = marker(begun.producer_id, timestamp=self.now_ms)
            append(log, ended, now_ms=self.now_ms, origin="coordinator")
        else:
            self.producer_id += 1
            producer = {"producer_id": self.producer_id, "producer_epoch": 0, "base_sequence": 0}
            append(log, batch(timestamp=self.now_ms, transactional=True, **producer), now_ms=self.now_ms)
        log.maybe_increment_high_watermark(log.log_end_offset)

    def step(self) -> object:
        """Returns all that the background work has done so far."""
        if self.dice.random() < 0.3:
            self.change()
        elapsed_ms = self.dice.choice([1, 2, 5]) * SECOND
        self.now_ms += elapsed_ms
        self.monotonic_ms += elapsed_ms
        for log in self.manager.logs.values() if self.visits_all else ():
            log.note_change()
        self.manager.run_due(self.now_ms, self.monotonic_ms)
        logs = {
            key: (
                [(segment.base_offset, segment.size) for segment in log.segments],
                (log.log_start_offset, log.recovery_point, log.first_dirty_offset),
                (log.cleaner_notes, log.future_segments, list(log.producer_state.producers)),
            )
            for key, log in self.manager.logs.items()
        }
        files = [checkpoint(Path(self.manager.dirs[0].path), name) for name in CHECKPOINTS]
        return logs, files, self.manager.cleaner.max_dirty_ratio


@pytest.mark.parametrize("seed", first_cases(3, range(12)))
def test_work_is_the_same_as_with_a_visit_to_every_log(managers, seed):
    intervals = {
        "retention_check_ms": 4 * SECOND,
        "flush_checkpoint_ms": 30 * SECOND,
        "start_offset_checkpoint_ms": 6 * SECOND,
        "producer_id_expiration_ms": 50 * SECOND,
        "producer_id_expiration_check_ms": 8 * SECOND,
        "cleaner_config": CleanerConfig(backoff_ms=3 * SECOND),
    }
    with quick_directory() as root:
        lazy, eager = (
            Twin(managers(Path(root, str(visits_all)), **intervals), seed, visits_all=visits_all)
            for visits_all in (False, True)
        )
        for step in range(400):
            assert lazy.step() == eager.step(), f"step {step}"
