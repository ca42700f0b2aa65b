"""librdkafka clients with a quota of 1 MB/s get that rate, and a client without a quota is not slowed.

`pytest -s -m slow` measures for a minute and prints the results. With KSTORE_INTEROP it measures Kafka instead.
"""

import time
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from statistics import median
from typing import NamedTuple

import pytest
from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition

from tests.fix_broker import Client
from tests.interop.conftest import broker_apart
from tests.judge.java import wait_until
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.server.quotas.requests import describe, produce_delay_ms, set_quota

MB = 1_000_000
VALUE = bytes(1000)


class Meter:
    """Counts the bytes of values between two times after its creation."""

    def __init__(self, skipped_s: float, measured_s: float) -> None:
        self._start = time.monotonic() + skipped_s
        self._measured_s = measured_s
        self._size = 0

    @property
    def is_running(self) -> bool:
        return time.monotonic() < self._start + self._measured_s

    def count(self, error: KafkaError | None, message: Message) -> None:
        if error is None and self._start <= time.monotonic() and self.is_running:
            self._size += len(message)

    @property
    def mb_per_second(self) -> float:
        return self._size / self._measured_s / MB


class Result(NamedTuple):
    producer_mb_per_second: float
    consumer_mb_per_second: float
    # Medians of the round trips of another client: to an idle broker, and to the broker of the two.
    alone_us: float
    beside_us: float


def produce(config: Mapping[str, object], meter: Meter) -> float:
    producer = Producer({**config, "queue.buffering.max.kbytes": 20_000, "on_delivery": meter.count})
    while meter.is_running:
        try:
            producer.produce("written", VALUE)
        except BufferError:
            producer.poll(0.01)
    producer.purge()
    producer.flush(10)
    return meter.mb_per_second


def consume(config: Mapping[str, object], meter: Meter) -> float:
    consumer = Consumer({**config, "group.id": "unused", "enable.auto.commit": False})
    consumer.assign([TopicPartition("read", 0, 0)])
    while meter.is_running:
        for message in consumer.consume(1000, 0.01):
            meter.count(message.error(), message)
    consumer.close()
    return meter.mb_per_second


def round_trips_us(ports: Sequence[int], meter: Meter) -> list[float]:
    """The median duration of a small write without a quota, for each broker. They take turns, so that other load on
    the machine delays all alike."""
    with ExitStack() as stack:
        durations = {stack.enter_context(Client(port, client_id="other")): [] for port in ports}
        while meter.is_running:
            for client, own in durations.items():
                began = time.perf_counter()
                assert produce_delay_ms(client, "other", 100) == 0
                own.append(1e6 * (time.perf_counter() - began))
    return [median(own) for own in durations.values()]


def measure(
    directory: Path, overrides: Mapping[str, str], batch_bytes: int, *, skipped_s: float, measured_s: float
) -> Result:
    overrides = {**overrides, "log.retention.ms": "-1"}
    with (
        broker_apart(directory / "busy", overrides) as broker,
        broker_apart(directory / "idle", overrides) as idle,
        WireClient(broker.port) as client,
        WireClient(idle.port) as idle_client,
    ):
        create_topic(idle_client, "other")
        for topic in ("written", "read", "other"):
            create_topic(client, topic)
        config = {"bootstrap.servers": broker.bootstrap, "batch.size": batch_bytes}
        filler = Producer(config)
        for _ in range(int(1.4 * (skipped_s + measured_s) * MB / len(VALUE))):
            filler.produce("read", VALUE)
        assert filler.flush(60) == 0
        with Client(broker.port) as admin:
            set_quota(admin, "client-id=limited", producer_byte_rate=MB, consumer_byte_rate=MB)
            wait_until(lambda: bool(describe(admin)), timeout=30, what="the quota")
        with ThreadPoolExecutor() as threads:
            limited = {"bootstrap.servers": broker.bootstrap, "client.id": "limited"}
            produced = threads.submit(produce, config | limited, Meter(skipped_s, measured_s))
            consumed = threads.submit(consume, limited, Meter(skipped_s, measured_s))
            alone_us, beside_us = round_trips_us([idle.port, broker.port], Meter(skipped_s, measured_s))
    return Result(produced.result(), consumed.result(), alone_us, beside_us)


@pytest.mark.slow
def test_clients_get_about_their_quota_within_seconds(tmp_path: Path) -> None:
    # With one window there are no bursts, so a short time is enough. The bounds allow for a busy machine.
    result = measure(tmp_path, {"quota.window.num": "1"}, 50_000, skipped_s=1, measured_s=2)
    assert 0.5 < result.producer_mb_per_second < 1.5
    assert 0.5 < result.consumer_mb_per_second < 1.5


@pytest.mark.slow
def test_clients_get_their_quota_over_a_minute_and_another_is_not_slowed(tmp_path: Path) -> None:
    result = measure(tmp_path, {}, MB, skipped_s=11, measured_s=60)
    print(result)
    assert 0.9 <= result.producer_mb_per_second <= 1.1
    assert 0.9 <= result.consumer_mb_per_second <= 1.1
    assert result.beside_us < 1.5 * result.alone_us
