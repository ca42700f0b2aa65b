"""`make bench NAME=hung-disk`: the cloud volume of one of three brokers hangs, while Java and librdkafka write.

Each client has a topic with six partitions, so the broker leads some and follows others. Timeouts are the defaults.
The exit status is 1 if a partition waits more than 15 s, or an acknowledged record is missing. `--seconds` is the
length of the hang.
"""

import json
import os
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from itertools import pairwise, product
from pathlib import Path
from threading import Event
from typing import NamedTuple

from confluent_kafka import Consumer, KafkaError, Message, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, NewTopic

from benchmarks.cloud_volume.volume import Volume, cloud_volume
from benchmarks.report import figures_of, report, verdict
from benchmarks.runner import KSTORE, run_pairs
from tests.judge.java import java_command, wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.kraft import Quorum
from tests.judge.kstore import KstoreServer

KAFKA = "4.4.0"
BACK_ENDS = ("zookeeper", "kraft")
KRAFT_DEFAULTS = {"broker.session.timeout.ms": "9000", "broker.heartbeat.interval.ms": "2000"}
CLIENTS = ("java", "librdkafka")
PARTITIONS, RECORDS_PER_S, PADDING = 6, 600, os.urandom(10_000)
WARM_UP_S, LIMIT_S = 5, 15


class Case(NamedTuple):
    victim: int = 3  # Broker 1 is the controller with ZooKeeper.
    has_log_file: bool = False
    flushes: bool = False
    only_follows: bool = False


CASES = {
    "broker": Case(),
    "follower": Case(only_follows=True),
    "controller": Case(victim=1),
    "log-file": Case(victim=1, has_log_file=True),
    "flush": Case(flushes=True),
}
CHOICES = {"only": tuple(CASES), "on": BACK_ENDS}


class Ack(NamedTuple):
    partition: int
    at_s: float
    number: int


class Result(NamedTuple):
    java_s: float
    librdkafka_s: float
    in_sync_s: float
    lost: int


UNITS = {
    "java_s": "s, the longest pause",
    "librdkafka_s": "s, the longest pause",
    "in_sync_s": "s after the hang",
    "lost": "records",
}


def start_cluster(stack: ExitStack, back_end: str, case: Case, work: Path, volume: Volume) -> str:
    if back_end == "kraft":
        quorum = Quorum(KAFKA, work / "controllers", size=1, overrides=KRAFT_DEFAULTS)
        stack.callback(quorum.controllers[0].kill)
        quorum.start()
        members = {number: quorum.broker_settings(number) | KRAFT_DEFAULTS for number in (1, 2, 3)}
    else:
        zookeeper = stack.enter_context(ZooKeeper(work / "zookeeper"))
        members = {number: {"broker.id": str(number), "zookeeper.connect": zookeeper.connect} for number in (1, 2, 3)}
    addresses = []
    for number, settings in members.items():
        data = (volume.path if number == case.victim else work) / f"broker-{number}"
        server = KstoreServer(data if case.has_log_file else work / data.name, overrides=settings)
        server.overrides |= {"log.dirs": str(data), "listeners": f"PLAINTEXT://{server.bootstrap}"}
        stack.callback(server.kill)
        server.start()
        addresses.append(server.bootstrap)
    return ",".join(addresses)


def create_topics(admin: AdminClient, case: Case) -> None:
    wait_until(lambda: len(admin.list_topics(timeout=30).brokers) == 3, timeout=60, what="three brokers")
    orders = [[1, 2, 3], [2, 1, 3]] * 3 if case.only_follows else [[1, 2, 3], [2, 3, 1], [3, 1, 2]] * 2
    config = {"min.insync.replicas": "2"} | ({"flush.messages": "1"} if case.flushes else {})
    topics = [NewTopic(name, PARTITIONS, replica_assignment=orders, config=config) for name in CLIENTS]
    for created in admin.create_topics(topics).values():
        created.result()


def write_with_librdkafka(bootstrap: str, stop: Event) -> list[Ack]:
    producer = Producer({"bootstrap.servers": bootstrap, "log_level": 0, "enable.idempotence": True})
    acks, began, number = [], time.monotonic(), 0

    def on_delivery(error: KafkaError | None, message: Message) -> None:
        if error is None:
            acks.append(Ack(message.partition(), time.time(), int(message.key())))

    while not stop.wait(0.05):
        while number < (time.monotonic() - began) * RECORDS_PER_S:
            producer.produce("librdkafka", PADDING, b"%d" % number, number % PARTITIONS, on_delivery=on_delivery)
            number += 1
        producer.poll(0)
    assert not producer.flush(120)
    return acks


