"""`make bench NAME=pauses`: the longest wait of a producer on three brokers with 5,000 partitions, on cloud volumes.

Each broker has a replica of every partition, a volume of its own, and default settings. An idempotent librdkafka
producer sends 500 records a second to random partitions. The run begins with their first records, and covers two of the
flushes that come each minute. With `FROM`, an earlier release runs afterwards.
"""

import random
import time
from collections import defaultdict
from collections.abc import Sequence
from contextlib import ExitStack
from pathlib import Path
from statistics import median

from confluent_kafka import KafkaError, Message, Producer

from benchmarks.cloud_volume.volume import Volume, cloud_volume
from benchmarks.report import markdown, number
from benchmarks.side_by_side.brokers import CHECKOUT
from benchmarks.side_by_side.cluster import IDS, PATIENCE_S, Cluster, rotated
from benchmarks.side_by_side.machine import description
from benchmarks.side_by_side.setup import prepared

TOPIC, PARTITIONS, RATE, VALUE = "wide", 5000, 500, bytes(200)
RUN_S, SLICE_S = 140, 10
VOLUME_GB = 2
SETTINGS = {"kstore.durable": "true", "zookeeper.session.timeout.ms": "18000"}


def produce(bootstrap: str, partitions: int, seconds: float) -> dict[int, list[float]]:
    """Returns the waits in ms, by the slice of the run in which their records were sent."""

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        if error is not None:
            raise RuntimeError(f"a record is not delivered: {error}")
        waits_ms[int(message.key()) // (RATE * SLICE_S)].append(1000 * message.latency())

    waits_ms, dice = defaultdict[int, list[float]](list), random.Random(0)
    producer = Producer({"bootstrap.servers": bootstrap, "enable.idempotence": True, "on_delivery": on_delivery})
    producer.list_topics(TOPIC, PATIENCE_S)
    began_s = time.monotonic()
    for sent in range(int(RATE * seconds)):
        while (early_s := began_s + sent / RATE - time.monotonic()) > 0:
            producer.poll(early_s + 0.01)
        producer.produce(TOPIC, VALUE, b"%d" % sent, dice.randrange(partitions))
    if producer.flush(PATIENCE_S):
        raise RuntimeError(f"records are still not delivered after {PATIENCE_S} s")
    return waits_ms


def wait_until_quiet(volumes: Sequence[Volume]) -> None:
    """The brokers sync the files of new partitions in the background."""
    before = -1
    while (written := sum(volume.written_bytes() for volume in volumes)) != before:
        before = written
        time.sleep(1)


def measure(version: str, directory: Path, file_system: str, partitions: int, seconds: float) -> dict[int, list[float]]:
    with ExitStack() as stack:
        cluster = Cluster(version, directory)
        volumes = [stack.enter_context(cloud_volume(VOLUME_GB, file_system)) for _ in IDS]
        for broker, volume in zip(cluster.brokers.values(), volumes, strict=True):
            broker.log_directory = volume.path / "data"
            broker.overrides |= SETTINGS
        stack.callback(cluster.end)
        cluster.start()
        cluster.create_topic(TOPIC, rotated(partitions))
        cluster.wait_for_isr(TOPIC, len(IDS))
        wait_until_quiet(volumes)
        return produce(cluster.bootstrap, partitions, seconds)


def main(
    against: str | None = None, file_system: str = "ext4", partitions: int = PARTITIONS, seconds: float = RUN_S
) -> None:
    versions = {"kstore": "kstore"} | ({"release": f"{CHECKOUT}{against}"} if against else {})
    with prepared() as top:
        runs = {side: measure(each, top / side, file_system, partitions, seconds) for side, each in versions.items()}
    titles = [f"{side}: {figure}, ms" for side in runs for figure in ("median", "longest")]
    rows = [
        [str(index * SLICE_S), *(number(figure(run[index])) for run in runs.values() for figure in (median, max))]
        for index in sorted(runs["kstore"])
    ]
    print(markdown(["from second", *titles], rows), f"File system: {file_system}. {description()}.", sep="\n")
