"""`make roll-test FROM=CHECKOUT`: a cluster under load goes from an earlier release to this code.

The name of the file keeps pytest from collecting it with the other tests, because it needs a built checkout.
"""

import os
import re
import threading
import time
from collections import Counter, defaultdict
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from itertools import cycle
from pathlib import Path
from subprocess import STDOUT, Popen

import pyarrow
import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

import kstore
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.problems import read_problems
from kstore.cli.main import main
from kstore.protocol.problem_kinds import ProblemKind
from kstore.server.config.authorizer_config import ZOOKEEPER_AUTHORIZER
from kstore.server.remote.figures import KINDS
from tests.chaos import tiered
from tests.chaos.cluster import KSTORE, eventually
from tests.chaos.kraft_cluster import KraftCluster
from tests.chaos.share_story import WITH_ZOOKEEPER, ShareStory
from tests.chaos.story import Story, counted, full_load, transactional_load
from tests.chaos.zookeeper_cluster import ZooKeeperCluster
from tests.judge.home import KAFKA_4, REPOSITORY
from tests.judge.java import java_command
from tests.judge.secured_listeners import USER, Pki, jaas
from tests.promises.surface import run
from tests.sim.tiered.plan import NOT_YET, OFF, ON

pytestmark = pytest.mark.timeout(900)

# The controllers of Kafka refuse smaller segments.
TIERED = tiered.TOPIC_CONFIGS | {"segment.bytes": str(1 << 20)}
LATE_MS = 1_000_000_000_000
WORDS = 20
# The test cuts this archive on purpose, and its leader shows that for an hour.
EXPECTED_ALARMS = [(ProblemKind.CUT_ARCHIVE, "cut")]


def version_of(checkout):
    return run(checkout, "-c", "import kstore; print(kstore.__version__)").strip()


def install(cluster, broker, checkout):
    broker.server = cluster.new_server(broker, KSTORE)
    broker.server.environment = {"PYTHONPATH": str(checkout), "PYTHONSAFEPATH": "1"}


def assert_runs_code_of(broker, checkout):
    assert f"{checkout}/kstore/_native/" in Path(f"/proc/{broker.server.pid}/maps").read_text()


def secured_cluster(directory, overrides):
    """The brokers use TLS and logins between them, and have an authorizer. The clients stay on PLAINTEXT, because the
    checker reads their EndTxn requests from the network."""
    pki = Pki(directory / "certificates")
    security = {
        "listener.security.protocol.map": "CLIENTS:PLAINTEXT,BROKERS:SASL_SSL",
        "sasl.enabled.mechanisms": "PLAIN",
        "sasl.mechanism.inter.broker.protocol": "PLAIN",
        "listener.name.brokers.plain.sasl.jaas.config": jaas("PLAIN"),
        "connections.max.reauth.ms": "5000",
        "authorizer.class.name": ZOOKEEPER_AUTHORIZER,
        "super.users": f"User:{USER};User:ANONYMOUS",
    }
    return ZooKeeperCluster(directory, overrides=overrides | security | pki.stores(pki.broker))


@pytest.mark.parametrize(
    ("kind", "overrides"), [(ZooKeeperCluster, WITH_ZOOKEEPER), (secured_cluster, WITH_ZOOKEEPER), (KraftCluster, {})]
)
def test_upgrade_loses_no_record_transaction_or_job(tmp_path, kind, overrides):
    earlier = Path(os.environ["FROM"]).resolve()
    assert version_of(earlier) != kstore.__version__
    cluster = kind(tmp_path, overrides=overrides)
    for broker in cluster.brokers.values():
        install(cluster, broker, earlier)
    with (
        cluster,
        Story(cluster, "orders", load=full_load) as orders,
        Story(cluster, "transactions", load=transactional_load) as transactions,
        ShareStory(cluster, "jobs") as jobs,
    ):
        for broker in cluster.brokers.values():
            assert_runs_code_of(broker, earlier)
            cluster.stop(broker.id)
            install(cluster, broker, REPOSITORY)
            cluster.bring_up(broker.id)
            assert_runs_code_of(broker, REPOSITORY)
            cluster.wait_until_in_sync(120)
            for story, count in ((orders, 500), (transactions, 10), (jobs, 100)):
                story.wait_for_progress(count, timeout=90)
    print(f"\n{orders.report}\n{transactions.report}\n{counted(jobs.counts)}")


