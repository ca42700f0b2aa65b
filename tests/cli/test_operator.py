"""The guards of `kstore topics`, offline partitions in `produce` and `consume`, and `cluster config` and `disks`."""

import threading

import pytest

from kstore.cli.clients import offline
from kstore.testing import TopicRecord
from tests.chaos.cluster import eventually
from tests.cli.run import commit

pytestmark = pytest.mark.extended


@pytest.fixture
def ask(kstore, kstore_cluster):
    return lambda *arguments: kstore(*arguments, "-b", kstore_cluster.bootstrap_servers)


def test_internal_topic_is_deleted_only_with_its_flag(ask, kstore_cluster):
    kstore_cluster.create_topic("orders")
    commit(kstore_cluster.bootstrap_servers, "billing", "orders", {0: 0})
    refused = ask("topics", "delete", "orders", "__consumer_offsets")
    assert (refused.status, "offsets of all consumer groups. Add --internal" in refused.err) == (1, True)
    assert {row["topic"] for row in ask("topics", "list", "--internal", "--json").rows} >= {"orders"}
    assert ask("topics", "delete", "__consumer_offsets", "--internal").status == 0


def test_min_isr_above_the_number_of_replicas_gives_a_warning(ask):
    def warned(*arguments):
        ran = ask(*arguments)
        assert ran.status == 0, ran.err
        return [line.partition(",")[0].removeprefix("kstore: ") for line in ran.err.splitlines() if "is above" in line]

    key = "min.insync.replicas"
    assert warned("topics", "create", "a", "-r", 3, "-c", f"{key}=5") == [f"a: {key}=5 is above its 3 replicas"]
    assert ask("topics", "create", "c", "-c", f"{key}=abc").status == 1
    assert warned("topics", "create", "b", "-r", 3) == warned("topics", "alter", "a", "-c", f"{key}=3") == []
    assert warned("topics", "reassign", "a", "--replicas", "1,2") == [f"a: {key}=3 is above its 2 replicas"]
    assert warned("cluster", "config", "--set", f"{key}=4") == [f"b: {key}=4 is above its 3 replicas"]
    assert warned("topics", "alter", "a", "-c", f"{key}=4") == [f"a: {key}=4 is above its 3 replicas"]


def test_configuration_of_brokers_is_shown_and_changed(ask):
    def retention():
        rows = ask("cluster", "config", "--json").rows
        return {row["broker"]: (row["value"], row["source"]) for row in rows if row["key"] == "log.retention.ms"}

    day, hour = ("86400000", "cluster"), ("3600000", "broker")
    assert ask("cluster", "config", "--set", "log.retention.ms=1d").out == "altered the defaults of all brokers\n"
    assert ask("cluster", "config", 2, "--set", "log.retention.ms=1h").out == "altered broker 2\n"
    eventually(retention, wanted=lambda found: found == {1: day, 2: hour, 3: day})
    assert "set for broker 2 still overrides it" in ask("cluster", "config", "--set", "log.retention.ms=1d").err
    assert "not set for broker 1 alone" in ask("cluster", "config", 1, "--delete", "log.retention.ms").err
    slip = ask("cluster", "config", "--set", "retention.ms=3d")
    assert (slip.status, "no key retention.ms" in slip.err, "log.retention.ms" in slip.err) == (1, True, True)
    assert ask("cluster", "config", 2, "--delete", "log.retention.ms") == (0, "altered broker 2\n", "")
    eventually(retention, wanted=lambda found: found == dict.fromkeys((1, 2, 3), day))
    assert ["default" in ask("cluster", "config", 2, *more).out.split() for more in ([], ["--all"])] == [False, True]
    for arguments, words in [((9,), "broker 9 is not live"), ((2, "--set", "broker.id=5"), "broker.id")]:
        refused = ask("cluster", "config", *arguments)
        assert (refused.status, words in refused.err) == (1, True), refused.err


def test_disk_use_by_broker_and_topic(ask, kstore_cluster):
    for topic, size in (("small", 10), ("large", 10_000)):
        kstore_cluster.create_topic(topic, replicas=3)
        kstore_cluster.fill(topic, [b"x" * size])
    ran = ask("cluster", "disks", "--json")
    large, small = ran.rows_of("topic")
    assert (large["topic"], sorted(large["brokers"])) == ("large", ["1", "2", "3"])
    assert large["size"] == sum(large["brokers"].values()) > 30_000
    assert sum(row["size"] for row in ran.rows_of("log_dir")) == large["size"] + small["size"]
    assert all(0 < row["free"] <= row["disk"] for row in ran.rows_of("log_dir"))
    assert "BROKER 3" in ask("cluster", "disks").out


@pytest.fixture
def stopped(kstore_cluster) -> int:
    """The broker that had partition 1 of `single`. Each partition has one record."""
    kstore_cluster.create_topic("single", partitions=3, replicas=1, min_insync_replicas=1)
    kstore_cluster.fill("single", [TopicRecord(f"in {number}", partition=number) for number in range(3)])
    commit(kstore_cluster.bootstrap_servers, "readers", "single", {0: 0})
    kstore_cluster.faults.stop_broker(broker := kstore_cluster.leader("single", 1))
    return broker


@pytest.mark.parametrize(
    "place", [(), ("--from", "-5"), ("--group", "readers"), ("--group", "readers", "--until", "end")]
)
def test_consume_prints_the_other_partitions_and_names_the_offline_one(ask, kstore_cluster, stopped, place):
    ran = ask("consume", "single", "-e", "--timeout", 4, *place)
    assert (ran.status, sorted(ran.out.splitlines())) == (1, ["in 0", "in 2"])
    assert "records are missing, because single-1 is offline" in ran.err


def test_consume_reads_a_partition_that_returns(ask, kstore_cluster, stopped, monkeypatch):
    starter = threading.Thread(target=kstore_cluster.faults.start_broker, args=[stopped])
    monkeypatch.setattr(offline, "warn", lambda _: starter.start())
    ran = ask("consume", "single", "-e")
    starter.join()
    assert (ran.status, sorted(ran.out.splitlines())) == (0, ["in 0", "in 1", "in 2"])


def test_produce_names_the_offline_partition(ask, stopped, tmp_path):
    (tmp_path / "line").write_text("record\n")
    assert ask("produce", "single", "--file", tmp_path / "line", "--partition", 0).status == 0
    ran = ask("produce", "single", "--file", tmp_path / "line", "--partition", 1, "--timeout", 4)
    assert ran.status == 1
    assert "line 1: single: single-1 is offline (no leader); 1 record of 1 not written" in ran.err
