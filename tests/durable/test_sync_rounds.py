"""A broker writes large rounds only once, into their segments."""

import asyncio
import os

import pytest

import kstore
from kstore.errors import KafkaStorageError
from kstore.server.waiting import flush_choice
from kstore.server.waiting.flush_choice import VOTES_FOR_JOURNAL, VOTES_FOR_SYNCS
from kstore.server.waiting.sync_rounds import MAX_WAIT_STEPS
from tests.durable.crashed import (
    FIRST,
    copy_as_original,
    durable_broker,
    journal_of,
    keeper_of,
    leftovers,
    produce,
    values,
)
from tests.fix_broker import Client, batch, produce_request
from tests.judge.java import wait_until

PARTITIONS, LARGE = 8, b"v" * 64_000
# The rounds of these records use the journal.
RECORDS = VOTES_FOR_SYNCS


def send_to_all(broker, value):
    """Returns the error code of each partition."""
    batches = {("t", number): batch(value, timestamp=broker.clock.now_ms()) for number in range(PARTITIONS)}
    with Client(broker.port) as client:
        return [each.error_code for each in client.ask(produce_request(batches), 9).responses[0].partition_responses]


def log_of(broker, number):
    return broker._host.logs.logs["t", number]


@pytest.fixture
def broker(tmp_path, monkeypatch):
    """Its load has made it choose syncs, however fast the disk is."""
    monkeypatch.setattr(flush_choice, "BUSY_SHARE", 0)
    with durable_broker(tmp_path / "data") as broker:
        broker.create("t", partitions=PARTITIONS, retention_ms=-1, segment_ms=10**15)
        for _ in range(RECORDS):
            assert send_to_all(broker, LARGE) == [0] * PARTITIONS
        assert keeper_of(broker).sync_rounds.choice.writes_once
        yield broker


def test_round_syncs_each_segment_and_leaves_the_journal_alone(broker):
    before = journal_of(broker).written_bytes
    assert send_to_all(broker, LARGE) == [0] * PARTITIONS
    assert (journal_of(broker).written_bytes, journal_of(broker).fallbacks["large"]) == (before, PARTITIONS)
    assert {log_of(broker, number).recovery_point for number in range(PARTITIONS)} == {RECORDS + 1}


def test_small_record_beside_large_rounds_uses_the_journal(broker):
    before = journal_of(broker).rounds
    assert produce(broker, b"small") == 0
    assert (journal_of(broker).rounds, log_of(broker, 0).recovery_point) == (before + 1, 0)


def test_smaller_batches_bring_the_journal_back(broker):
    for _ in range(VOTES_FOR_JOURNAL):
        assert send_to_all(broker, bytes(20_000)) == [0] * PARTITIONS
    before = journal_of(broker).rounds
    assert send_to_all(broker, bytes(20_000)) == [0] * PARTITIONS
    assert journal_of(broker).rounds == before + 1


@pytest.mark.parametrize("failing", [0, 3, PARTITIONS - 1])
def test_failed_sync_refuses_its_records_and_takes_the_directory_offline(broker, monkeypatch, failing):
    def break_file(files):
        os.dup2(pipe[1], log.segments.active.records.fileno())  # A pipe cannot be synced.

    log, pipe = log_of(broker, failing), os.pipe()
    monkeypatch.setattr("kstore.server.waiting.sync_round.start_writeback", break_file)
    codes = send_to_all(broker, LARGE)
    for descriptor in pipe:
        os.close(descriptor)
    assert codes[failing] == KafkaStorageError.code
    assert (log.durable_offset, bool(log.log_dir.failure)) == (RECORDS, True)


def test_replay_restores_entries_on_both_sides_of_a_round(broker, tmp_path):
    send_to_all(broker, LARGE)
    synced_bytes = log_of(broker, 0).size_in_bytes
    assert produce(broker, b"small") == 0
    crashed = copy_as_original(tmp_path / "data", tmp_path / "crashed")
    os.truncate(crashed / "t-0" / FIRST, synced_bytes)
    assert values(crashed) == [LARGE] * (RECORDS + 1) + [b"small"]


def test_zeroed_end_of_a_round_is_noticed_after_a_kill(broker, tmp_path):
    position = log_of(broker, 0).size_in_bytes
    send_to_all(broker, LARGE)
    crashed = copy_as_original(tmp_path / "data", tmp_path / "crashed")
    with (crashed / "t-0" / FIRST).open("r+b") as file:
        file.seek(position)
        file.write(bytes(log_of(broker, 0).size_in_bytes - position))
    with pytest.raises(kstore.KstoreError, match=f"records are lost, because offsets {RECORDS} to {RECORDS} are"):
        values(crashed)
    assert values(crashed, 1) == [LARGE] * (RECORDS + 1)


@pytest.mark.parametrize("ending", ["delete", "stop"])
def test_logs_that_wait_for_a_round_hold_up_neither_a_deletion_nor_a_stop(broker, tmp_path, ending):
    async def begin_long_wait():
        keeper_of(broker).sync_rounds._wanted_bytes = 10**9
        keeper_of(broker).sync_rounds._timer = asyncio.get_running_loop().call_later(0.05, end_wait)

    def end_wait():
        keeper.sync_rounds._on_wait_step(MAX_WAIT_STEPS, 0)

    keeper = keeper_of(broker)
    broker._host.run(begin_long_wait())
    with Client(broker.port) as client:
        client.send(produce_request({("t", 0): batch(LARGE, timestamp=broker.clock.now_ms())}), 9)
        wait_until(lambda: log_of(broker, 0).log_end_offset > RECORDS, timeout=30, what="the append", interval=0.001)
        if ending == "delete":
            broker.delete("t")
            assert client.receive().responses
        broker.close()
    assert (keeper.journal.log_dir.failure, leftovers(tmp_path / "data")) == (None, [])


def test_truncation_lowers_the_note(broker, tmp_path):
    send_to_all(broker, LARGE)
    broker.log("t").truncate_to(2)
    assert values(copy_as_original(tmp_path / "data", tmp_path / "crashed")) == [LARGE] * 2
