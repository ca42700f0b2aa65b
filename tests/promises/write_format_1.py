"""Writes the directories of format 1 with the version of kstore that defines it.

    git clone . OLD && git -C OLD checkout 4741d1d && make -C OLD build
    .venv/bin/python -m tests.promises.write_format_1 OLD

A new run replaces `format-1`; there is no reason for one as long as the files are there.
"""

from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.judge.kafka import ZooKeeper
from tests.promises.content import (
    CLUSTER_GROUP,
    CLUSTER_RECORDS,
    DELETED,
    GROUPS,
    REPLICAS,
    SHORTENED_TO,
    TOPICS,
    Topic,
    Written,
)
from tests.promises.writing import create, old_server, wait_for, write_format
from tests.promises.znodes import save_znodes

FORMAT_1 = Path(__file__).resolve().parent / "format-1"
QUICK = {"offsets.topic.num.partitions": "2", "group.initial.rebalance.delay.ms": "0", "log.cleaner.backoff.ms": "100"}


def produce(bootstrap: str, name: str, records: list[Written], **config: Any) -> None:
    """In batches of ten."""
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 1000, "acks": "all", **config})
    for number, record in enumerate(records):
        producer.produce(name, record.value, record.key, 0, timestamp=record.timestamp, headers=record.headers)
        if number % 10 == 9:
            assert not producer.flush(30)
    assert not producer.flush(30)


def fill(bootstrap: str, topic: Topic) -> None:
    # The records are old.
    create(bootstrap, NewTopic(topic.name, 1, config={"retention.ms": "-1", **topic.config}))
    options = {"compression.type": topic.compression, "enable.idempotence": topic.idempotent}
    produce(bootstrap, topic.name, topic.records, **options)


def commit(bootstrap: str, group: str, topic: str, offset: int) -> Consumer:
    """A member of the group that has committed `offset`."""
    options = {"group.id": group, "enable.auto.commit": False, "auto.offset.reset": "earliest"}
    consumer = Consumer({"bootstrap.servers": bootstrap, **options})
    consumer.subscribe([topic])
    wait_for(lambda: consumer.poll(0.1) is not None, f"a record for {group}")
    consumer.commit(offsets=[TopicPartition(topic, 0, offset)], asynchronous=False)
    return consumer


def write_alone(checkout: Path, directory: Path, *, is_killed: bool) -> None:
    server = old_server(checkout, directory, QUICK | {"node.id": "1"})
    with server:
        admin = AdminClient({"bootstrap.servers": server.bootstrap})
        for topic in TOPICS:
            fill(server.bootstrap, topic)
        admin.delete_records([TopicPartition("shortened", 0, SHORTENED_TO)])
        create(server.bootstrap, NewTopic(DELETED, 1))
        admin.delete_topics([DELETED])[DELETED].result(30)
        members = {group: commit(server.bootstrap, group, *at) for group, at in GROUPS.items()}
        members["finished"].close()
        cleaned = directory / "cleaner-offset-checkpoint"
        wait_for(lambda: cleaned.exists() and "compacted 0 " in cleaned.read_text(), "a cleaning")
        if is_killed:
            server.kill()
        else:
            server.stop()


def write_cluster(checkout: Path, directory: Path) -> None:
    with ZooKeeper(directory / "zookeeper") as zookeeper:
        members = [
            old_server(
                checkout,
                directory / f"member-{number}",
                QUICK | {"broker.id": str(number), "zookeeper.connect": zookeeper.connect},
            )
            for number in (1, 2)
        ]
        with members[0] as first, members[1] as second:
            admin = AdminClient({"bootstrap.servers": first.bootstrap})
            wait_for(lambda: len(admin.list_topics(timeout=10).brokers) == 2, "two brokers")
            for name, replicas in REPLICAS.items():
                create(first.bootstrap, NewTopic(name, 1, replica_assignment=[replicas], config={"retention.ms": "-1"}))
                produce(first.bootstrap, name, CLUSTER_RECORDS)
            commit(first.bootstrap, *CLUSTER_GROUP).close()
            second.stop()
            first.stop()
        save_znodes(zookeeper, directory)


if __name__ == "__main__":
    write_format(FORMAT_1, write_alone, write_cluster)
