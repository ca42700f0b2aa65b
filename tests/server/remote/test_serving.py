"""What clients of a tiered topic see."""

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

from kstore._native.compression_types import ZSTD
from kstore.cli.main import main
from kstore.errors import CorruptRecordError, KafkaStorageError, OffsetNotAvailableError, OffsetOutOfRangeError
from kstore.server.remote import claiming
from tests.fix_broker import batch, fetch_request, records_in
from tests.judge.java import wait_until


def test_consumer_reads_both_tiers(tiered):
    tiered.create().fill(23).settle()
    assert tiered.local_start == 20
    assert tiered.read() == list(range(23))
    assert tiered.start().read(7) == list(range(7, 23))


def test_read_committed_skips_transactions_that_were_aborted_across_objects_and_tiers(tiered):
    servers = {"bootstrap.servers": f"127.0.0.1:{tiered.create().broker.port}"}
    producer, committed = Producer(servers | {"transactional.id": "x", "linger.ms": 0}), []
    producer.init_transactions()
    for number in range(6):
        values = [b"%d %0100d" % (number, each) for each in range(12)]
        producer.begin_transaction()
        for value in values:
            producer.produce("t", value)
            producer.flush()
        if number % 2:
            producer.abort_transaction()
        else:
            producer.commit_transaction()
            committed += values
    wait_until(lambda: tiered.settle().local_start > 66, timeout=30, what="a release within the last transaction")

    consumer, read = Consumer(servers | {"group.id": "g", "enable.partition.eof": True}), []
    consumer.assign([TopicPartition("t", 0, -2)])
    while not (message := consumer.poll(30)).error():
        read.append(message.value())
    consumer.close()
    assert read == committed


def test_list_offsets_covers_both_tiers(tiered):
    tiered.create().fill(23).settle()
    expected = {-1: 23, -2: 0, -3: 22, -4: 20, -5: 19, -6: 20, 0: 0, 1007: 7, 1019: 19, 1020: 20, 1023: -1}
    assert {each: tiered.list_offset(each) for each in expected} == {key: (0, each) for key, each in expected.items()}
    assert tiered.fetch(21).log_start_offset == tiered.client.produce("t", batch(b"x")).log_start_offset == 0


def test_largest_timestamp_is_found_in_the_archive_unless_it_was_deleted(tiered):
    tiered.create()
    for timestamp in (9000, 1, 8000):
        tiered.client.produce("t", batch(b"x", timestamp=timestamp))
    tiered.fill(20).settle()
    assert tiered.list_offset(-3) == (0, 0)
    assert tiered.delete_records(1) == (0, 1)
    assert tiered.list_offset(-3) == (0, 2)


def test_no_answer_lies_below_a_start_within_a_compressed_batch(tiered):
    tiered.create().client.produce("t", batch(*[b"x"] * 10, compression=ZSTD))
    tiered.fill(20).settle()
    assert tiered.delete_records(4) == (0, 4)
    for _ in range(2):
        assert tiered.list_offset(-2) == tiered.list_offset(0) == (0, 4)
        assert (tiered.fetch(3).error_code, tiered.fetch(4).error_code) == (OffsetOutOfRangeError.code, 0)
        tiered.start().settle()


def test_restart_during_an_outage_serves_the_tail_and_never_names_the_local_start(tiered, monkeypatch):
    monkeypatch.setattr(claiming, "HOLD_S", 0)
    tiered.create().fill(23).settle().store.go_down()
    assert tiered.start().read(20) == [20, 21, 22]
    tiered.fill(10)
    assert (tiered.fetch(0).error_code, tiered.fetch(20).log_start_offset) == (KafkaStorageError.code, -1)
    assert {tiered.list_offset(each)[0] for each in (-2, -3, -5, -6, 0)} == {OffsetNotAvailableError.code}
    assert tiered.delete_records(3) == (KafkaStorageError.code, -1)
    tiered.store.heal()
    assert tiered.read() == list(range(33))
    wait_until(lambda: tiered.local_start == 30, timeout=30, what="the uploads to resume")


def test_search_for_a_time_in_the_tail_needs_no_store(tiered):
    tiered.create().fill(23).settle().store.go_down()
    assert (tiered.list_offset(1021), tiered.list_offset(1019)[0]) == ((0, 21), OffsetNotAvailableError.code)


