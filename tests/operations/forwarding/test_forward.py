"""A forwarder sends each record once, or stops with an error that says how to continue."""

import random
import re
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest
from confluent_kafka import Producer
from confluent_kafka.admin import AdminClient, NewPartitions

import kstore
from kstore.embedded.reading.cursor_file import Place
from kstore.log.dirs.meta_properties import MetaProperties, write_meta_properties
from kstore.log.log_id import read_log_id
from kstore.operations.forwarding import pace
from kstore.operations.forwarding.origin import Portion
from kstore.operations.forwarding.position import MAX_LANDMARKS, Landmark, Position, parse_position
from tests.embedded.logs import fill, open_log, wait_for

extended = pytest.mark.extended
TOPIC = "central"
pytestmark = pytest.mark.kstore(config={"log.retention.ms": "-1"})


@pytest.fixture
def log(tmp_path):
    with open_log(tmp_path / "gateway") as log:
        yield log


def forward(source, broker, **options):
    return kstore.forward(source, TOPIC, broker.bootstrap_servers, **{"exit_at_end": True, "timeout_s": 60} | options)


def values(broker):
    return [each.value for each in broker.read(TOPIC)]


def values_of(log):
    return [each.value for each in log]


def follow_advice(source, broker, words, **options):
    """Expects an error, and follows its first advice."""
    with pytest.raises(kstore.ForwardError, match=words) as failure:
        forward(source, broker, **options)
    offset = int(re.search(r"--reset-to (\d+)", str(failure.value))[1])
    assert forward(source, broker, reset_to=offset, **options) == 0
    return offset


def delete_topic(broker, topic):
    admin = AdminClient({"bootstrap.servers": broker.bootstrap_servers})
    admin.delete_topics([topic])[topic].result(60)


@contextmanager
def following(source, broker, **options):
    stop = threading.Event()
    with ThreadPoolExecutor() as threads:
        try:
            yield threads.submit(forward, source, broker, exit_at_end=False, stop=stop, **options)
        finally:
            stop.set()


@pytest.mark.full
def test_records_arrive_once_with_their_keys_headers_and_timestamps(log, kstore_broker):
    kstore_broker.create_topic(TOPIC, partitions=3)
    for number in range(40):
        key, headers = None if number % 4 == 0 else f"k{number % 7}", [("a", b"1"), ("a", None)][: number % 3]
        log.append(None if number == 5 else b"%d" % number, key=key, headers=headers, timestamp_ms=1000 + number)

    assert (forward(log, kstore_broker), forward(log, kstore_broker)) == (40, 0)

    def by_key(records):
        found = [(each.key or b"", each.value, list(each.headers), each.timestamp_ms) for each in records]
        return sorted(found, key=lambda each: each[0])

    assert by_key(kstore_broker.read(TOPIC)) == by_key(log)
    assert log.cursor(f"forward-{TOPIC}").offset == 40


@extended
@pytest.mark.parametrize("api", ["Produce", "EndTxn", "AddPartitionsToTxn", "InitProducerId", "Fetch"])
def test_lost_response_repeats_no_record(log, kstore_broker, api):
    fill(log, 5)
    forward(log, kstore_broker)
    fill(log, 5, "later")
    fault = kstore_broker.faults.disconnect(after_work=True, api=api, times=2)
    forward(log, kstore_broker)
    assert (values(kstore_broker), fault.count > 0) == (values_of(log), True)


@extended
def test_lost_cursor_repeats_no_record_and_gateways_share_a_topic(log, tmp_path, kstore_broker):
    with open_log(tmp_path / "other") as other:
        fill(log, 3)
        fill(other, 3, "other")
        forward(log, kstore_broker)
        forward(other, kstore_broker)
        (tmp_path / "gateway" / "log-0" / f"forward-{TOPIC}.cursor").unlink()
        assert forward(log, kstore_broker) == 0
        assert values(kstore_broker) == values_of(log) + values_of(other)


