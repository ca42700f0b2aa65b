"""A cluster whose producers fill all three disks again and again, under any kind of controller (guarantee 6.1)."""

import asyncio
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from pathlib import Path

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient

from kstore.log.file_table import JOURNAL_DIR
from kstore.model import READ_UNCOMMITTED
from kstore.replica.partition import DEBUGGING_CONSUMER
from tests.chaos.cluster import eventually
from tests.chaos.disk import CLUSTER_FILE_SYSTEM, fill, small_disk
from tests.chaos.latest_offsets import LatestOffsets
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.kraft.kraft_brokers import running
from tests.zk.zk_brokers import bootstrap, create_topic

WAIT_S = 90
DISK_MIB = 48
ASSIGNMENT = [[1, 2, 3], [2, 3, 1], [3, 1, 2]]
# With the default lag time, no ISR shrinks by itself during a step.
SETTINGS = {"replica.lag.time.max.ms": "30000", "group.initial.rebalance.delay.ms": "0"}
FULL_LINE, SPACE_LINE = "the disk is full. Until", "the disk has space again"


@contextmanager
def small_cluster(members: list[KstoreServer]) -> Iterator[SmallCluster]:
    with ExitStack() as stack:
        for member in members:
            stack.enter_context(small_disk(member.log_directory, DISK_MIB, CLUSTER_FILE_SYSTEM))
        stack.enter_context(running(*members))
        yield SmallCluster(members)


def is_full(member: KstoreServer) -> bool:
    text = member.log_text()
    return text.rfind(FULL_LINE) > text.rfind(SPACE_LINE)


def keep_full(member: KstoreServer) -> None:
    """Fills the disk with another file, and also takes the space that the journal gives back."""

    def has_left() -> bool:
        fill(member.log_directory / "filler")
        return "handing over" in member.log_text() and not (member.log_directory / JOURNAL_DIR).exists()

    wait_until(has_left, timeout=WAIT_S, what="the handover", interval=0.1)
    fill(member.log_directory / "filler")


class SmallCluster:
    def __init__(self, members: list[KstoreServer]) -> None:
        self.members = members
        self.client = {"bootstrap.servers": bootstrap(members), "log_level": 0, "reconnect.backoff.max.ms": 500}
        self.admin = AdminClient(self.client)

    def kstore(self, arguments: str) -> None:
        command = [Path(sys.executable).with_name("kstore"), *arguments.split(), "-b", bootstrap(self.members)]
        subprocess.run(command, check=True, timeout=WAIT_S, stdin=subprocess.DEVNULL)

    def wait_for_isr(self, topic: str, isr: set[int], *, allows_more: bool = False) -> None:
        def isrs() -> list[set[int]]:
            partitions = self.admin.list_topics(topic, timeout=WAIT_S).topics[topic].partitions.values()
            return [set(each.isrs) & isr if allows_more else set(each.isrs) for each in partitions if each.leader >= 0]

        eventually(isrs, wanted=lambda found: found == [isr] * len(ASSIGNMENT), timeout=WAIT_S, what=f"ISR of {topic}")

    def create(self, topic: str) -> None:
        create_topic(self.members, topic, ASSIGNMENT)
        self.wait_for_isr(topic, {1, 2, 3})

    def write_until_full(self, topic: str) -> set[tuple[int, int]]:
        """Returns the partitions and offsets of the acknowledged records."""
        acknowledged, numbers = set(), count()
        producer = Producer({**self.client, "enable.idempotence": True, "queue.buffering.max.messages": 60})

        def on_delivery(error, message) -> None:
            if error is None:
                acknowledged.add((message.partition(), message.offset()))

        def write_some() -> bool:
            producer.poll(0)
            for _ in range(60 - len(producer)):
                producer.produce(topic, bytes(10_000), partition=next(numbers) % 3, on_delivery=on_delivery)
            return all(map(is_full, self.members))

        wait_until(write_some, timeout=WAIT_S, what="full disks", interval=0.01)
        producer.purge()
        producer.flush(WAIT_S)
        return acknowledged

    def wait_until_committed(self, topic: str) -> None:
        """Waits until the followers have copied the last records, which would keep their segments otherwise."""

        async def is_committed() -> bool:
            with closing(LatestOffsets(bootstrap(self.members), topic)) as latest:
                for index in range(len(ASSIGNMENT)):
                    end = await latest.ask(index, READ_UNCOMMITTED)
                    if end is None or end != await latest.ask(index, READ_UNCOMMITTED, DEBUGGING_CONSUMER):
                        return False
            return True

        wait_until(lambda: asyncio.run(is_committed()), timeout=WAIT_S, what="the last records", interval=0.1)

    def drain(self, topic: str, group: str, acknowledged: set[tuple[int, int]]) -> None:
        """A new member of a group reads these records, and commits."""
        missing = set(acknowledged)
        settings = {"group.id": group, "auto.offset.reset": "earliest", "enable.auto.commit": False}
        with closing(Consumer(self.client | settings | {"isolation.level": "read_committed"})) as consumer:

            def read_some() -> bool:
                missing.difference_update((each.partition(), each.offset()) for each in consumer.consume(1000, 0.1))
                return not missing

            consumer.subscribe([topic])
            wait_until(read_some, timeout=WAIT_S, what="the acknowledged records", interval=0)
            assert [each.error for each in consumer.commit(asynchronous=False)] == [None] * len(ASSIGNMENT)

    def wait_for_space(self) -> None:
        wait_until(lambda: not any(map(is_full, self.members)), timeout=WAIT_S, what="space", interval=0.1)
        self.wait_for_isr("kept", {1, 2, 3})
        producer, errors = Producer(self.client), []
        for index in range(len(ASSIGNMENT)):
            producer.produce("kept", b"x", partition=index, on_delivery=lambda error, _: errors.append(error))
        producer.flush(WAIT_S)
        assert errors == [None] * len(ASSIGNMENT)


