"""The loads whose cost depends on the number and the order of requests. The store is MinIO behind a `Relay`."""

import io
import json
import os
import time
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import closing, contextmanager
from functools import cache, partial
from multiprocessing import get_context
from pathlib import Path
from random import Random
from typing import NamedTuple

import polars
import pyarrow as pa
from confluent_kafka import Consumer, Producer, TopicPartition
from pyarrow.parquet import write_table

import kstore
from benchmarks.report import Figure
from benchmarks.runner import KSTORE, PEER, SIDES, run_pairs
from benchmarks.side_by_side.brokers import Broker, running
from benchmarks.tiered.loads import Topic
from benchmarks.tiered.relay import Relay
from kstore.client.stores.catalog import ArchivedTopic, find_topic
from kstore.client.stores.opening import open_store
from kstore.remote.rows import Rows
from kstore.remote.time_hints import hints_of
from kstore.server.config.remote_store import CACHE_BYTES
from tests.fix_minio import Minio, client_environment
from tests.judge.java import wait_until

LATENCY_S = 0.03
MIB, HOUR_MS, DAY_MS = 1 << 20, 3_600_000, 86_400_000
ROWS = 100_000
ZSTD = {"compression.type": "zstd", "compression.level": 1, "batch.size": 131072, "linger.ms": 500}


class Cloud(NamedTuple):
    broker: Broker
    relay: Relay
    address: str
    rounds: int

    def create(self, name: str, partitions: int = 1, segment_bytes: int = 64 * MIB) -> Topic:
        topic = Topic(self.broker, name, partitions).fill(0, segment_bytes)
        topic.turn_on()
        return topic

    def archived(self, topic: Topic) -> ArchivedTopic:
        return find_topic(open_store(self.address, endpoint=self.relay.endpoint), topic.name)

    def claims(self) -> int:
        return self.broker.log_text().count("archive claimed")

    def restart(self, partitions: int) -> float:
        """Returns the seconds from the broker's first response until it has claimed the archives."""
        self.broker.stop()
        self.broker.log_file.write_text("")
        self.broker.start()
        return seconds_of(
            lambda: wait_until(lambda: self.claims() >= partitions, timeout=120, what="claims", interval=0.1)
        )


@contextmanager
def running_cloud(directory: Path, rounds: int) -> Iterator[Cloud]:
    with Minio(directory / "plain-minio") as minio:
        relay, address = Relay(minio.port), minio.new_bucket()
        settings = minio.broker_settings(address) | {"rsm.config.endpoint": relay.endpoint, "log.retention.ms": "-1"}
        with running(KSTORE, directory / "data", settings) as broker:
            yield Cloud(broker, relay, address, min(3, rounds))


def seconds_of(work: Callable[[], object]) -> float:
    began_s = time.monotonic()
    work()
    return time.monotonic() - began_s


@cache
def events() -> list[bytes]:
    random, common = Random(1), {"event": "page_view", "agent": "Mozilla/5.0 (X11; Linux x86_64) " * 3}
    own = (
        {"id": each, "user": random.randrange(10**6), "trace": random.randbytes(170).hex()} for each in range(400_000)
    )
    return [json.dumps(common | each).encode() for each in own]


def producer_of(topic: Topic, options: dict[str, object] | None = None) -> Producer:
    return Producer({"bootstrap.servers": topic.broker.bootstrap, "queue.buffering.max.messages": 0, **(options or {})})


def produce(topic: Topic, values: Sequence[bytes], options: dict[str, object] | None = None) -> Topic:
    producer = producer_of(topic, options)
    for number, value in enumerate(values):
        producer.produce(topic.name, value, partition=number % topic.partitions)
    assert not producer.flush(120)
    return topic


def produce_hours(topic: Topic, hours: int) -> Topic:
    """A quiet partition closes a small segment each hour."""
    producer, now_ms = producer_of(topic, ZSTD), int(1000 * time.time())
    for hour in range(hours + 1):
        for value in events()[100 * hour : 100 * hour + 100]:
            producer.produce(topic.name, value, partition=0, timestamp=now_ms - (HOUR_MS + 1000) * (hours - hour))
        assert not producer.flush(120)
    return topic


