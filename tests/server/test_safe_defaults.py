"""A running broker and a cluster with the safe defaults."""

import os

import pytest
from confluent_kafka import KafkaException
from confluent_kafka.admin import AdminClient, NewTopic

from kstore.clock import ManualClock
from kstore.coordinator.group import cleanup
from kstore.coordinator.group.decision_context import DecisionContext
from kstore.errors import NotEnoughReplicasError
from kstore.log.file_table import DEFAULTS_FILE
from kstore.testing import EphemeralCluster, node_config
from tests.cli.run import Kstore
from tests.fix_broker import LIKE_KAFKA, batch
from tests.fix_metrics import collect
from tests.judge.java import wait_until

NOW, HOUR_MS, YEAR_MS = 1_700_000_000_000, 3_600_000, 365 * 86_400_000
INVALID_TIMESTAMP = 32
NOTICE = "records no longer expire"


@pytest.fixture
def kstore(capfd):
    return Kstore(capfd)


@pytest.mark.parametrize(("defaults", "expected"), [("safe", (0, 0)), ("kafka", (2, 1))])
def test_records_and_offsets_outlast_a_year(start_broker, kstore, defaults, expected):
    overrides = {"kstore.defaults": defaults, "offsets.topic.num.partitions": "1"}
    broker = start_broker(clock=(clock := ManualClock(NOW)), overrides=overrides)
    client = broker.connect()
    client.create_topic("t")
    client.produce("t", batch(b"old", b"older", timestamp=NOW))
    assert kstore("consume", "t", "--group", "monthly", "-n", "1", "-b", f"127.0.0.1:{broker.port}").out == "old\n"

    def check_offsets(shard, monotonic_ms):
        cleanup.run_expiry_step(context := DecisionContext(shard.state, monotonic_ms))
        return shard._decision(context)

    def pass_a_year(app):
        clock.advance(YEAR_MS)
        (log := app.logs.logs["t", 0]).delete_old_segments(clock.now_ms())
        (runner := app.context.groups.runner_for("monthly")).decide(check_offsets)
        return log.log_start_offset, runner.shard.state.expired_offsets

    assert broker.call(pass_a_year) == expected


def test_timestamp_from_the_future_is_refused_once_the_topic_has_a_retention(start_broker):
    client = start_broker(clock=ManualClock(NOW)).connect()
    client.create_topic("kept")
    client.create_topic("limited", retention_ms="1000")
    cases = [("kept", YEAR_MS), ("limited", HOUR_MS), ("limited", HOUR_MS + 1)]
    codes = [client.produce(topic, batch(b"v", timestamp=NOW + ahead_ms)).error_code for topic, ahead_ms in cases]
    assert codes == [0, 0, INVALID_TIMESTAMP]


@pytest.mark.parametrize(("overrides", "count"), [({}, 1), ({"log.retention.hours": "168"}, 0)])
def test_only_the_first_start_on_older_data_says_that_nothing_expires(start_broker, tmp_path, caplog, overrides, count):
    (older := start_broker(overrides=LIKE_KAFKA)).connect().create_topic("orders")
    older.stop()
    assert not (tmp_path / "data" / DEFAULTS_FILE).exists()
    for _ in range(2):
        start_broker(overrides=overrides).stop()
    assert caplog.text.count(NOTICE) == count


def test_new_directory_gets_no_notice(start_broker, caplog):
    (new := start_broker()).connect().create_topic("orders")
    new.stop()
    start_broker()
    assert NOTICE not in caplog.text