@extended
def test_follower_sends_new_records_keeps_a_second_one_out_and_frees_the_disk(log, kstore_broker):
    kstore_broker.create_topic(TOPIC)
    with following(log, kstore_broker) as running:
        for count in (2, 4):
            fill(log, 2)
            wait_for(lambda count=count: len(values(kstore_broker)) == count)
        with pytest.raises(kstore.ForwardError, match="another forwarder"):
            forward(log, kstore_broker)
        wait_for(lambda: log.cursor(f"forward-{TOPIC}").offset == 4)
    assert running.result() == 4
    fill(log, 1, "unsent")
    log.delete_finished(f"forward-{TOPIC}")
    assert values_of(log) == [b"unsent 4"]


@extended
def test_copy_of_a_log_on_another_machine_repeats_no_record(log, tmp_path, kstore_broker):
    fill(log, 3000)
    kstore.backup(tmp_path / "gateway", tmp_path / "clone")
    with ThreadPoolExecutor() as threads:
        for running in [threads.submit(forward, tmp_path / name, kstore_broker) for name in ("gateway", "clone")]:
            running.result()
    assert values(kstore_broker) == values_of(log)


@extended
def test_partition_of_a_running_broker_gives_only_committed_records(tmp_path, kstore_broker):
    with kstore.Broker(tmp_path / "edge") as edge:
        edge.create("orders")
        producer = Producer({"bootstrap.servers": edge.bootstrap_servers, "transactional.id": "t"})
        producer.init_transactions(60)
        for value in ("first", "aborted", "second", "aborted"):
            producer.begin_transaction()
            producer.produce("orders", value)
            producer.flush(60)
            (producer.abort_transaction if value == "aborted" else producer.commit_transaction)(60)
        wait_for(lambda: edge.log("orders").end_offset == 8)
        assert forward(tmp_path / "edge" / "orders-0", kstore_broker) == 2
        producer.begin_transaction()
        producer.produce("orders", "open")
        producer.flush(60)
        with pytest.raises(kstore.ForwardError, match="open transaction at offset 8"):
            forward(tmp_path / "edge" / "orders-0", kstore_broker, timeout_s=3)
    assert values(kstore_broker) == [b"first", b"second"]


@extended
@pytest.mark.parametrize("grows_again", [False, True])
def test_restored_source_is_an_error(tmp_path, kstore_broker, grows_again):
    with open_log(path := tmp_path / "gateway") as log:
        fill(log, 2)
        kstore.backup(path, tmp_path / "backup")
        fill(log, 2, "lost")
        forward(log, kstore_broker)
    shutil.rmtree(path)
    shutil.copytree(tmp_path / "backup", path)
    with open_log(path) as log:
        fill(log, 3 * grows_again, "new")
        assert follow_advice(log, kstore_broker, "does not continue") == 0
        assert forward(log, kstore_broker) == log.end_offset


@extended
@pytest.mark.parametrize("copy", [kstore.backup, shutil.copytree])
def test_restored_source_is_an_error_also_after_its_compaction(tmp_path, kstore_broker, copy):
    def append(path, keys):
        with open_log(path, cleanup_policy="compact") as log:
            for key in keys:
                log.append("value", key=key)
            log.compact()

    append(original := tmp_path / "original", "ab")
    forward(original, kstore_broker)
    copy(original, restored := tmp_path / "restored")
    append(original, "cde")
    forward(original, kstore_broker)
    append(restored, "xyzzp")
    assert follow_advice(restored, kstore_broker, "does not continue") == 2
    assert forward(restored, kstore_broker) == 4


@extended
def test_topic_that_is_created_again_under_a_running_forwarder_is_an_error(log, kstore_broker):
    with following(log, kstore_broker):
        log.append("lost")
        wait_for(lambda: log.cursor(f"forward-{TOPIC}").offset == 1)
        delete_topic(kstore_broker, TOPIC)
        kstore_broker.fill(TOPIC, ["other"] * 9)
        log.append("later")
        wait_for(lambda: b"later" in values(kstore_broker))
    assert follow_advice(log, kstore_broker, "has lost records") == 0


