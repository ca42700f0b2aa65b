"""A broker whose disk is full hands over its leaders under KRaft controllers too (rule full-disk)."""

import signal
import time
from contextlib import ExitStack

import pytest

from tests.chaos.cluster import eventually
from tests.chaos.disk import CLUSTER_FILE_SYSTEM, fill, small_disk, why_no_small_disk
from tests.judge.home import KAFKA_4
from tests.kraft.kraft_brokers import admin_of, errors_of, kstore_member, running
from tests.zk import all_disks_full
from tests.zk.test_full_disk import HANDOVER_S, written
from tests.zk.zk_brokers import consumed, create_topic, partition_of, wait_for_isr, wait_for_leader

pytestmark = [
    pytest.mark.kafka,
    pytest.mark.slow,
    pytest.mark.skipif(why_no_small_disk() is not None, reason=str(why_no_small_disk())),
]

HEARTBEAT_S = 0.5


@pytest.fixture
def members(start_quorum, tmp_path, version):
    """Broker 1 has a large disk. With the default lag time, only the handover can shrink an ISR in time."""
    quorum = start_quorum(version)
    found = [kstore_member(tmp_path, number, quorum, {"replica.lag.time.max.ms": "30000"}) for number in (1, 2, 3)]
    with ExitStack() as stack:
        for member in found[1:]:
            stack.enter_context(small_disk(member.log_directory, 24, CLUSTER_FILE_SYSTEM))
        yield stack.enter_context(running(*found))


@pytest.mark.parametrize("version", [KAFKA_4, "3.9.1"])
def test_full_broker_hands_over_in_time_and_returns(members):
    for topic, replicas in {"led": [3, 1, 2], "followed": [2, 3, 1], "alone": [3], "large": [3]}.items():
        create_topic(members, topic, [replicas], min_insync_replicas=str(min(2, len(replicas))))
    led, alone = written(members, "led", 10), written(members, "alone", 10)
    written(members, "large", 100, size=100_000)
    fill(members[2].log_directory / "filler")
    began = time.monotonic()
    led.produce(10, size=10_000)
    for topic in ("led", "followed"):
        wait_for_isr(members[:1], topic, {1, 2})
    assert time.monotonic() - began < HANDOVER_S + HEARTBEAT_S
    led.flush()
    assert consumed(members, "alone", 10) == alone.acknowledged

    admin = admin_of(*members)
    admin.delete_topics(["large"])["large"].result(30)
    for topic in ("led", "followed"):
        wait_for_isr(members, topic, {1, 2, 3})
    assert consumed(members, "led", 20) == led.acknowledged
    assert errors_of(*members[:2]) == []


@pytest.mark.parametrize("version", [KAFKA_4, "3.9.1"])
def test_disks_that_fill_together_stay_in_sync(members):
    create_topic(members, "orders", [[2, 3]] * 8, min_insync_replicas="2")
    ledger = written(members, "orders", 10)
    for member in members[1:]:
        fill(member.log_directory / "filler")
    eventually(members[2].log_text, wanted=lambda text: "stays in the ISRs" in text)
    found = [partition_of(members[:1], "orders", index) for index in range(8)]
    assert [(each.leader, set(each.isrs)) for each in found] == [(2, {2, 3})] * 8
    assert consumed(members, "orders", 10) == ledger.acknowledged


@pytest.mark.parametrize("version", [KAFKA_4])
def test_full_broker_leads_on_if_the_other_replica_dies(members):
    """The partition needs both replicas, so the full one stays in the ISR."""
    create_topic(members, "orders", [[2, 3]], min_insync_replicas="2")
    ledger = written(members, "orders", 10)
    fill(members[2].log_directory / "filler")
    eventually(members[2].log_text, wanted=lambda text: "stays in the ISRs" in text)
    members[1].signal(signal.SIGSTOP)
    eventually(lambda: admin_of(members[0]).list_topics(timeout=10).brokers, wanted=lambda found: 2 not in found)
    wait_for_leader(members[:1], "orders", 3)
    assert consumed([members[0], members[2]], "orders", 10) == ledger.acknowledged


@pytest.fixture
def small_cluster(start_quorum, tmp_path):
    quorum = start_quorum(KAFKA_4)
    members = [kstore_member(tmp_path, number, quorum, all_disks_full.SETTINGS) for number in (1, 2, 3)]
    with all_disks_full.small_cluster(members) as started:
        yield started


@pytest.mark.parametrize("fills_one_first", [False, True])
def test_groups_and_transactions_work_when_all_disks_are_full(small_cluster, fills_one_first):
    all_disks_full.check_groups_and_transactions(small_cluster, fills_one_first=fills_one_first)


def test_each_way_out_frees_a_cluster_whose_disks_are_all_full(small_cluster):
    all_disks_full.check_ways_out(small_cluster)