def consume(topic: Topic, count: int, pause_s: float = 0) -> None:
    """The pause follows every 100 records, and the client then keeps only a short queue."""
    settings = {"bootstrap.servers": topic.broker.bootstrap, "group.id": "g", "enable.auto.commit": False}
    settings |= {"queued.max.messages.kbytes": 1024} if pause_s else {"fetch.queue.backoff.ms": 5}
    with closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition(topic.name, each, 0) for each in range(topic.partitions)])
        while count > 0:
            records = consumer.consume(min(count, 100), 30)
            assert records[-1].error() is None
            count -= len(records)
            time.sleep(pause_s)


def read_frame(address: str, endpoint: str, topic: str, side: str = KSTORE, **times: int) -> polars.DataFrame:
    if side == PEER:
        options = {name.lower(): text for name, text in client_environment(endpoint).items()} | {
            "aws_allow_http": "true"
        }
        return polars.read_parquet(f"{address}-parquet/{topic}/*.parquet", storage_options=options)
    with kstore.LogStore.open(address, readonly=True, endpoint=endpoint) as archive:
        return polars.DataFrame(archive.scan(topic, **times))


def time_frame(address: str, endpoint: str, topic: str, count: int, side: str) -> float:
    began_s = time.monotonic()
    assert len(read_frame(address, endpoint, topic, side)) == count
    return time.monotonic() - began_s


