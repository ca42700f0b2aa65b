"""Java's client and librdkafka see the same tiered topic on kstore as on Kafka 4.4."""

from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest
from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from kstore.errors import RequestTimedOutError
from tests.fix_broker import Client
from tests.judge import tiered_kafka
from tests.judge.java import wait_until
from tests.judge.kafka import KafkaBroker
from tests.judge.kstore import KstoreServer
from tests.judge.tools import KafkaTools
from tests.server.access.requests import ask
from tests.server.shares.share_clients import configure

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(600)]

TOPIC = {"remote_storage_enable": "true", "segment_bytes": "1048576", "retention_ms": "-1"}
# Each transaction has 7 records and a marker, and a segment holds 10 records. The last segment begins at LOCAL_START.
TRANSACTIONS, RECORDS, RECORD_BYTES, LOCAL_START = 5, 7, 100_000, 34
FIRST_TIME_MS = 1_700_000_000_000
CHANGES = [
    {"cleanup_policy": "compact"},
    {"retention_bytes": 10**9, "local_retention_bytes": 10**10},
    {"retention_ms": 10**13, "local_retention_ms": -1},
    {"remote_storage_enable": "false"},
]


@pytest.fixture(scope="module")
def tools():
    with closing(KafkaTools(tiered_kafka.VERSION)) as started:
        yield started


def list_offset(client, timestamp):
    """Repeats a timeout, because Kafka reports one if its search ends while `DelayedRemoteListOffsets` looks at it."""
    topics = [{"name": "t", "partitions": [{"partition_index": 0, "timestamp": timestamp}]}]
    for _ in range(3):
        found = ask(client, "ListOffsets", 11, replica_id=-1, timeout_ms=30_000, topics=topics).topics[0].partitions[0]
        if found.error_code != RequestTimedOutError.code:
            break
    return found.error_code, found.offset, found.leader_epoch


def fill(broker, client):
    client.create_topic("t", local_retention_bytes="1", segment_ms=str(10**13), **TOPIC)
    wait_until(lambda: not list_offset(client, -1)[0] and not list_offset(client, -5)[0], timeout=60, what="a leader")
    empty = {f"empty {timestamp}": list_offset(client, timestamp)[:2] for timestamp in range(-6, 1)}
    producer = Producer({"bootstrap.servers": broker.bootstrap, "transactional.id": "x"})
    producer.init_transactions()
    for number in range(TRANSACTIONS):
        producer.begin_transaction()
        for index in range(number * RECORDS, (number + 1) * RECORDS):
            producer.produce("t", (b"%d " % index).ljust(RECORD_BYTES), timestamp=FIRST_TIME_MS + index)
            producer.flush()
        (producer.commit_transaction if number % 2 else producer.abort_transaction)()
    wait_until(lambda: list_offset(client, -4)[1] == LOCAL_START, timeout=120, what="the release")
    return empty


def read_by_librdkafka(broker, isolation):
    settings = {"bootstrap.servers": broker.bootstrap, "group.id": "g", "enable.partition.eof": True}
    with closing(Consumer(settings | {"isolation.level": isolation, "enable.auto.commit": False})) as consumer:
        consumer.assign([TopicPartition("t", 0, -2)])
        numbers = []
        while not (error := (message := consumer.poll(60)).error()):
            numbers.append(int(message.value()))
        assert error.code() == KafkaError._PARTITION_EOF
        return numbers


def read_by_java(broker, tools, isolation, count, offset="earliest"):
    options = ["--partition", 0, "--offset", offset, "--isolation-level", isolation, "--max-messages", count]
    return list(map(int, tools.console_consumer(broker.bootstrap, "t", *options).split()))


def observe(broker, tools):
    def look(stage):
        for timestamp in (*range(-6, 1), FIRST_TIME_MS + 3, 2**60):
            seen[f"{stage}: offset {timestamp}"] = list_offset(client, timestamp)
        for name in ("earliest", "earliest-local", "latest-tiered"):
            seen[f"{stage}: {name}"] = tools.get_offsets(broker.bootstrap, "--topic", "t", "--time", name)
        for offset in (0, 11, 12, LOCAL_START, 99):
            result = client.fetch("t", offset, max_wait_ms=20_000, min_bytes=1)
            seen[f"{stage}: fetch {offset}"] = result.error_code, result.log_start_offset, result.high_watermark
        for isolation in ("read_committed", "read_uncommitted"):
            numbers = seen[f"{stage}: {isolation}"] = read_by_librdkafka(broker, isolation)
            assert not numbers or read_by_java(broker, tools, isolation, len(numbers)) == numbers

    with broker, Client(broker.port) as client:
        seen = fill(broker, client)
        look("released")
        seen["refusals"] = [configure(client, "t", change, resource_type=2) for change in CHANGES]
        admin = AdminClient({"bootstrap.servers": broker.bootstrap})
        (deleted,) = admin.delete_records([TopicPartition("t", 0, 12)]).values()
        seen["low watermark"] = deleted.result(30).low_watermark
        look("deleted")
        off = {"remote_storage_enable": "false", "remote_log_delete_on_disable": "true"}
        assert configure(client, "t", off, resource_type=2) == "NONE"
        wait_until(lambda: list_offset(client, -2)[1] == LOCAL_START, timeout=60, what="the end of tiering")
        look("turned off")
        return seen


def new_kstore(directory):
    return KstoreServer(directory / "kstore", overrides=tiered_kafka.kstore_settings(directory / "store"))


def test_clients_see_the_same_as_on_kafka(tmp_path, tools):
    settings = tiered_kafka.kafka_settings(tmp_path / "kafka-store")
    expected = observe(KafkaBroker(tiered_kafka.VERSION, tmp_path / "kafka", overrides=settings), tools)
    assert expected["released: read_committed"] == [*range(7, 14), *range(21, 28)]
    assert observe(new_kstore(tmp_path), tools) == expected


@pytest.mark.parametrize("java_offset", ["earliest", 0])
def test_clients_wait_through_an_outage_and_a_restart(tmp_path, tools, java_offset):
    with new_kstore(tmp_path) as broker, ThreadPoolExecutor() as pool:
        with Client(broker.port) as client:
            fill(broker, client)
        broker.stop()
        (tmp_path / "store").rename(tmp_path / "away")
        broker.start()
        count = TRANSACTIONS * RECORDS
        java = pool.submit(read_by_java, broker, tools, "read_uncommitted", count, java_offset)
        librdkafka = pool.submit(read_by_librdkafka, broker, "read_uncommitted")
        with Client(broker.port) as client:
            wait_until(lambda: client.fetch("t", LOCAL_START).records, timeout=60, what="the leader to stop waiting")
            assert client.fetch("t", 0, max_wait_ms=2000, min_bytes=1).error_code
        (tmp_path / "away").rename(tmp_path / "store")
        assert java.result() == librdkafka.result() == list(range(count))
