"""`make bench NAME=repair`: the scrub and a repair of 4 KiB in a segment of 1 GiB, with two brokers on cloud volumes.

Each record is a batch of its own, which costs the check most. A small producer writes to other partitions meanwhile.
"""

import os
import signal
import subprocess
import tempfile
import time
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

from confluent_kafka import Consumer, ElectionType, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.cloud_volume.small_producer import LIVE, LIVE_PARTITIONS, settings_for, small_producer
from benchmarks.cloud_volume.volume import Volume, cloud_volume
from benchmarks.report import Figure, report
from benchmarks.runner import say
from benchmarks.side_by_side.machine import process_times
from tests.damage.harm import overwrite
from tests.judge.java import wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer
from tests.log.build import append, batch, open_log

TOPIC, SEGMENT_BYTES, BATCH_BYTES, WATCH_S = "old", 1 << 30, 256, 10
# The broker reads a repaired segment again.
REST_S = 12
BOUNDS = {"CPU with the scrub, % of a core": 1, "cached bytes after the scrub": 0}


def fill(directory: Path, timestamp: int) -> None:
    record = batch(timestamp=timestamp, key=None, value=b"v" * (BATCH_BYTES - 70))
    assert len(record) == BATCH_BYTES
    with closing(open_log(directory)) as log:
        for _ in range(SEGMENT_BYTES // BATCH_BYTES + 1):
            append(log, record.copy(), now_ms=timestamp)
        log.flush(now_ms=timestamp)


def start_brokers(stack: ExitStack, volumes: list[Volume]) -> list[KstoreServer]:
    zookeeper = stack.enter_context(ZooKeeper(Path(stack.enter_context(tempfile.TemporaryDirectory()))))
    brokers = []
    for number, volume in enumerate(volumes, 1):
        overrides = {"broker.id": str(number), "zookeeper.connect": zookeeper.connect}
        brokers.append(KstoreServer(volume.path / "data", overrides=overrides, options=["--scrub-rate", "0"]))
        stack.enter_context(brokers[-1])
    admin, now_ms = AdminClient(settings_for(brokers[0].bootstrap)), int(1000 * time.time())
    wait_until(lambda: len(admin.list_topics(timeout=10).brokers) == 2, timeout=30, what="two brokers")
    topics = [
        NewTopic(TOPIC, 1, replica_assignment=[[1, 2]]),
        NewTopic(LIVE, LIVE_PARTITIONS, replica_assignment=[[1]] * LIVE_PARTITIONS),
    ]
    for created in admin.create_topics(topics).values():
        created.result(30)
    for broker in brokers:
        wait_until(broker.partition_directory(TOPIC).exists, timeout=30, what="the topic")
    for broker in brokers:
        broker.stop()
        fill(broker.partition_directory(TOPIC), now_ms)
    for broker in brokers:
        broker.start()

    def first_leads() -> bool:
        admin.elect_leaders(ElectionType.PREFERRED, None).result(30)
        return admin.list_topics(timeout=10).topics[TOPIC].partitions[0].leader == 1

    wait_until(first_leads, timeout=60, what="the first broker leads", interval=0.5)
    return brokers


def cpu_percent(broker: KstoreServer) -> float:
    before_s = process_times(broker.pid).total
    time.sleep(WATCH_S)
    return 100 * (process_times(broker.pid).total - before_s) / WATCH_S


def repair(broker: KstoreServer, segment: Path, volumes: list[Volume], position: int) -> Iterator[tuple[str, float]]:
    """From a consumer's first fetch at the damage to its record."""
    overwrite(segment, position, bytes(4096))
    for volume in volumes:
        volume.evict(volume.path / "data" / segment.parent.name)
    options = {"group.id": "repair", "enable.auto.commit": False, "check.crcs": True}
    with (
        small_producer(broker.bootstrap) as waits_ms,
        closing(Consumer(settings_for(broker.bootstrap) | options)) as reader,
    ):
        began = time.monotonic()
        reader.assign([TopicPartition(TOPIC, 0, position // BATCH_BYTES)])
        message = reader.poll(300)
        assert (message.error(), message.offset()) == (None, position // BATCH_BYTES)
        yield "repair, s", time.monotonic() - began
    with segment.open("rb") as file:
        assert any(os.pread(file.fileno(), 4096, position))
    yield "p99 beside the repair, ms", waits_ms[len(waits_ms) * 99 // 100]
    yield "longest wait beside the repair, ms", waits_ms[-1]


def watch(broker: KstoreServer, name: str, rounds: int) -> Iterator[tuple[str, float]]:
    for _ in range(rounds):
        yield f"CPU {name}, % of a core", cpu_percent(broker)
        with small_producer(broker.bootstrap) as waits_ms:
            time.sleep(WATCH_S / 2)
        yield f"p99 {name}, ms", waits_ms[len(waits_ms) * 99 // 100]


def measure(rounds: int) -> Iterator[tuple[str, float]]:
    with ExitStack() as stack:
        volumes = [stack.enter_context(cloud_volume(3)) for _ in range(2)]
        broker, _ = start_brokers(stack, volumes)
        segment = min(broker.partition_directory(TOPIC).glob("*.log"))
        yield from watch(broker, "without the scrub", rounds)
        volumes[0].evict(segment.parent)
        broker.signal(signal.SIGUSR1)
        yield from watch(broker, "with the scrub", rounds)
        yield "cached bytes after the scrub", int(subprocess.check_output(["fincore", "-bno", "RES", segment]))
        for number in range(rounds):
            time.sleep(REST_S if number else 0)
            yield from repair(broker, segment, volumes, SEGMENT_BYTES - (number + 1 << 20))


def main(rounds: int = 3) -> None:
    results = defaultdict(list)
    for name, value in measure(rounds):
        results[name].append(value)
        say(f"{name}: {value:.1f}")
    print(report([Figure(name, "", [], values, bound=BOUNDS.get(name)) for name, values in results.items()]))