def write_parquet(cloud: Cloud, topic: Topic) -> None:
    """One file with all columns for each object of the archive."""
    archived, store = cloud.archived(topic), open_store(f"{cloud.address}-parquet", endpoint=cloud.relay.endpoint)
    with kstore.LogStore.open(cloud.address, readonly=True, endpoint=cloud.relay.endpoint) as archive:
        table = pa.table(archive.scan(topic.name))
    step = -(-len(table) // sum(len(each.rows) for each in archived.readable_manifests()))
    for first in range(0, len(table), step):
        write_table(table.slice(first, step), file := io.BytesIO(), compression="zstd")
        store.write(f"{topic.name}/{first:09}.parquet", file.getvalue())


def scans(cloud: Cloud) -> Iterator[Figure]:
    """The readers have a process of their own, so that they do not share the GIL with the relay."""
    hourly = produce_hours(cloud.create("300-hours"), 300)
    goals = {
        produce(cloud.create("24-partitions", 24, 2 * MIB), events(), ZSTD): 1.25,
        produce(cloud.create("one-partition"), events(), ZSTD): 1.5,
        hourly: 0.6,
    }
    counts = {topic: topic.wait_for_release() for topic in goals}
    for topic in goals:
        write_parquet(cloud, topic)
    cloud.relay.delay_s = LATENCY_S
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        for topic, goal in goals.items():
            read = partial(process.submit, time_frame, cloud.address, cloud.relay.endpoint, topic.name, counts[topic])
            runs = run_pairs(SIDES, lambda side, read=read: read(side).result(), 1 + cloud.rounds)
            yield Figure(f"scan-{topic.name}", "s", runs[PEER][1:], runs[KSTORE][1:], goal)
    seconds = []
    for _ in range(cloud.rounds):
        cloud.restart(sum(topic.partitions for topic in goals))
        seconds.append(seconds_of(lambda: consume(hourly, counts[hourly])))
    yield Figure("consume-300-hours", "s", [], seconds, bound=2.6)


def claims(cloud: Cloud) -> Iterator[Figure]:
    for count, bound in ((1000, 4.4), (2000, 10)):
        cloud.relay.delay_s = 0
        produce(cloud.create(f"t{count}", 1000), [b"x"] * 1000)
        wait_until(lambda count=count: cloud.claims() >= count, timeout=120, what="the first claims")
        cloud.relay.delay_s = LATENCY_S
        yield Figure(f"claim-{count}", "s", [], [cloud.restart(count) for _ in range(cloud.rounds)], bound=bound)


def slow_replay(cloud: Cloud) -> Iterator[Figure]:
    """The consumer takes at most 2 MB/s, and stops long before the tails."""
    value, count = os.urandom(10_000), 5000
    topic = produce(cloud.create("t", 48, 4 * MIB), [value] * 48 * 430, {"batch.size": 100_000})
    topic.wait_for_release()
    cloud.relay.downloaded.clear()
    consume(topic, count, pause_s=0.5)
    served = count * len(value)
    bound = 1.25 + CACHE_BYTES / served
    yield Figure("slow-replay", "bytes for each one read", [], [cloud.relay.downloaded.total() / served], bound=bound)


def early_day(cloud: Cloud) -> Iterator[Figure]:
    """The month is written before tiering is turned on, so that its objects are full ones."""
    topic, value = Topic(cloud.broker, "t").fill(0, 16 * MIB), os.urandom(10_000)
    producer, first_ms = producer_of(topic, {"batch.size": 100_000}), int(1000 * time.time()) - 31 * DAY_MS
    for number in range(31 * 360):
        producer.produce("t", value, partition=0, timestamp=first_ms + number * DAY_MS // 360)
    assert not producer.flush(120)
    topic.upload()
    size = cloud.archived(topic).manifest(0).rows.size_in_bytes
    cloud.relay.downloaded.clear()
    day = read_frame(cloud.address, cloud.relay.endpoint, "t", since=first_ms + DAY_MS, before=first_ms + 2 * DAY_MS)
    assert len(day) == 360
    yield Figure("early-day", "% of the archive", [], [100 * cloud.relay.downloaded.total() / size], bound=10)


def longest_wait_ms(bootstrap: str, seconds: float) -> float:
    producer = Producer({"bootstrap.servers": bootstrap, "linger.ms": 0, "socket.nagle.disable": True})
    waits, end_s = [], time.monotonic() + seconds
    while time.monotonic() < end_s:
        producer.produce("live", bytes(200), on_delivery=lambda _, message: waits.append(1000 * message.latency()))
        assert not producer.flush(30)
        time.sleep(0.01)
    return max(waits[1:], default=0)  # The first record also waits for the connection.


def large_manifest(cloud: Cloud) -> Iterator[Figure]:
    """Segments have 1 MiB, so that only the manifest counts. Each of the first records gets a row of its own."""
    Topic(cloud.broker, "live").fill(0)
    topic, segment, small = cloud.create("t", 1, MIB), [os.urandom(4000)] * 260, {"batch.size": 16384}
    produce(topic, [b""] * ROWS + 3 * segment, small).wait_for_release()
    files = cloud.archived(topic).files(0)
    manifest, version = files.read_manifest()
    rows = Rows(manifest.rows.find(each)._replace(first_offset=each, end_offset=each + 1) for each in range(ROWS))
    files.swap(manifest := manifest._replace(rows=rows + manifest.rows.between(ROWS, manifest.end_offset)), version)
    cloud.restart(1)
    downloads, waits = [], []
    with ProcessPoolExecutor(1, get_context("spawn")) as process:
        process.submit(longest_wait_ms, cloud.broker.bootstrap, 0.1).result()
        for _ in range(cloud.rounds + 2):
            cloud.relay.downloaded.clear()
            longest = process.submit(longest_wait_ms, cloud.broker.bootstrap, 4)
            time.sleep(1.2)
            produce(topic, segment, small).wait_for_release()
            waits.append(longest.result())
            downloads.append(round(cloud.relay.downloaded["manifest"] / manifest.table_bytes, 1))
    yield Figure("large-manifest-downloads", "for each segment", [], downloads, bound=1)
    yield Figure("large-manifest-wait", "ms, a producer's longest", [], waits, bound=5)


def hints(cloud: Cloud) -> Iterator[Figure]:
    """The CPU time that the search for the smallest timestamps adds to an upload."""
    for codec in ("none", "lz4", "snappy", "zstd", "gzip"):
        options = {"compression.type": codec, "batch.size": 16384, "linger.ms": 100}
        topic = produce(cloud.create(codec, 1, 4 * MIB), events()[:30_000], options)
        topic.wait_for_release()
        files, costs = cloud.archived(topic).files(0), []
        row = files.require_manifest().rows[0]
        batches, footer = files.store.read_range(files.key_of(row.name), 0, row.size), files.read_footer(row)
        for _ in range(5):
            began_s = time.thread_time()
            assert len(list(hints_of(batches, footer))) == len(footer.blocks)
            costs.append((time.thread_time() - began_s) / row.size * 1e9)
        yield Figure(f"hints-{codec}", "s of CPU per stored GB", [], costs)


LOADS = {
    "scans": scans,
    "claims": claims,
    "replay": slow_replay,
    "day": early_day,
    "manifest": large_manifest,
    "hints": hints,
}