def check_groups_and_transactions(cluster: SmallCluster, *, fills_one_first: bool) -> None:
    """With `fills_one_first`, broker 3 has left its ISRs long before the other disks are full."""
    cluster.create("orders")
    transactions = [Producer({**cluster.client, "transactional.id": name}) for name in ("committed", "aborted")]
    for index, producer in enumerate(transactions):
        producer.init_transactions(WAIT_S)
        producer.begin_transaction()
        producer.produce("orders", b"open", partition=index)
        producer.flush(WAIT_S)
    if fills_one_first:
        keep_full(cluster.members[2])
        cluster.wait_for_isr("orders", {1, 2})
    acknowledged = cluster.write_until_full("orders")
    transactions[0].commit_transaction(WAIT_S)
    transactions[1].abort_transaction(WAIT_S)
    cluster.drain("orders", "the first group of the cluster", acknowledged | {(0, 0)})

    for member, end in zip(cluster.members, (KstoreServer.stop, KstoreServer.kill), strict=False):
        end(member)
        member.start()
        cluster.wait_for_isr("orders", {1, 2} if fills_one_first else {1, 2, 3}, allows_more=True)
    cluster.drain("orders", "after the restarts", acknowledged)
    assert all(map(is_full, cluster.members))
    cluster.kstore("topics empty orders")
    wait_until(lambda: not any(map(is_full, cluster.members[:2])), timeout=WAIT_S, what="space", interval=0.1)


def check_ways_out(cluster: SmallCluster) -> None:
    """Tries each row of the table in docs/failures/disks.md."""

    def delete_records(topic: str) -> None:
        ends = [TopicPartition(topic, index, -1) for index in range(len(ASSIGNMENT))]
        admin = AdminClient(cluster.client)  # It has no old leaders in its cache.
        for deletion in admin.delete_records(ends, operation_timeout=WAIT_S / 2).values():
            deletion.result(WAIT_S)

    def delete_other_files(_topic: str) -> None:
        for member in cluster.members:
            (member.log_directory / "other").unlink()

    ways: list[Callable[[str], None]] = [
        lambda topic: cluster.kstore(f"topics alter {topic} -c retention.ms=1"),
        lambda topic: cluster.kstore(f"topics alter {topic} -c retention.bytes=0"),
        delete_records,
        lambda topic: cluster.kstore(f"topics empty {topic}"),
        lambda topic: cluster.kstore(f"topics delete {topic}"),
        delete_other_files,
    ]
    cluster.create("kept")
    for member in cluster.members:
        (member.log_directory / "other").write_bytes(bytes(12 << 20))
    for number, free_space in enumerate(ways):
        cluster.create(topic := f"orders{number}")
        cluster.write_until_full(topic)
        cluster.wait_until_committed(topic)
        free_space(topic)
        cluster.wait_for_space()
