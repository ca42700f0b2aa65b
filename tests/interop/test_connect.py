"""Kafka Connect, Debezium and MirrorMaker 2 lose and double nothing when they and a broker are killed."""

import re
import signal
import threading
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import Consumer, TopicPartition
from confluent_kafka.admin import ConfigResource

from tests.fix_kafka import StartKafka
from tests.judge import postgres
from tests.judge.connect import MIRROR_MAKER, QUICK, WORKER, Connect, debezium_plugin_path
from tests.judge.home import KAFKA_4, REPOSITORY
from tests.judge.java import free_port, wait_until
from tests.judge.kraft import Quorum
from tests.judge.kstore import KstoreServer
from tests.judge.records import values_in, write
from tests.kraft.kraft_brokers import admin_of, kstore_member, running
from tests.zk.zk_brokers import Member, bootstrap, create_topic, partition_of

pytestmark = [pytest.mark.kafka, pytest.mark.slow, pytest.mark.timeout(900)]

TOPIC = "orders"
REPLICATED = {
    "min.insync.replicas": "2",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}
EXACTLY_ONCE = {"exactly.once.support": "required", "transaction.boundary": "interval"}
STRINGS = "org.apache.kafka.connect.storage.StringConverter"


@pytest.fixture(params=["alone", "kraft"])
def brokers(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[list[Member]]:
    """One kstore broker on its own, or three under a controller of Kafka."""
    if request.param == "alone":
        with running(KstoreServer(tmp_path / "data")) as members:
            yield members
        return
    with (
        Quorum(KAFKA_4, tmp_path / "controllers", overrides={"min.insync.replicas": "2"}) as quorum,
        running(*(kstore_member(tmp_path, number, quorum, REPLICATED) for number in (1, 2, 3))) as members,
    ):
        yield members


def wait(condition: Callable[[], bool], what: str) -> None:
    wait_until(condition, timeout=240, what=what, interval=0.3)


@contextmanager
def load(send: Callable[[list[bytes]], None]) -> Iterator[list[bytes]]:
    """Sends numbers until the end of the block, and yields the list of them."""
    sent: list[bytes] = []
    is_done = threading.Event()

    def run() -> None:
        while not is_done.wait(0.1):
            values = [b"%d" % (len(sent) + number) for number in range(20)]
            send(values)
            sent.extend(values)

    with ThreadPoolExecutor() as threads:
        sending = threads.submit(run)
        try:
            yield sent
        finally:
            is_done.set()
        sending.result()


def kill_both_during_the_copy(process: Connect, brokers: list[Member]) -> None:
    def count(isolation: str = "read_committed") -> int:
        return len(values_in(bootstrap(brokers), TOPIC, isolation=isolation))

    def wait_for_progress() -> None:
        before = count()
        wait(lambda: count() > before, "more records are committed")

    def is_paused_in_a_transaction() -> bool:
        process.signal(signal.SIGSTOP)
        if count("read_uncommitted") > count():
            return True
        process.signal(signal.SIGCONT)
        return False

    wait_for_progress()
    wait(is_paused_in_a_transaction, "a transaction is open")
    process.kill()
    process.start()
    wait_for_progress()
    leader = brokers[partition_of(brokers, TOPIC).leader - 1]
    leader.kill()
    leader.start()
    wait_for_progress()


def assert_copied_once(brokers: list[Member], sent: list[bytes]) -> None:
    wait(lambda: sent[-1] in values_in(bootstrap(brokers), TOPIC), "the last record is committed")
    assert values_in(bootstrap(brokers), TOPIC) == sent
    assert not [each.log_tail() for each in brokers if "Traceback" in each.log_text()]


def exactly_once_worker(brokers: list[Member]) -> dict[str, str]:
    properties = {
        "bootstrap.servers": bootstrap(brokers),
        "group.id": "connect",
        "listeners": f"http://127.0.0.1:{free_port()}",
        "exactly.once.source.support": "enabled",
        "consumer.isolation.level": "read_committed",
        "key.converter": STRINGS,
        "value.converter": STRINGS,
        "offset.flush.interval.ms": "2000",
    }
    for kind in ("config", "offset", "status"):
        properties |= {f"{kind}.storage.topic": kind, f"{kind}.storage.replication.factor": str(len(brokers))}
    return QUICK | properties


def test_connect_copies_a_file_exactly_once(brokers: list[Member], tmp_path: Path) -> None:
    source, sink = tmp_path / "source.txt", tmp_path / "sink.txt"
    reader = {"connector.class": "FileStreamSource", "file": str(source), "topic": TOPIC} | EXACTLY_ONCE
    writer = {"connector.class": "FileStreamSink", "file": str(sink), "topics": TOPIC}
    create_topic(brokers, TOPIC, [list(range(1, len(brokers) + 1))])

    with source.open("wb", buffering=0) as file, Connect(WORKER, tmp_path, exactly_once_worker(brokers)) as worker:
        wait(lambda: worker.put_connector("reader", reader), "the worker takes the source")
        with load(lambda values: file.writelines(value + b"\n" for value in values)) as sent:
            kill_both_during_the_copy(worker, brokers)
        assert_copied_once(brokers, sent)
        wait(lambda: worker.put_connector("writer", writer), "the worker takes the sink")
        wait(lambda: sink.exists() and sink.stat().st_size >= source.stat().st_size, "the sink has all lines")
    assert sink.read_bytes() == source.read_bytes()


def debezium_source(database: postgres.Postgres) -> dict[str, str]:
    """Writes the id of each new row to the topic with the name of its table."""
    transforms = "org.apache.kafka.connect.transforms"
    return EXACTLY_ONCE | {
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "database.hostname": "127.0.0.1",
        "database.port": str(database.port),
        "database.user": postgres.NAME,
        "database.dbname": postgres.NAME,
        "plugin.name": "pgoutput",
        "topic.prefix": "shop",
        "transforms": "id,table",
        "transforms.id.type": f"{transforms}.ExtractField$Value",
        "transforms.id.field": "after.id",
        "transforms.id.field.syntax.version": "V2",
        "transforms.table.type": f"{transforms}.RegexRouter",
        "transforms.table.regex": "shop.public.(.*)",
        "transforms.table.replacement": "$1",
    }


@pytest.mark.postgres
def test_debezium_copies_a_table_exactly_once(brokers: list[Member], tmp_path: Path) -> None:
    database = postgres.Postgres(tmp_path / "postgres.log")
    worker = Connect(WORKER, tmp_path, exactly_once_worker(brokers) | {"plugin.path": str(debezium_plugin_path())})
    snapshot = [b"old-%d" % number for number in range(100)]
    create_topic(brokers, TOPIC, [list(range(1, len(brokers) + 1))])

    def insert(ids: list[bytes]) -> None:
        database.execute(f"INSERT INTO {TOPIC} VALUES " + ",".join(f"('{each.decode()}')" for each in ids))

    with database, worker:
        database.execute(f"CREATE TABLE {TOPIC} (id text PRIMARY KEY)")
        insert(snapshot)
        wait(lambda: worker.put_connector("shop", debezium_source(database)), "the worker takes the source")
        assert_copied_once(brokers, snapshot)
        with load(insert) as sent:
            kill_both_during_the_copy(worker, brokers)
        assert_copied_once(brokers, snapshot + sent)


def properties_of_the_manual(kafka: Member, brokers: list[Member]) -> dict[str, str]:
    manual = (REPOSITORY / "docs/migrate.md").read_text()
    (text,) = re.findall(r"```properties\n(clusters=.*?)```", manual, re.DOTALL)
    found = dict(re.findall(r"^(\S+)=(.*)", text.replace("factor=3", f"factor={len(brokers)}"), re.MULTILINE))
    return found | {
        "kafka.bootstrap.servers": kafka.bootstrap,
        "kstore.bootstrap.servers": bootstrap(brokers),
        "listeners": f"http://127.0.0.1:{free_port()}",
    }


def billing(servers: str) -> closing[Consumer]:
    return closing(Consumer({"bootstrap.servers": servers, "group.id": "billing", "enable.auto.commit": False}))


def test_mirror_maker_moves_a_topic_and_its_group_in(
    brokers: list[Member], start_kafka: StartKafka, tmp_path: Path
) -> None:
    kafka = start_kafka(KAFKA_4)
    create_topic([kafka], TOPIC, [[1], [1]], retention_ms="123456789")
    write(kafka.bootstrap, TOPIC, [b"other"], partition=1)
    quick = {f"kstore.{key}": value for key, value in QUICK.items()}
    # By default a transaction is open for a few milliseconds, so the kill would meet one only by chance.
    quick |= {
        "kafka->kstore.transaction.boundary": "interval",
        "kafka->kstore.transaction.boundary.interval.ms": "1000",
    }
    mirror = Connect(MIRROR_MAKER, tmp_path, quick | properties_of_the_manual(kafka, brokers))
    admin, partition = admin_of(*brokers), TopicPartition(TOPIC, 0)

    with billing(kafka.bootstrap) as before:
        before.commit(offsets=[TopicPartition(TOPIC, 0, 0)], asynchronous=False)
        with mirror:
            wait(lambda: TOPIC in admin.list_topics(timeout=60).topics, "MirrorMaker creates the topic")
            with load(lambda values: write(kafka.bootstrap, TOPIC, values)) as sent:
                kill_both_during_the_copy(mirror, brokers)
            assert_copied_once(brokers, sent)
            before.commit(offsets=[TopicPartition(TOPIC, 0, len(sent))], asynchronous=False)
            with billing(bootstrap(brokers)) as after:
                marker = after.get_watermark_offsets(partition, timeout=60)[1] - 1
                wait(lambda: after.committed([partition], 60)[0].offset == marker, "the group is at the end")

    write(bootstrap(brokers), TOPIC, [b"after the move"])
    with billing(bootstrap(brokers)) as after:
        after.assign([partition])
        assert after.poll(60).value() == b"after the move"
    assert values_in(bootstrap(brokers), TOPIC, 1) == [b"other"]
    (configs,) = admin.describe_configs([ConfigResource("topic", TOPIC)]).values()
    assert configs.result(60)["retention.ms"].value == "123456789"