def test_download_outlives_its_requests_and_wakes_a_waiting_one(tiered):
    store = tiered.create().fill(6).settle().store
    store.calls.clear()
    store.holds = lambda method, key: method == "read_parts"
    for _ in range(3):
        result = tiered.client.fetch("t", 0, max_wait_ms=10, min_bytes=1)
        assert (result.error_code, result.records) == (0, b"")
    waiting = tiered.broker.connect()
    waiting.send(fetch_request({("t", 0): 0}, max_wait_ms=600_000, min_bytes=1), 12)
    assert tiered.fill(1).read(5) == [5, 6]
    store.resume.set()
    assert len(list(records_in(waiting.receive().responses[0].partitions[0].records))) == 5
    assert store.calls["read_parts"] == 1


def test_fetch_gets_only_its_first_batch_beyond_the_limits(tiered):
    tiered.create().fill(6).settle()
    counts = [len(list(records_in(tiered.fetch(1, partition_max_bytes=size).records))) for size in (1, 400, 10_000)]
    assert counts == [1, 2, 4]


def test_all_partitions_advance_through_a_cache_that_holds_few_of_their_blocks(tiered):
    tiered.overrides["rsm.config.cache.bytes"] = str(1 << 20)
    tiered.create(24, segment_bytes="300000")
    for index in [*range(24)] * 4:
        tiered.client.produce("t", batch(bytes(200_000)), partition=index)
    shared, offsets = tiered.settle().broker.app.context.tiering.shared, dict.fromkeys(range(24), 0)

    def has_all():
        wanted = {("t", index): offset for index, offset in offsets.items()}
        for part in tiered.client.ask(fetch_request(wanted, max_wait_ms=100, min_bytes=1), 12).responses[0].partitions:
            offsets[part.partition_index] += len(list(records_in(part.records)))
        assert shared.blocks.used_bytes <= shared.blocks.max_bytes
        return set(offsets.values()) == {4}

    wait_until(has_all, timeout=60, what="all partitions", interval=0)
    assert shared.traffic.downloaded_bytes < 1.5 * shared.traffic.uploaded_bytes


@pytest.mark.parametrize("position", [None, 3, 100, -20], ids=["missing", "offset", "record", "footer"])
def test_damaged_object_is_an_error_until_it_is_put_back(tiered, position):
    path = tiered.create().fill(23).settle().objects[1]
    intact = path.read_bytes()
    if position is None:
        path.unlink()
    else:
        path.write_bytes(intact[:position] + bytes([intact[position] ^ 1]) + intact[position + 1 :])
    assert tiered.fetch(5).error_code == CorruptRecordError.code
    assert path.name in tiered.alarms["DAMAGE"]
    path.write_bytes(intact)
    assert tiered.read(6) == list(range(6, 23))
    assert not tiered.alarms


def test_alarm_about_a_damaged_object_ends_with_the_rebuild(tiered):
    tiered.create().fill(23).settle().objects[1].unlink()
    assert tiered.fetch(5).error_code == CorruptRecordError.code
    assert "DAMAGE" in tiered.settle().alarms
    assert main(["remote", "rebuild", tiered.store.address, "t", "--give-up"]) == 0
    assert not tiered.settle().alarms


def test_unmounted_store_counts_as_down_and_not_as_damaged(tiered, tmp_path):
    tiered.create().fill(23).settle()
    (tmp_path / "store").rename(tmp_path / "away")
    (tmp_path / "store").mkdir()
    assert tiered.fetch(0).error_code == KafkaStorageError.code
    assert (tiered.fill(10).settle().local_start, tiered.alarms) == (20, {})
    assert "store.json does not exist" in tiered.start().settle().look(lambda each: each.archive.failure.message)
    assert not list((tmp_path / "store").iterdir())


def test_hanging_store_does_not_delay_the_shutdown(tiered):
    store = tiered.create().fill(6).settle().store
    store.holds = lambda method, key: True
    tiered.fill(10).client.fetch("t", 0)
    wait_until(lambda: store.calls["held"] >= 2, timeout=30, what="an upload and a download")
    tiered.broker.stop()
    assert tiered.broker.app.failure is None
