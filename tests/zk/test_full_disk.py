"""A broker whose disk is full hands over its leaders and leaves the ISRs, under both kinds of controller."""

import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
from confluent_kafka import TopicPartition
from confluent_kafka.admin import AdminClient
from kazoo.client import KazooClient

from tests.chaos.cluster import eventually
from tests.chaos.disk import CLUSTER_FILE_SYSTEM, fill, small_disk, why_no_small_disk
from tests.judge.kafka import ZooKeeper
from tests.zk import all_disks_full
from tests.zk.admin_requests import json_at, znodes
from tests.zk.zk_brokers import (
    Ledger,
    Member,
    bootstrap,
    consumed,
    create_topic,
    kafka_member,
    kstore_member,
    partition_of,
)

pytestmark = [
    pytest.mark.kafka,
    pytest.mark.slow,
    pytest.mark.skipif(why_no_small_disk() is not None, reason=str(why_no_small_disk())),
]

CONTROLLERS = ["kstore", "kafka"]
HANDOVER_S = 5
# With the default lag time, only the handover can shrink an ISR in time.
DEFAULTS = {
    "replica.lag.time.max.ms": "30000",
    "zookeeper.session.timeout.ms": "18000",
    "auto.leader.rebalance.enable": "false",
}


@contextmanager
def cluster(directory: Path, zookeeper: ZooKeeper, controller: str, size: int) -> Iterator[list[Member]]:
    """Broker 1 is the controller. The others have small disks."""
    members: list[Member] = [kstore_member(directory, number, zookeeper, DEFAULTS) for number in range(1, size + 1)]
    if controller == "kafka":
        members[0] = kafka_member(directory, 1, zookeeper)
    with ExitStack() as stack:
        for member in members[1:]:
            stack.enter_context(small_disk(member.log_directory, 24, CLUSTER_FILE_SYSTEM))
        for member in members:
            stack.callback(member.kill)
            member.start()
        admin = AdminClient({"bootstrap.servers": members[0].bootstrap})
        eventually(lambda: len(admin.list_topics(timeout=10).brokers), wanted=lambda count: count == size)
        yield members


def isr_of(zk: KazooClient, topic: str) -> set[int]:
    """The ISR of a partition that has a leader; otherwise the empty set."""
    path = f"/brokers/topics/{topic}/partitions/0/state"
    state = json_at(zk, path) if zk.exists(path) else {"leader": -1}
    return set(state["isr"]) if state["leader"] >= 0 else set()


def wait_for_isrs(zk: KazooClient, wanted: dict[str, set[int]]) -> None:
    eventually(lambda: {topic: isr_of(zk, topic) for topic in wanted}, wanted=lambda found: found == wanted)


def written(members: list[Member], topic: str, count: int, size: int = 100) -> Ledger:
    ledger = Ledger(members, topic, **{"enable.idempotence": True})
    ledger.produce(count, size=size)
    ledger.flush()
    assert len(ledger.acknowledged) == count
    return ledger


@pytest.mark.parametrize("controller", CONTROLLERS)
def test_full_broker_hands_over_in_time_and_returns(
    empty_zookeeper: ZooKeeper, tmp_path: Path, controller: str
) -> None:
    with cluster(tmp_path, empty_zookeeper, controller, 3) as members, znodes(empty_zookeeper) as zk:
        for topic, replicas in {"led": [3, 1, 2], "followed": [2, 3, 1], "idle": [1, 3, 2], "alone": [3]}.items():
            create_topic(members, topic, [replicas], min_insync_replicas=str(min(2, len(replicas))))
        ledgers = [
            written(members, topic, 50, size=200_000 if topic == "led" else 100) for topic in ("led", "followed")
        ]
        alone = written(members, "alone", 10)

        fill(members[2].log_directory / "filler")
        began = time.monotonic()
        for ledger in ledgers:
            ledger.produce(10, size=10_000)
        wait_for_isrs(zk, {"led": {1, 2}, "followed": {1, 2}, "idle": {1, 2}, "alone": {3}})
        handover_s = time.monotonic() - began
        for ledger in ledgers:
            ledger.flush()
            assert len(ledger.acknowledged) == 60
        print(f"handover after {handover_s:.2f} s, acknowledgements after {time.monotonic() - began:.2f} s")
        assert handover_s < HANDOVER_S
        assert consumed(members, "alone", 10) == alone.acknowledged

        create_topic(members, "new", [[3, 1, 2]])
        create_topic(members, "short-lived", [[3, 1, 2]])
        wait_for_isrs(zk, {"new": {1, 2}, "short-lived": {1, 2}, "idle": {1, 2}})
        admin = AdminClient({"bootstrap.servers": bootstrap(members)})
        if controller == "kstore":
            admin.delete_topics(["short-lived"])["short-lived"].result(30)
            eventually(lambda: zk.exists("/brokers/topics/short-lived"), wanted=lambda found: found is None)

        # The full follower deletes the records too, although it is not in the ISR. That gives it space again.
        (deletion,) = admin.delete_records([TopicPartition("led", 0, 60)], operation_timeout=20).values()
        assert deletion.result(30).low_watermark == 60
        wait_for_isrs(zk, {topic: {1, 2, 3} for topic in ("led", "followed", "idle", "new")})
        assert consumed(members, "followed", 60) == ledgers[1].acknowledged


@pytest.mark.parametrize("controller", ["kstore", "kafka"])
def test_disks_that_fill_together_keep_a_leader_and_a_topic_can_be_deleted(
    empty_zookeeper: ZooKeeper, tmp_path: Path, controller: str
) -> None:
    with cluster(tmp_path, empty_zookeeper, controller, 4) as members, znodes(empty_zookeeper) as zk:
        create_topic(members, "large", [[2, 3, 4]])
        create_topic(members, "small", [[4, 3, 2]])
        written(members, "large", 100, size=100_000)
        small = written(members, "small", 10)
        for member in members[1:]:
            fill(member.log_directory / "filler")
        eventually(lambda: ["stays in the ISRs" in each.log_text() for each in members[1:]], wanted=all)
        wait_for_isrs(zk, {"large": {2, 3, 4}, "small": {2, 3, 4}})
        assert consumed(members, "small", 10) == small.acknowledged

        restarted = members[2]
        restarted.stop()
        fill(restarted.log_directory / "filler")
        restarted.start()
        eventually(lambda: partition_of([restarted], "large"), wanted=bool)

        admin = AdminClient({"bootstrap.servers": bootstrap(members)})
        admin.delete_topics(["large"])["large"].result(30)
        wait_for_isrs(zk, {"small": {2, 3, 4}})
        written(members, "small", 10)


@pytest.fixture
def small_cluster(empty_zookeeper: ZooKeeper, tmp_path: Path) -> Iterator[all_disks_full.SmallCluster]:
    settings = DEFAULTS | all_disks_full.SETTINGS
    members = [kstore_member(tmp_path, number, empty_zookeeper, settings) for number in (1, 2, 3)]
    with all_disks_full.small_cluster(members) as started:
        yield started


@pytest.mark.parametrize("fills_one_first", [False, True])
def test_groups_and_transactions_work_when_all_disks_are_full(
    small_cluster: all_disks_full.SmallCluster, fills_one_first: bool
) -> None:
    all_disks_full.check_groups_and_transactions(small_cluster, fills_one_first=fills_one_first)


def test_each_way_out_frees_a_cluster_whose_disks_are_all_full(small_cluster: all_disks_full.SmallCluster) -> None:
    all_disks_full.check_ways_out(small_cluster)
