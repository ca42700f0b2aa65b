"""The last ISR member returns after a crash that lost its latest records. The longest log leads (rule
last-replica-standing)."""

from pathlib import Path

import pytest

from kstore._native.system import calls
from kstore.log.file_table import INCARNATION_FILE
from tests.chaos.cluster import eventually
from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.zk.admin_requests import elect, elected, json_at, znodes
from tests.zk.zk_brokers import (
    Ledger,
    Member,
    consumed,
    create_topic,
    kafka_member,
    kstore_member,
    partition_of,
    wait_for_isr,
    wait_for_leader,
)

pytestmark = [pytest.mark.kafka, pytest.mark.slow]

PREFERRED, PREFERRED_NOT_AVAILABLE = 0, 80
STATE = "/brokers/topics/orders/partitions/0/state"


def lose_the_page_cache(broker: Member) -> None:
    """The state after a power failure: nothing of the partition and no checkpoint was flushed."""
    directory = broker.partition_directory("orders")
    for file in directory.iterdir():
        if file.suffix in (".log", ".index", ".timeindex", ".snapshot") or file.name == "leader-epoch-checkpoint":
            file.unlink()
    for checkpoint in broker.log_directory.glob("*-checkpoint"):
        checkpoint.unlink()
    incarnation = broker.log_directory / INCARNATION_FILE
    if incarnation.exists():
        incarnation.write_text(incarnation.read_text().replace(calls.boot_id(), "an earlier start of the machine"))


@pytest.mark.parametrize("kind", ["kafka", "kstore"])
def test_longer_log_of_a_former_isr_member_is_kept(empty_zookeeper: ZooKeeper, tmp_path: Path, kind: str) -> None:
    make = kafka_member if kind == "kafka" else kstore_member
    controller = kstore_member(tmp_path, 1, empty_zookeeper)
    unlucky, lagging = (make(tmp_path, number, empty_zookeeper) for number in (2, 3))
    members: list[KafkaBroker | Member] = [controller, unlucky, lagging]
    try:
        for member in members:
            member.start()
        create_topic(members, "orders", [[2, 3]])
        wait_for_isr(members, "orders", {2, 3})
        ledger = Ledger(members, "orders")
        ledger.produce(200)
        ledger.flush()
        lagging.kill()
        wait_for_isr([controller, unlucky], "orders", {2})
        unlucky.kill()
        lose_the_page_cache(unlucky)
        with znodes(empty_zookeeper) as zk:
            offline = eventually(lambda: json_at(zk, STATE), wanted=lambda state: state["leader"] == -1)
            lagging.start()
            eventually(
                lambda: partition_of([lagging], "orders"), wanted=bool, what="the controller has registered the broker"
            )
            # The controller processes one event after the other, so it has handled the start of `lagging` before this
            # request. The replica is not in the ISR and must not lead while the other one may have a longer log.
            assert elected(elect(controller.port, PREFERRED, "orders", 0)) == {("orders", 0): PREFERRED_NOT_AVAILABLE}
            assert json_at(zk, STATE) == offline
            unlucky.start()
            wait_for_leader(members, "orders", 3)
            # There was no other leader in between.
            assert json_at(zk, STATE)["leader_epoch"] == offline["leader_epoch"] + 1
            wait_for_isr(members, "orders", {2, 3})
        assert "its log is the most complete" in controller.log_text()
        assert not ledger.failed
        assert consumed(members, "orders", 200) == ledger.acknowledged
    finally:
        for member in members:
            member.kill()


def test_election_waits_for_the_only_complete_log(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    """With min.insync.replicas=2, one copy was on the crashed machine and the other one is on the stopped broker."""
    behind, unlucky, away = members = [kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2, 3)]
    try:
        for member in members:
            member.start()
        create_topic(members, "orders", [[2, 3, 1]], min_insync_replicas="2")
        wait_for_isr(members, "orders", {1, 2, 3})
        ledger = Ledger(members, "orders")
        ledger.produce(100)
        ledger.flush()
        behind.kill()
        wait_for_isr([unlucky, away], "orders", {2, 3})
        ledger.produce(100)
        ledger.flush()
        away.kill()
        wait_for_isr([unlucky], "orders", {2})
        unlucky.kill()
        lose_the_page_cache(unlucky)
        with znodes(empty_zookeeper) as zk:
            led = json_at(zk, STATE)
            # The first broker to start becomes the controller.
            behind.start()
            unlucky.start()
            eventually(behind.log_text, wanted=lambda text: "missing=[3]" in text)
            away.start()
            wait_for_leader(members, "orders", 3)
            # One epoch without a leader, then the election of the longest log.
            assert (led["leader"], json_at(zk, STATE)["leader_epoch"]) == (2, led["leader_epoch"] + 2)
            wait_for_isr(members, "orders", {1, 2, 3})
        assert not ledger.failed
        assert consumed(members, "orders", 200) == ledger.acknowledged
    finally:
        for member in members:
            member.kill()


def test_last_isr_member_leads_at_once_after_a_kill(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    one, two = members = [kstore_member(tmp_path, number, empty_zookeeper) for number in (1, 2)]
    try:
        for member in members:
            member.start()
        create_topic(members, "orders", [[2, 1]], min_insync_replicas="2")
        wait_for_isr(members, "orders", {1, 2})
        ledger = Ledger(members, "orders")
        ledger.produce(50)
        ledger.flush()
        one.kill()
        wait_for_isr([two], "orders", {2})
        two.kill()
        two.start()
        wait_for_leader([two], "orders", 2)
        one.start()
        wait_for_isr(members, "orders", {1, 2})
        assert consumed(members, "orders", 50) == ledger.acknowledged
    finally:
        for member in members:
            member.kill()
