"""A log directory fails: its partitions get other leaders, and other partitions keep theirs."""

from pathlib import Path

import pytest

from tests.chaos.cluster import eventually
from tests.judge.kafka import ZooKeeper
from tests.zk.admin_requests import elect, elected, json_at, znodes
from tests.zk.zk_brokers import (
    STILL,
    Ledger,
    consumed,
    create_topic,
    kafka_member,
    kstore_member,
    partition_of,
    wait_for_leader,
)

pytestmark = pytest.mark.kafka

PREFERRED_NOT_AVAILABLE = 80


@pytest.mark.extended
def test_failed_directory_loses_its_leaders(empty_zookeeper: ZooKeeper, tmp_path: Path) -> None:
    """kstore is the controller, and the failed directory belongs to Kafka."""
    kstore = kstore_member(tmp_path, 1, empty_zookeeper, STILL)
    kafka = kafka_member(tmp_path, 2, empty_zookeeper)
    directories = [kafka.log_directory, tmp_path / "second"]
    kafka.overrides |= {
        "log.dirs": ",".join(map(str, directories)),
        "replica.high.watermark.checkpoint.interval.ms": "500",
    }
    try:
        kstore.start()
        kafka.start()
        create_topic([kstore, kafka], "orders", [[2, 1], [2, 1]])
        for index in (0, 1):
            eventually(
                lambda index=index: partition_of([kstore], "orders", index),
                wanted=lambda found: found is not None and found.leader == 2 and set(found.isrs) == {1, 2},
            )
        ledger = Ledger([kstore, kafka], "orders")
        ledger.produce(100)
        ledger.flush()
        failed = next(path for path in directories if (path / "orders-0").exists())
        assert not (failed / "orders-1").exists(), "Kafka spreads partitions over its directories"
        failed.rename(failed.with_name("gone"))
        failed.write_text("no directory")
        wait_for_leader([kstore], "orders", 1)
        with znodes(empty_zookeeper) as zk:
            assert json_at(zk, "/brokers/topics/orders/partitions/0/state")["isr"] == [1]
            assert json_at(zk, "/brokers/topics/orders/partitions/1/state")["leader"] == 2
            # The controller deletes the notification after it has read it.
            eventually(lambda: zk.get_children("/log_dir_event_notification"), wanted=lambda found: found == [])
        assert "brokers with a failed log directory: [2]" in kstore.log_text()
        ledger.produce(100)
        ledger.flush()
        assert not ledger.failed
        assert consumed([kstore, kafka], "orders", 200) == ledger.acknowledged
        # Broker 2 cannot lead this partition again before it is restarted.
        assert elected(elect(kstore.port, 0, "orders", 0)) == {("orders", 0): PREFERRED_NOT_AVAILABLE}
    finally:
        kstore.kill()
        kafka.kill()