@extended
def test_records_without_a_key_stay_in_their_partition(log, kstore_broker):
    kstore_broker.create_topic(TOPIC)
    admin = AdminClient({"bootstrap.servers": kstore_broker.bootstrap_servers})
    for count in (3, 7, 8):
        log.append("x")
        forward(log, kstore_broker, name="g")
        admin.create_partitions([NewPartitions(TOPIC, count)])[TOPIC].result(60)
    assert {each.partition for each in kstore_broker.read(TOPIC)} == {0}


@extended
def test_truncated_source_is_an_error(log, kstore_broker):
    fill(log, 4)
    forward(log, kstore_broker)
    log.truncate_to(2)
    fill(log, 5, "new")
    assert follow_advice(log, kstore_broker, "does not continue") == 2
    assert forward(log, kstore_broker) == 5


@extended
def test_other_log_under_the_same_name_is_an_error(log, tmp_path, kstore_broker):
    fill(log, 2)
    forward(log, kstore_broker, name="gate-7")
    with open_log(tmp_path / "new") as new:
        fill(new, 3, "new")
        follow_advice(new, kstore_broker, "another log", name="gate-7")
        assert forward(new, kstore_broker, name="gate-7") == 3


@extended
@pytest.mark.parametrize("has_sent", [False, True])
def test_deletion_of_unsent_records_is_an_error(log, kstore_broker, has_sent):
    fill(log, 2 * has_sent)
    forward(log, kstore_broker)
    fill(log, 6)
    log.delete_before(5)
    assert follow_advice(log, kstore_broker, "were deleted") == 5
    assert forward(log, kstore_broker) == log.end_offset - 5


@extended
@pytest.mark.parametrize("loss", ["topic", "topic and other records", "topic and a marker", "position"])
def test_loss_at_the_destination_is_an_error(log, tmp_path, kstore_broker, loss):
    fill(log, 3)
    forward(log, kstore_broker, name="g")
    delete_topic(kstore_broker, f"kstore-forward.g.{TOPIC}" if loss == "position" else TOPIC)
    if loss == "topic and other records":
        kstore_broker.fill(TOPIC, ["other"] * 9)
    if loss == "topic and a marker":
        with open_log(tmp_path / "other") as other:
            for _ in range(2):
                fill(other, 2)
                forward(other, kstore_broker)
    assert follow_advice(log, kstore_broker, "has lost records", name="g") == 0
    assert forward(log, kstore_broker, name="g") == 3


@extended
@pytest.mark.parametrize(
    ("settings", "record", "words"),
    [
        ({"max_message_bytes": 2000}, {"value": random.Random(0).randbytes(3000)}, "too large"),
        ({"cleanup_policy": "compact"}, {"key": None}, "validate"),
        ({"retention_ms": 3_600_000}, {"timestamp_ms": 5000}, "deleted at once"),
        ({}, {"headers": [("a\0b", b"")]}, "NUL"),
    ],
)
def test_refused_record_stops_the_forwarder_right_before_it(log, kstore_broker, settings, record, words):
    kstore_broker.create_topic(TOPIC, **settings)
    for offset in range(6):
        fields = {"value": b"%d" % offset, "key": "k", "timestamp_ms": time.time_ns() // 10**6} | (
            record if offset == 3 else {}
        )
        log.append(fields.pop("value"), **fields)
    assert follow_advice(log, kstore_broker, f"record at offset 3 .*{words}") == 4
    assert values(kstore_broker) == [b"0", b"1", b"2"]
    assert forward(log, kstore_broker) == 2


