"""A forwarder sends each record once, or stops with an error that says how to continue."""

import random
import re
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor, wait
from contextlib import closing, contextmanager
from types import SimpleNamespace

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewPartitions

import kstore
from kstore.cli.main import main
from kstore.embedded.reading.cursor_file import Place
from kstore.log.dirs.meta_properties import MetaProperties, write_meta_properties
from kstore.log.log_id import read_log_id
from kstore.log.storage.directory import SENDING_SUFFIX
from kstore.operations.forwarding import pace
from kstore.operations.forwarding.origin import Portion
from kstore.operations.forwarding.position import MAX_LANDMARKS, Landmark, Position, parse_position
from kstore.operations.forwarding.sender import keep_sender_id, read_sender_id
from tests.embedded.logs import fill, open_log, wait_for
from tests.judge.java import wait_until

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
            yield threads.submit(forward, source, broker, exit_at_end=False, stop=stop, **{"every_s": 0.1} | options)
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
        runs = [threads.submit(forward, tmp_path / name, kstore_broker) for name in ("gateway", "clone")]
    assert all("is a clone" in str(each.exception()) for each in runs if each.exception())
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
def test_topic_that_is_created_again_after_a_throttled_transaction_is_an_error(log, kstore_broker, monkeypatch):
    fill(log, 3)
    with monkeypatch.context() as patch:
        patch.setattr(pace.Pace, "is_throttled", property(lambda _: True, lambda *_: None), raising=False)
        forward(log, kstore_broker)
    delete_topic(kstore_broker, TOPIC)
    assert follow_advice(log, kstore_broker, "deleted and created again") == 0
    assert forward(log, kstore_broker) == 3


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
        ({"message_timestamp_before_max_ms": 3_600_000}, {"timestamp_ms": 5000}, "a clock may be wrong"),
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
def test_old_records_are_sent_and_reported(log, kstore_broker, caplog):
    kstore_broker.create_topic("readings", retention_ms=3_600_000)
    log.append("new", timestamp_ms=time.time_ns() // 10**6)
    log.append("old", timestamp_ms=5000)
    assert kstore.forward(log, "readings", kstore_broker.bootstrap_servers, exit_at_end=True) == 2
    assert "retention.ms=3600000 may soon delete the old records that are sent, offset=1" in caplog.text


def write(path, keys, prefix=""):
    """Appends to a compacted log, and returns the values that remain."""
    with open_log(path, cleanup_policy="compact") as log:
        for number, key in enumerate(keys):
            log.append(f"{prefix} {number}", key=f"{prefix}{key}")
        log.compact()
        return [value for value in values_of(log) if value.startswith(prefix.encode())]


@extended
@pytest.mark.parametrize("kind", ["log", "store"])
def test_clones_of_an_image_that_was_never_forwarded_need_no_help(tmp_path, kstore_broker, kind):
    write(image := tmp_path / "image", "")
    if kind == "store":
        kstore.LogStore.open(image).close()
    for name in "ab":
        shutil.copytree(image, path := tmp_path / name)
        with (kstore.LogStore.open if kind == "store" else kstore.Log.open)(path) as opened:
            (opened.log("log") if kind == "store" else opened).append(name)
        assert forward(path / "log-0", kstore_broker) == 1
    assert values(kstore_broker) == [b"a", b"b"]


@extended
@pytest.mark.parametrize("kind", ["store with a cursor", "log with a backup"])
def test_cursor_or_backup_gives_clones_no_common_id(tmp_path, kstore_broker, kind):
    with open_log(image := tmp_path / "image") as log:
        log.append("image")
        log.cursor("display").reset(1)
    if kind == "store with a cursor":
        kstore.LogStore.open(image).close()
    for name in "ab":
        shutil.copytree(image, path := tmp_path / name)
        if kind == "log with a backup":
            kstore.backup(path, tmp_path / f"backup of {name}")
        assert forward(path / "log-0", kstore_broker) == 1
    if kind == "log with a backup":
        assert read_sender_id(f"{tmp_path}/backup of b/log-0") == read_sender_id(f"{tmp_path}/b/log-0")


@pytest.mark.parametrize(("used", "own"), [("forward-a", "forward-b"), ("uplink", "uplink")])
def test_partition_that_an_earlier_release_has_forwarded_keeps_its_id(tmp_path, used, own):
    with kstore.LogStore.open(tmp_path) as store:
        store.create("t")
        store.log("t").cursor(used).reset()
    assert keep_sender_id(path := f"{tmp_path}/t-0", own) == read_log_id(path)


@extended
@pytest.mark.parametrize("name", [None, "gate"])
def test_clones_of_a_forwarded_image_send_each_record_once_after_the_advice(tmp_path, kstore_broker, name):
    expected = write(tmp_path / "image", "s", "image")
    forward(tmp_path / "image", kstore_broker, name=name)
    names = {"first": name, "shorter": name, "compacted": name}
    for device, keys in zip(names, ("xyz", "x", "xxxxx"), strict=True):
        shutil.copytree(tmp_path / "image", path := tmp_path / device)
        expected += write(path, keys, device)
        if device != "first":
            with pytest.raises(kstore.ForwardError, match=f"a clone.*{'another --name' * bool(name)}.*--reset-to 1 "):
                forward(path, kstore_broker, name=name)
            names[device] = name and device
            forward(path, kstore_broker, name=names[device], reset_to=1)
        forward(path, kstore_broker, name=names[device])
    for device in names:
        expected += write(tmp_path / device, "k", f"{device} again")
        assert forward(tmp_path / device, kstore_broker, name=names[device]) == 1
    assert values(kstore_broker) == expected


@extended
@pytest.mark.parametrize("step", ["forward", "backup"])
def test_clone_that_ends_with_the_same_record_skips_none(tmp_path, kstore_broker, step):
    write(image := tmp_path / "image", "")
    forward(image, kstore_broker) if step == "forward" else kstore.backup(image, tmp_path / "backup")
    for name in "ab":
        shutil.copytree(image, tmp_path / name)
        with open_log(tmp_path / name) as log:
            log.append(name)
            log.append("end", timestamp_ms=1000)
    forward(tmp_path / "a", kstore_broker)
    assert follow_advice(tmp_path / "b", kstore_broker, "a clone.*restored.*reset to 2 instead") == 0
    forward(tmp_path / "b", kstore_broker)
    assert values(kstore_broker) == [b"a", b"end", b"b", b"end"]


@extended
def test_new_id_for_one_destination_leaves_the_position_at_another(tmp_path, kstore_broker):
    def forward_to_second(path):
        return kstore.forward(path, "second", kstore_broker.bootstrap_servers, exit_at_end=True, timeout_s=60)

    write(original := tmp_path / "original", "s")
    assert (forward(original, kstore_broker), forward_to_second(original)) == (1, 1)
    shutil.copytree(original, restored := tmp_path / "restored")
    write(original, "x", "lost")
    forward(original, kstore_broker)
    write(restored, "y", "new")
    assert follow_advice(restored, kstore_broker, "does not continue") == 1
    assert (forward(restored, kstore_broker), forward_to_second(restored)) == (1, 1)


@extended
def test_crash_of_a_release_without_notes_needs_no_help(tmp_path, kstore_broker):
    write(path := tmp_path / "gateway", "a")
    forward(path, kstore_broker)
    stored = (cursor := path / "log-0" / f"forward-{TOPIC}.cursor").read_bytes()
    write(path, "b")
    forward(path, kstore_broker)
    cursor.write_bytes(stored)
    cursor.with_name(cursor.name + SENDING_SUFFIX).unlink()
    assert forward(path, kstore_broker) == 0


@extended
def test_crash_before_the_commit_of_the_cursor_needs_no_help_after_a_compaction(tmp_path, kstore_broker):
    write(path := tmp_path / "gateway", "a")
    forward(path, kstore_broker)
    stored = (cursor := path / "log-0" / f"forward-{TOPIC}.cursor").read_bytes()
    write(path, "b")
    forward(path, kstore_broker)
    cursor.write_bytes(stored)
    write(path, "b")
    assert forward(path, kstore_broker) == 1


@extended
def test_records_of_one_interval_share_a_transaction(log, kstore_broker):
    with following(log, kstore_broker, every_s=3600) as running:
        log.append("first")
        wait_for(lambda: log.cursor(f"forward-{TOPIC}").offset == 1)
        fill(log, 3)
        assert not wait([running], timeout=1).done
    assert (running.result(), forward(log, kstore_broker)) == (1, 3)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("sizes", "bytes_per_s"), [([1000] * 500, 10_000), ([500] * 80, 1000), ([300_000, 10], 10_000)]
)
def test_quota_keeps_no_transaction_open_for_long(log, kstore_broker, sizes, bytes_per_s):
    kstore_broker.create_topic(TOPIC, partitions=3)
    quota = ["--client-id", "kstore-forward", "--producer-byte-rate", str(bytes_per_s)]
    assert main(["quotas", "set", *quota, "-b", kstore_broker.bootstrap_servers]) == 0
    for number, size in enumerate(sizes):
        log.append(random.randbytes(size), key=str(number), timestamp_ms=time.time_ns() // 10**6)
    config = {"bootstrap.servers": kstore_broker.bootstrap_servers, "group.id": "watcher"}
    committed, everything = (Consumer(config | {"isolation.level": f"read_{each}committed"}) for each in ("", "un"))
    since_s, longest_s = {}, 0
    with following(log, kstore_broker), closing(committed), closing(everything):

        def is_sent():
            nonlocal longest_s
            for place in (TopicPartition(TOPIC, number) for number in range(3)):
                end_offset = everything.get_watermark_offsets(place, 60)[1]
                if (stable_offset := committed.get_watermark_offsets(place, 60)[1]) < end_offset:
                    began_s = since_s.setdefault((place.partition, stable_offset), time.monotonic())
                    longest_s = max(longest_s, time.monotonic() - began_s)
            return log.cursor(f"forward-{TOPIC}").offset == len(sizes)

        wait_until(is_sent, timeout=300, what="all records are sent", interval=0.05)
    assert (longest_s <= 15, sorted(values(kstore_broker))) == (True, sorted(values_of(log)))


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
    for _ in range(5):
        steps.on_commit(portion(steps.max_bytes), steps.max_bytes / 20_000)
    assert steps.max_bytes == pytest.approx(20_000 * pace.TARGET_S, abs=1)
    steps.on_failure(portion(steps.max_bytes), pace.TIMEOUT_S)
    assert (steps.max_bytes, steps.timeout_s) == (pace.FIRST_BYTES, pace.TIMEOUT_S)
    steps.on_failure(portion(1_000_000), pace.TIMEOUT_S)
    assert steps.timeout_s > pace.TIMEOUT_S
    steps.on_commit(portion(1000), 1)
    assert steps.timeout_s == pace.TIMEOUT_S


def test_quota_shrinks_transactions_to_its_rate_also_below_their_first_size():
    steps = pace.Pace()
    steps.on_throttle(Portion([], Place(0), 16_000, is_full=True), 32)
    assert (steps.max_bytes, steps.is_throttled) == (500 * pace.THROTTLED_TARGET_S, True)
    steps.on_commit(Portion([], Place(0), size := steps.max_bytes, is_full=True), 0.01)
    assert (steps.max_bytes, steps.is_throttled) == (pace.MAX_GROWTH * size, False)


@extended
def test_forwarder_continues_when_the_only_broker_that_it_was_given_dies(log, kstore_cluster):
    kstore_cluster.create_topic(TOPIC, partitions=3)
    first = SimpleNamespace(bootstrap_servers=kstore_cluster.bootstrap_servers.split(",")[0])
    with following(log, first):
        log.append("before")
        wait_for(lambda: log.cursor(f"forward-{TOPIC}").offset == 1)
        kstore_cluster.faults.stop_broker(1)
        for end_offset in (2, 3):
            log.append("after")
            wait_for(lambda end_offset=end_offset: log.cursor(f"forward-{TOPIC}").offset == end_offset)
    assert values(kstore_cluster) == values_of(log)
