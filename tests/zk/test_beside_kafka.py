"""A kstore broker and an Apache Kafka 3.9.1 broker in one ZooKeeper cluster. Each leads, follows and is the
controller."""

from collections.abc import Callable
from pathlib import Path

import pytest

from tests.judge.kafka import KafkaBroker, ZooKeeper
from tests.judge.kstore import KstoreServer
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
    wait_for_same_logs,
)

pytestmark = pytest.mark.kafka

KSTORE, KAFKA = 1, 2

# Kafka logs these if it cannot process a response of another broker.
ERROR_MARKERS = ("ERROR", "Exception")


def errors_in_log(kafka: KafkaBroker) -> list[str]:
    """Errors in Kafka's log, without connection errors after a broker was killed."""
    lines = [line for line in kafka.log_text().splitlines() if any(word in line for word in ERROR_MARKERS)]
    return [line for line in lines if "Connection" not in line and "DisconnectException" not in line]


def replicate_both_ways(kstore: KstoreServer, kafka: KafkaBroker) -> None:
    both: tuple[Member, Member] = (kstore, kafka)
    for topic, leader, follower in (("led-by-kstore", KSTORE, KAFKA), ("led-by-kafka", KAFKA, KSTORE)):
        create_topic(both, topic, [[leader, follower]])
        wait_for_isr(both, topic, {KSTORE, KAFKA})
        assert partition_of(both, topic).leader == leader
        ledger = Ledger(both, topic)
        ledger.produce(1000)
        ledger.flush()
        assert not ledger.failed
        wait_for_same_logs(both, topic)
        assert consumed(both, topic, 1000) == ledger.acknowledged


def start_in_order(first: Member, second: Member) -> None:
    """`first` becomes the controller."""
    first.start()
    second.start()


@pytest.mark.parametrize("controller", ["kstore", "kafka"])
def test_kstore_and_kafka_replicate_from_each_other(
    empty_zookeeper: ZooKeeper, tmp_path: Path, controller: str
) -> None:
    kstore = kstore_member(tmp_path, KSTORE, empty_zookeeper)
    kafka = kafka_member(tmp_path, KAFKA, empty_zookeeper)
    try:
        start_in_order(*((kstore, kafka) if controller == "kstore" else (kafka, kstore)))
        replicate_both_ways(kstore, kafka)
        assert errors_in_log(kafka) == []
    finally:
        kstore.kill()
        kafka.kill()


@pytest.mark.slow
def test_kafka_controller_elects_a_leader_after_a_kstore_directory_fails(
    empty_zookeeper: ZooKeeper, tmp_path: Path
) -> None:
    directories = tmp_path / "a", tmp_path / "b"
    small = {"log.segment.bytes": "16384", "log.dirs": ",".join(map(str, directories))}
    kstore = kstore_member(tmp_path, KSTORE, empty_zookeeper, small)
    kafka = kafka_member(tmp_path, KAFKA, empty_zookeeper)
    try:
        start_in_order(kafka, kstore)
        create_topic([kstore, kafka], "orders", [[KSTORE, KAFKA]])
        wait_for_isr([kafka], "orders", {KSTORE, KAFKA})
        ledger = Ledger([kstore, kafka], "orders", **{"batch.num.messages": 5, "enable.idempotence": True})
        ledger.produce(10)
        ledger.flush()
        broken = next(path for path in directories if (path / "orders-0").exists())
        # Open files stay usable, but no new segment can be created.
        broken.rename(tmp_path / "gone")
        broken.write_text("no directory")
        ledger.produce(200, size=1000)
        wait_for_leader([kafka], "orders", KAFKA)
        ledger.flush()
        assert not ledger.failed
        seen = consumed([kafka], "orders", len(ledger.acknowledged))
        assert ledger.acknowledged.items() <= seen.items()
    finally:
        kstore.kill()
        kafka.kill()


@pytest.mark.slow
@pytest.mark.parametrize("killed", ["kstore", "kafka"])
def test_survivor_of_kstore_and_kafka_becomes_leader_and_controller(
    empty_zookeeper: ZooKeeper, tmp_path: Path, killed: str
) -> None:
    members: dict[str, Callable[[], Member]] = {
        "kstore": lambda: kstore_member(tmp_path, KSTORE, empty_zookeeper),
        "kafka": lambda: kafka_member(tmp_path, KAFKA, empty_zookeeper),
    }
    made = {name: make() for name, make in members.items()}
    numbers = {"kstore": KSTORE, "kafka": KAFKA}
    doomed, survivor = made[killed], made["kafka" if killed == "kstore" else "kstore"]
    first, second = numbers[killed], KSTORE + KAFKA - numbers[killed]
    both = list(made.values())
    try:
        # The killed broker is also the controller, so the survivor has to take over both roles.
        start_in_order(doomed, survivor)
        create_topic(both, "orders", [[first, second]])
        ledger = Ledger(both, "orders")
        ledger.produce(500)
        ledger.flush()
        doomed.kill()
        wait_for_leader([survivor], "orders", second)
        ledger.produce(300)
        ledger.flush()
        doomed.start()
        wait_for_isr(both, "orders", {KSTORE, KAFKA})
        ledger.produce(100)
        ledger.flush()
        assert not ledger.failed
        wait_for_same_logs(both, "orders")
        seen = consumed(both, "orders", len(ledger.acknowledged))
        assert ledger.acknowledged.items() <= seen.items()
    finally:
        for member in both:
            member.kill()
