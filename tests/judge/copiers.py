"""Kafka's own exactly-once test program: copiers read a topic and write another one in transactions."""

import subprocess
import time
from collections.abc import Callable, Sequence
from typing import Self

from confluent_kafka import Consumer, KafkaError, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from tests.judge.java import java_command
from tests.judge.librdkafka_settings import NO_REBOOTSTRAP

PARTITIONS = 3


def java_copier(bootstrap: str, client: str, number: int) -> list[str]:
    return [
        *java_command(client, heap="128m", log_level="ERROR"),
        "org.apache.kafka.tools.TransactionalMessageCopier",
        *("--broker-list", bootstrap),
        *("--input-topic", "input", "--input-partition", str(number), "--output-topic", "output"),
        *("--consumer-group", "copiers", "--transactional-id", f"copier-{number}"),
        *("--transaction-size", "200", "--transaction-timeout", "10000"),
        *("--group-mode", "--use-group-metadata", "--enable-random-aborts"),
    ]


class Copiers:
    """One copier for each input partition, all in one group. One that has ended is started again."""

    def __init__(self, command: Callable[[int], list[str]]) -> None:
        self._commands = [command(number) for number in range(PARTITIONS)]
        self._processes: list[subprocess.Popen[bytes] | None] = [None] * PARTITIONS

    def keep_running(self) -> None:
        for number, process in enumerate(self._processes):
            if process is None or process.poll() is not None:
                self._processes[number] = subprocess.Popen(
                    self._commands[number], stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL
                )

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        for process in self._processes:
            if process is not None:
                process.kill()
                process.wait()


def fill_input(bootstrap: str, records: int, replication_factor: int) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    topics = [NewTopic(name, PARTITIONS, replication_factor) for name in ("input", "output")]
    for created in admin.create_topics(topics).values():
        created.result()
    # A broker may refuse the first batch of a new topic. Without idempotence, the retry would reorder the records.
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 50, "enable.idempotence": True})
    for number in range(records):
        producer.produce("input", str(number), partition=number % PARTITIONS)
        producer.poll(0)
    assert producer.flush(60) == 0


def expected_copies(records: int) -> dict[int, list[int]]:
    """The records that `fill_input` has written, by partition."""
    return {partition: list(range(partition, records, PARTITIONS)) for partition in range(PARTITIONS)}


def copy_during(
    disturbances: Sequence[Callable[[], None]],
    bootstrap: str,
    *,
    records: int,
    replication_factor: int = 1,
    client: str = "3.9.1",
    timeout: float = 240,
) -> dict[int, list[int]]:
    """Copies records while the disturbances happen. Returns the committed copies, by partition."""
    fill_input(bootstrap, records, replication_factor)
    with Copiers(lambda number: java_copier(bootstrap, client, number)) as copiers:
        return read_copies(disturbances, bootstrap, records=records, keep_copying=copiers.keep_running, timeout=timeout)


def read_copies(
    disturbances: Sequence[Callable[[], None]],
    bootstrap: str,
    *,
    records: int,
    keep_copying: Callable[[], None] = lambda: None,
    timeout: float = 240,
) -> dict[int, list[int]]:
    """Reads committed copies until all records are there. The disturbances happen one after the other meanwhile."""
    # It joins no group, so that the check does not depend on a coordinator that the test kills.
    settings = {"group.id": "unused", "enable.auto.commit": False, "auto.offset.reset": "error"}
    consumer = Consumer({"bootstrap.servers": bootstrap} | settings | NO_REBOOTSTRAP)
    consumer.assign([TopicPartition("output", partition, 0) for partition in range(PARTITIONS)])
    copied: dict[int, list[int]] = {partition: [] for partition in range(PARTITIONS)}
    happened = 0
    deadline = time.monotonic() + timeout
    while (count := sum(map(len, copied.values()))) < records:
        assert time.monotonic() < deadline, f"after {happened} disturbances: {progress(consumer, copied)}"
        keep_copying()
        read(consumer, copied, 0.5)
        if happened < len(disturbances) and count > records * (happened + 1) // (len(disturbances) + 2):
            disturbances[happened]()
            happened += 1
    read(consumer, copied, 3)  # duplicates, if there are any
    consumer.close()
    assert happened == len(disturbances)
    return copied


def progress(consumer: Consumer, copied: dict[int, list[int]]) -> str:
    """Tells a reader that is stuck from one that has missed records, and from copiers that are stuck."""
    return "; ".join(
        f"partition {each.partition} has {len(copied[each.partition])} copies, position {each.offset}, "
        f"offsets {consumer.get_watermark_offsets(each, timeout=10)}"
        for each in consumer.position(consumer.assignment())
    )


def read(consumer: Consumer, copied: dict[int, list[int]], timeout: float) -> None:
    for message in consumer.consume(1000, timeout):
        if (error := message.error()) is None:
            copied[message.partition()].append(int(message.value()))
        else:
            assert error.code() != KafkaError._AUTO_OFFSET_RESET, f"the reader has lost its position: {error}"