def test_kafka_streams_is_never_fenced_during_upgrade(tmp_path):
    earlier, output = Path(os.environ["FROM"]).resolve(), tmp_path / "streams.log"
    cluster = secured_cluster(tmp_path, {"default.replication.factor": "3"})
    for broker in cluster.brokers.values():
        install(cluster, broker, earlier)
    sent, counts, is_over = Counter(), defaultdict(list), threading.Event()

    def send_words():
        producer = Producer({"bootstrap.servers": cluster.bootstrap, "enable.idempotence": True, "log_level": 0})
        for word in cycle([f"word-{number}" for number in range(WORDS)]):
            if is_over.wait(0.02):
                break
            producer.produce("lines", word, word)
            sent[word] += 1
        assert not producer.flush(120)

    def read_counts():
        for message in consumer.consume(1000, 0.2):
            if message.error() is None:
                counts[message.key().decode()].append(int(message.value()))
        return sum(map(len, counts.values()))

    def wait_for_counts(total):
        eventually(read_counts, wanted=lambda count: count >= total, timeout=120, what=f"{total} counts")

    with cluster, ExitStack() as running:
        for topic in ("lines", "counts"):
            cluster.create_topic(topic)
        command = [*java_command(KAFKA_4, heap="256m"), "WordCount", cluster.bootstrap, tmp_path / "state"]
        streams = running.enter_context(Popen(command, stdout=running.enter_context(output.open("w")), stderr=STDOUT))
        running.callback(streams.kill)
        settings = {"bootstrap.servers": cluster.bootstrap, "group.id": "check", "enable.auto.commit": False}
        consumer = running.enter_context(closing(Consumer(settings | {"log_level": 0})))
        consumer.assign([TopicPartition("counts", number, 0) for number in range(3)])
        sending = running.enter_context(ThreadPoolExecutor()).submit(send_words)
        running.callback(is_over.set)
        wait_for_counts(100)
        for broker in cluster.brokers.values():
            assert_runs_code_of(broker, earlier)
            cluster.stop(broker.id)
            install(cluster, broker, REPOSITORY)
            cluster.bring_up(broker.id)
            assert_runs_code_of(broker, REPOSITORY)
            cluster.wait_until_in_sync(120)
            main(["topics", "elect", "preferred", "-b", cluster.bootstrap])
            wait_for_counts(sent.total() + 100)
        is_over.set()
        sending.result()
        wait_for_counts(sent.total())
    assert dict(counts) == {word: list(range(1, count + 1)) for word, count in sent.items()}
    assert re.findall(r"(?:ProducerFenced|InvalidProducerEpoch|TaskMigrated|TaskCorrupted).*", output.read_text()) == []
    print(f"\nKafka Streams counted {sent.total()} words")


def alter(cluster, topic, settings):
    """Brokers refuse to turn tiering on until the archives are closed."""
    words = ["topics", "alter", topic, "-b", cluster.bootstrap, *(f"-c{key}={text}" for key, text in settings.items())]
    eventually(lambda: main(words) == 0, wanted=bool, what=f"{topic} has {settings}")


def write_late_record(cluster):
    """Returns its offset. It is in the middle of a compressed batch, whose header shows only current timestamps."""
    producer = Producer(
        {
            "bootstrap.servers": cluster.bootstrap,
            "compression.type": "zstd",
            "linger.ms": 5000,
            "enable.idempotence": True,
        }
    )
    producer.list_topics("late", 60)
    now_ms, sent = time.time_ns() // 1_000_000, []
    for timestamp in (now_ms, LATE_MS, now_ms):
        producer.produce(
            "late", bytes(1000), partition=0, timestamp=timestamp, on_delivery=lambda _, record: sent.append(record)
        )
    assert not producer.flush(60)
    return sent[1].offset()


def late_offsets_in(store):
    with kstore.LogStore.open(store.as_uri(), readonly=True) as archive:
        return pyarrow.table(archive.scan("late", before=LATE_MS + 1))["offset"].to_pylist()


def unexpected_alarms(cluster):
    with Pool(cluster.bootstrap, 30) as pool:
        rows = [row for row in read_problems(Survey(pool)).rows if row["kind"] in KINDS.values()]
    return [row for row in rows if (row["kind"], row["topic"]) not in EXPECTED_ALARMS]


@pytest.mark.parametrize("kind", [ZooKeeperCluster, KraftCluster])
def test_tiered_topics_need_no_person_during_upgrade(tmp_path, kind):
    earlier, store = Path(os.environ["FROM"]).resolve(), tiered.store_in(tmp_path)
    cluster = kind(tmp_path, overrides=tiered.broker_settings(tmp_path))
    for broker in cluster.brokers.values():
        install(cluster, broker, earlier)
    unreleased, switches = TIERED | {"local.retention.bytes": "-2"}, cycle([ON, OFF])
    with cluster:
        tiered.initialize_store(cluster)
        cluster.create_topic("late", 1, configs=TIERED)
        late_offsets = [write_late_record(cluster)]
        with (
            Story(cluster, "orders", configs=TIERED) as orders,
            Story(cluster, "transactions", load=transactional_load, configs=TIERED) as transactions,
            Story(cluster, "switched", configs=unreleased | NOT_YET, begin=10) as switched,
            Story(cluster, "cut", configs=unreleased) as cut,
        ):
            # The leader cuts this archive when it finds that the object is missing.
            eventually(lambda: sorted(store.glob("*/cut.*/0/0*-" + "?" * 16)), wanted=bool, what="an upload")[
                0
            ].unlink()
            for broker in cluster.brokers.values():
                assert_runs_code_of(broker, earlier)
                cluster.stop(broker.id)
                alter(cluster, "switched", next(switches))
                install(cluster, broker, REPOSITORY)
                cluster.bring_up(broker.id)
                assert_runs_code_of(broker, REPOSITORY)
                cluster.wait_until_in_sync(120)
                for story, count in ((orders, 200), (transactions, 10), (switched, 50), (cut, 50)):
                    story.wait_for_progress(count, timeout=90)
                late_offsets.append(write_late_record(cluster))
                eventually(lambda: late_offsets_in(store), wanted=late_offsets.__eq__, what="the late records")
                eventually(lambda: unexpected_alarms(cluster), wanted=[].__eq__, what="no alarm lasts")
            alter(cluster, "cut", TIERED)
        for topic in ("orders", "transactions", "cut"):
            assert tiered.wait_until_archived(cluster, topic, expected=EXPECTED_ALARMS)
        assert main(["log", "verify", store.as_uri()]) == 0
    print(f"\n{orders.report}\n{transactions.report}\n{switched.report}\n{cut.report}")
