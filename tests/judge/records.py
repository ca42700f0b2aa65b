"""Writes and reads the values of one partition with librdkafka."""

import time
from collections.abc import Sequence

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition

TIMEOUT_S = 90


def write(bootstrap: str, topic: str, values: Sequence[bytes], partition: int = 0) -> None:
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True})
    errors: list[KafkaError | None] = []
    for value in values:
        producer.produce(topic, value, partition=partition, on_delivery=lambda error, _: errors.append(error))
    producer.flush(TIMEOUT_S)
    assert errors == [None] * len(values)


def values_in(
    bootstrap: str, topic: str, partition: int = 0, *, offset: int = 0, isolation: str = "read_committed"
) -> list[bytes]:
    """All values from `offset` up to the present end."""
    config = {"group.id": "none", "enable.auto.commit": False, "enable.partition.eof": True, "fetch.wait.max.ms": 20}
    consumer = Consumer({"bootstrap.servers": bootstrap, "isolation.level": isolation, "log_level": 0, **config})
    consumer.assign([TopicPartition(topic, partition, offset)])
    values: list[bytes] = []
    deadline = time.monotonic() + TIMEOUT_S
    try:
        while time.monotonic() < deadline:
            if (message := consumer.poll(1)) is None:
                continue
            if error := message.error():
                assert error.code() == KafkaError._PARTITION_EOF, error
                return values
            values.append(message.value())
    finally:
        consumer.close()
    raise AssertionError(f"{topic}-{partition} has no end after {len(values)} records")