@contextmanager
def writing_with_java(bootstrap: str, output: Path) -> Iterator[list[Ack]]:
    """The list has the acknowledgements after the block."""
    command = [*java_command(KAFKA, heap="128m", log_level="OFF"), "org.apache.kafka.tools.VerifiableProducer"]
    # The tool turns retries off.
    settings = output.with_suffix(".properties")
    settings.write_text("retries=2147483647\nenable.idempotence=true\n")
    command += ["--bootstrap-server", bootstrap, "--topic", "java", "--command-config", str(settings)]
    command += ["--throughput", "100", "--repeating-keys", "50"]
    acks: list[Ack] = []
    with output.open("w") as file, subprocess.Popen(command, stdout=file) as process:
        try:
            wait_until(lambda: "send_success" in output.read_text(), timeout=60, what="Java writes")
            yield acks
        finally:
            process.terminate()
    events = [json.loads(line) for line in output.read_text().splitlines() if "send_success" in line]
    acks += [Ack(each["partition"], each["timestamp"] / 1000, int(each["value"])) for each in events]


def longest_pause_s(acks: list[Ack], end_s: float) -> float:
    times = [[*(ack.at_s for ack in acks if ack.partition == index), end_s] for index in range(PARTITIONS)]
    return max(max(later - earlier for earlier, later in pairwise(each)) for each in times)


def count_lost(bootstrap: str, topic: str, acks: list[Ack]) -> int:
    missing = {ack.number for ack in acks}
    settings = {"group.id": "g", "enable.auto.commit": False, "fetch.queue.backoff.ms": 5, "log_level": 0}
    consumer = Consumer({"bootstrap.servers": bootstrap, **settings})
    consumer.assign([TopicPartition(topic, index, 0) for index in range(PARTITIONS)])
    while missing and (message := consumer.poll(20)) is not None:
        missing.discard(int(message.value() if topic == "java" else message.key()))
    consumer.close()
    return len(missing)


def is_in_sync(admin: AdminClient) -> bool:
    topics = admin.list_topics(timeout=30).topics
    return all(len(each.isrs) == 3 for name in CLIENTS for each in topics[name].partitions.values())


def run_round(back_end: str, case: Case, hang_s: float) -> Result:
    with cloud_volume(2) as volume, tempfile.TemporaryDirectory() as work, ExitStack() as stack:
        bootstrap = start_cluster(stack, back_end, case, Path(work), volume)
        admin, stop = AdminClient({"bootstrap.servers": bootstrap, "log_level": 0}), Event()
        create_topics(admin, case)
        with writing_with_java(bootstrap, Path(work, "java")) as of_java:
            writer = stack.enter_context(ThreadPoolExecutor(1)).submit(write_with_librdkafka, bootstrap, stop)
            stack.callback(stop.set)
            time.sleep(WARM_UP_S)
            with volume.hanging():
                time.sleep(hang_s)
            mended_s = time.time()
            wait_until(lambda: is_in_sync(admin), timeout=120, what="the broker is in sync", interval=0.5)
            end_s = time.time()
            stop.set()
        acks = dict(zip(CLIENTS, (of_java, writer.result()), strict=True))
        lost = sum(count_lost(bootstrap, *each) for each in acks.items())
        return Result(*(longest_pause_s(each, end_s) for each in acks.values()), end_s - mended_s, lost)


def main(
    only: Sequence[str] = CHOICES["only"], on: Sequence[str] = BACK_ENDS, seconds: float = 60, rounds: int = 3
) -> bool:
    def measure(back_end: str, name: str) -> dict[str, list[Result]]:
        return run_pairs(
            [KSTORE], lambda _: run_round(back_end, CASES[name], seconds), rounds, title=f"{back_end}-{name}"
        )

    figures, pauses_s, lost = [], [], 0
    for back_end, name in product(on, only):
        if (back_end, name) == ("kraft", "controller"):
            continue
        results = measure(back_end, name)
        figures += figures_of(f"{back_end}-{name}", results, UNITS)
        pauses_s += [max(each.java_s, each.librdkafka_s) for each in results[KSTORE]]
        lost += sum(each.lost for each in results[KSTORE])
    print(f"Hangs of {seconds:g} s\n\n{report(figures)}")
    longest_s = max(pauses_s, default=0)
    print(f"The longest pause of all rounds: {longest_s:.1f} s. Goal: {verdict(longest_s, LIMIT_S)}")
    return lost > 0 or longest_s > LIMIT_S