@extended
def test_one_reset_skips_all_expired_records(log, kstore_broker):
    kstore_broker.create_topic(TOPIC, retention_ms=3_600_000)
    for _ in range(5):
        log.append("old", timestamp_ms=5000)
    log.append("new", timestamp_ms=time.time_ns() // 10**6)
    assert follow_advice(log, kstore_broker, "deleted at once") == 5


@extended
def test_partition_is_not_forwarded_into_its_own_topic_but_its_backup_is(tmp_path):
    with kstore.Broker(tmp_path / "edge") as edge:
        edge.create(TOPIC)
        edge.log(TOPIC).append("x")
        with pytest.raises(kstore.ForwardError, match="is a part of the topic"):
            forward(tmp_path / "edge" / f"{TOPIC}-0", edge)
        kstore.backup(tmp_path / "edge", tmp_path / "backup")
        assert forward(tmp_path / "backup" / f"{TOPIC}-0", edge) == 1


@extended
def test_missing_topic_and_position_topic_with_retention_are_errors(log, new_kstore_broker):
    broker = new_kstore_broker(config={"auto.create.topics.enable": "false"})
    with pytest.raises(kstore.ForwardError, match="no such topic"):
        forward(log, broker)
    broker.create_topic(TOPIC)
    broker.create_topic(f"kstore-forward.g.{TOPIC}")
    with pytest.raises(kstore.ForwardError, match="set it to compact"):
        forward(log, broker, name="g")


@pytest.mark.parametrize(
    "options",
    [{"name": "a.b"}, {"name": ""}, {"cursor": "a/b"}, {"config": {"transactional.id": "t"}}, {"config": {"no": 1}}],
)
def test_invalid_argument_is_refused(log, options):
    with pytest.raises(kstore.ConfigError):
        kstore.forward(log, TOPIC, "127.0.0.1:1", **options)


def test_broker_of_a_cluster_is_refused(log, tmp_path):
    write_meta_properties(str(tmp_path / "gateway"), MetaProperties("cluster", 1, version=0))
    with pytest.raises(kstore.ForwardError, match="broker of a cluster"):
        kstore.forward(log, TOPIC, "127.0.0.1:1")


def test_each_log_and_partition_has_its_own_id_which_a_backup_keeps(log, tmp_path):
    with kstore.LogStore.open(tmp_path / "store") as store:
        store.create("t", partitions=2)
        paths = [log.path, store.log("t", 0).path, store.log("t", 1).path]
    kstore.backup(tmp_path / "gateway", tmp_path / "copy")
    assert len({*map(read_log_id, paths)} - {None}) == 3
    assert read_log_id(str(tmp_path / "copy" / "log-0")) == read_log_id(log.path)


def test_position_keeps_the_newest_landmarks():
    position = Position("id", Place(0))
    for number in (*range(MAX_LANDMARKS + 1), 1):
        position = position.moved(Place(number, 1, 2), [Landmark(number, 7, 8)])
    assert [each.partition for each in position.landmarks] == [*range(2, MAX_LANDMARKS + 1), 1]
    assert parse_position(position.encode()) == position


@pytest.mark.parametrize("content", [b"", b"[]", b'{"version": 1}', b'{"version": 2}'])
def test_other_record_is_not_taken_for_a_position(content):
    with pytest.raises(ValueError, match=r"it is|it has version 2"):
        parse_position(content)


def test_transactions_grow_to_the_link_and_only_a_large_record_gets_a_longer_timeout():
    def portion(size):
        return Portion([], Place(0), size, is_full=True)

    steps = pace.Pace()
    for _ in range(4):
        steps.on_commit(portion(steps.max_bytes), steps.max_bytes / 20_000)
    assert steps.max_bytes == pytest.approx(20_000 * pace.TARGET_S, abs=1)
    steps.on_failure(portion(steps.max_bytes), pace.TIMEOUT_S)
    assert (steps.max_bytes, steps.timeout_s) == (pace.FIRST_BYTES, pace.TIMEOUT_S)
    steps.on_failure(portion(1_000_000), pace.TIMEOUT_S)
    assert steps.timeout_s > pace.TIMEOUT_S
    steps.on_commit(portion(1000), 1)
    assert steps.timeout_s == pace.TIMEOUT_S