@pytest.mark.parametrize(
    ("total", "free", "is_filling"),
    [(5_000_000, 1_000_000, True), (5_000_000, 2_000_000, False), (2**40, 2**35, False)],
)
def test_filling_disk_is_reported_with_its_unlimited_topics(start_broker, kstore, monkeypatch, total, free, is_filling):
    broker = start_broker()
    client = broker.connect()
    for name, size, configs in (("large", 2, {}), ("small", 1, {}), ("limited", 3, {"retention_bytes": "9000000"})):
        client.create_topic(name, **configs)
        client.produce(name, batch(bytes(100_000 * size)))
    monkeypatch.setattr(os, "statvfs", lambda _: os.statvfs_result((1, 1, total, free, free, 0, 0, 0, 0, 255)))
    broker.wait_for(lambda app: app.logs.dirs[0].space.last_size.total == total)

    ran = kstore("cluster", "status", "--wait", "30", "-b", f"127.0.0.1:{broker.port}")
    words = "80% used, 976.6 KiB free; the largest topics without a limit: large (195.4 KiB), small (97.7 KiB)\n"
    assert (ran.status, "Disk filling up" in ran.out, words in ran.out) == (0, is_filling, is_filling)
    metrics = broker.call(lambda app: collect(app.context, app.listeners))
    (sample,) = next(each.samples for each in metrics if each.name == "kstore_filling_log_directory")
    assert (sample.value, sample.labels["topics"]) == ((1, "large, small") if is_filling else (0, ""))


@pytest.fixture
def start_cluster(monkeypatch):
    """Unlike the fixtures' own, its brokers set no keys for the replication of ordinary topics."""
    clusters, cluster_config = [], node_config.cluster_config

    def without_replication(given, size):
        keys = ("default.replication.factor", "min.insync.replicas")
        return {key: value for key, value in cluster_config(given, size).items() if key not in keys}

    def start(size, **config):
        config = {"kstore.defaults": "safe"} | {key.replace("_", "."): value for key, value in config.items()}
        clusters.append(EphemeralCluster(size, config=config))
        return clusters[-1]

    monkeypatch.setattr("kstore.testing.node_config.cluster_config", without_replication)
    yield start
    for cluster in clusters:
        cluster.close()


def create(cluster, name, replicas=-1, **config):
    """Returns the number of replicas."""
    admin = AdminClient({"bootstrap.servers": cluster.bootstrap_servers, "log_level": 0})
    admin.create_topics([NewTopic(name, 1, replicas, config=config)])[name].result(30)
    wait_until(lambda: admin.list_topics(timeout=30).topics.get(name), timeout=30, what="the topic")
    return len(admin.list_topics(timeout=30).topics[name].partitions[0].replicas)


def test_cluster_keeps_two_copies_of_three_and_one_of_two(start_cluster, kstore):
    cluster = start_cluster(3, offsets_topic_replication_factor=1)
    assert (create(cluster, "three"), create(cluster, "two", 2)) == (3, 2)
    leader = cluster.leader("three")
    first, second = cluster.brokers.keys() - {leader}
    cluster.faults.stop_broker(first)
    cluster.fill("three", ["kept"])
    cluster.fill("two", ["kept"])
    with pytest.raises(KafkaException, match="replication factor"):
        create(cluster, "later")  # The stopped broker still counts.
    cluster.faults.stop_broker(second)
    with pytest.raises(NotEnoughReplicasError):
        cluster.fill("three", ["refused"])


def test_small_cluster_takes_the_replicas_of_the_offsets_topic(start_cluster, kstore):
    cluster = start_cluster(2, offsets_topic_replication_factor=1)
    assert create(cluster, "t") == 1
    ran = kstore("cluster", "config", "1", "--all", "--json", "-b", cluster.bootstrap_servers)
    assert [row["value"] for row in ran.rows if row["key"] == "default.replication.factor"] == ["1"]


def test_status_names_topics_on_one_copy_and_exits_with_0(start_cluster, kstore):
    cluster = start_cluster(3)
    for name, replicas, config in (("a", 1, {}), ("b", 2, {}), ("c", 3, {}), ("d", 3, {"min.insync.replicas": "1"})):
        create(cluster, name, replicas, **config)
    ran = kstore("cluster", "status", "--wait", "30", "--json", "-b", cluster.bootstrap_servers)
    found = {(row["kind"], row["topic"], row["detail"]) for row in ran.rows[0]["problems"]}
    assert found == {("one-copy", "a", "it has one replica"), ("one-copy", "d", "it has min.insync.replicas=1")}
    assert ran.status == kstore("cluster", "status", "-b", cluster.bootstrap_servers).status == 0
