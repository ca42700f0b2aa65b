"""Copies of a topic in transactions with librdkafka and aiokafka, while the broker is killed.

Each input partition has a copier with a transactional id of its own, so that a new copier fences the previous one.
"""

import asyncio
import threading
from collections.abc import Callable
from contextlib import suppress

import pytest
from aiokafka import AIOKafkaConsumer, AIOKafkaProducer
from aiokafka import TopicPartition as AioPartition
from aiokafka.errors import KafkaError
from confluent_kafka import Consumer, KafkaException, Producer, TopicPartition

from tests.fix_kstore import StartKstore
from tests.judge.copiers import PARTITIONS, expected_copies, fill_input, read_copies
from tests.judge.librdkafka_settings import NO_REBOOTSTRAP

pytestmark = pytest.mark.timeout(300)

RECORDS = 6000
BATCH = 100


def copy_with_librdkafka(bootstrap: str, partition: int, is_stopped: Callable[[], bool]) -> None:
    """Copies until an error or `is_stopped`. The caller begins again with a new copier, as a restarted program."""
    consumer = Consumer(
        {"bootstrap.servers": bootstrap, "group.id": "copiers", "enable.auto.commit": False, "session.timeout.ms": 6000}
        | NO_REBOOTSTRAP
    )
    producer = Producer(
        {
            "bootstrap.servers": bootstrap,
            "transactional.id": f"copier-{partition}",
            # By default librdkafka 2.16 never finds the coordinator again after all brokers were away, also with Kafka.
            "metadata.recovery.strategy": "none",
        }
    )
    try:
        producer.init_transactions(30)
        (position,) = consumer.committed([TopicPartition("input", partition)], 10)
        consumer.assign([TopicPartition("input", partition, max(0, position.offset))])
        while not is_stopped():
            messages = [each for each in consumer.consume(BATCH, 0.5) if each.error() is None]
            if not messages:
                continue
            producer.begin_transaction()
            for message in messages:
                producer.produce("output", message.value(), partition=partition)
            offsets = [TopicPartition("input", partition, messages[-1].offset() + 1)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 10)
            producer.commit_transaction(20)
    finally:
        consumer.close()


async def copy(bootstrap: str, partition: int, is_stopped: Callable[[], bool]) -> None:
    source = AioPartition("input", partition)
    producer = AIOKafkaProducer(bootstrap_servers=bootstrap, transactional_id=f"copier-{partition}")
    consumer = AIOKafkaConsumer(bootstrap_servers=bootstrap, group_id="copiers", enable_auto_commit=False)
    try:
        await producer.start()
        await consumer.start()
        consumer.assign([source])
        consumer.seek(source, await consumer.committed(source) or 0)
        while not is_stopped():
            found = (await consumer.getmany(timeout_ms=500, max_records=BATCH)).get(source)
            if not found:
                continue
            async with producer.transaction():
                for message in found:
                    await producer.send("output", message.value, partition=partition)
                await producer.send_offsets_to_transaction({source: found[-1].offset + 1}, "copiers")
    finally:
        await consumer.stop()
        await producer.stop()


def copy_with_aiokafka(bootstrap: str, partition: int, is_stopped: Callable[[], bool]) -> None:
    asyncio.run(asyncio.wait_for(copy(bootstrap, partition, is_stopped), 30))


@pytest.mark.slow
@pytest.mark.parametrize("copy_once", [copy_with_librdkafka, copy_with_aiokafka])
def test_every_record_is_copied_exactly_once(
    start_kstore: StartKstore, copy_once: Callable[[str, int, Callable[[], bool]], None]
) -> None:
    server = start_kstore()
    fill_input(server.bootstrap, RECORDS, 1)
    stopped = threading.Event()

    def keep_copying(partition: int) -> None:
        while not stopped.is_set():
            with suppress(KafkaException, KafkaError, TimeoutError):
                copy_once(server.bootstrap, partition, stopped.is_set)

    def kill() -> None:
        server.kill()
        server.start()

    threads = [threading.Thread(target=keep_copying, args=(number,)) for number in range(PARTITIONS)]
    for thread in threads:
        thread.start()
    try:
        copied = read_copies([kill] * 3, server.bootstrap, records=RECORDS)
    finally:
        stopped.set()
        for thread in threads:
            thread.join()
    assert copied == expected_copies(RECORDS)
