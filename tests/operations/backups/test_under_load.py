"""Backups of a broker beside transactions, compaction, retention, a group and a queue. Each is restored and checked.

Transaction n writes n to both partitions of `pairs` and to one key of `latest`, and commits the offset of a group.
"""

import shutil
import threading
from concurrent.futures import ThreadPoolExecutor
from itertools import count

import pytest
from confluent_kafka import Consumer, Producer, TopicPartition

import kstore
from tests.embedded.logs import damage_in, wait_for
from tests.embedded.queues.jobs import drain
from tests.marks import slow

KEYS = 20
# Without a limit, each backup on a slow machine would make the next one longer.
TRANSACTIONS_PER_BACKUP = 40
CONFIG = {
    "offsets.topic.num.partitions": "1",
    "offsets.topic.segment.bytes": "10000",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.segment.bytes": "10000",
    "log.cleaner.backoff.ms": "50",
    "log.retention.check.interval.ms": "100",
    "log.segment.delete.delay.ms": "0",
}


def is_aborted(number):
    return number % 7 == 3


def clients_of(broker):
    """The new producer ends the transaction that a restored broker has open."""
    common = {"bootstrap.servers": broker.bootstrap_servers, "retry.backoff.ms": 5}
    producer = Producer({**common, "transactional.id": "writer", "linger.ms": 0})
    producer.list_topics(timeout=60)
    producer.init_transactions(60)
    return producer, Consumer({**common, "group.id": "readers"})


class Load:
    def __init__(self, broker):
        self.broker, self.ended = broker, threading.Event()
        self.may_run = threading.Event()
        self.may_run.set()
        self.committed = self.appended = self.done = -1
        self.last_transaction = float("inf")
        broker.create("pairs", partitions=2, segment_bytes=20_000)
        broker.create("latest", cleanup_policy="compact", segment_bytes=1000, min_cleanable_dirty_ratio=0.01)
        broker.create("recent", segment_bytes=1000, retention_bytes=3000)
        broker.create("jobs", segment_bytes=1000)

    def transact(self):
        producer, consumer = clients_of(self.broker)
        for number in count():
            while number > self.last_transaction and not self.ended.wait(0.01):
                pass
            producer.begin_transaction()
            for topic, partition in (("pairs", 0), ("latest", 0), ("pairs", 1)):
                producer.produce(topic, str(number), str(number % KEYS), partition=partition)
            producer.flush()
            offsets = [TopicPartition("pairs", 0, number)]
            producer.send_offsets_to_transaction(offsets, consumer.consumer_group_metadata(), 60)
            if is_aborted(number):
                producer.abort_transaction(60)
            else:
                producer.commit_transaction(60)
                self.committed = number
            if self.ended.is_set():
                break
        consumer.close()

    def work(self):
        jobs, recent = self.broker.log("jobs"), self.broker.log("recent")
        with jobs.queue("worker") as queue:
            while self.may_run.wait() and not self.ended.wait(0.01):
                recent.append(str(recent.end_offset))
                self.appended = jobs.append("job")
                if self.appended > 5:
                    with queue.take() as job:
                        self.done = job.offset
                if self.appended % 20 == 19:
                    jobs.delete_finished("worker")


def check(directory, committed, appended, done):
    assert not damage_in(directory)
    with kstore.Broker(directory, config=CONFIG) as broker:
        _, consumer = clients_of(broker)
        [stored] = consumer.committed([TopicPartition("pairs", 0)], 60)
        consumer.close()
        assert stored.offset >= committed
        numbers = [number for number in range(stored.offset + 1) if not is_aborted(number)]
        for partition in range(2):
            records = broker.log("pairs", partition).read(isolation="read_committed")
            assert [int(record.value) for record in records] == numbers
        assert broker.log("latest").table() == {b"%d" % (number % KEYS): b"%d" % number for number in numbers}
        jobs = broker.log("jobs")
        left = drain(jobs.queue("worker"))
        assert left == list(range(left[0], jobs.end_offset))
        assert left[0] <= done + 1
        assert left[-1] >= appended


@pytest.mark.timeout(1200)
@pytest.mark.parametrize("backups", [1, slow(50)])
def test_each_backup_of_a_busy_broker_is_consistent(tmp_path, backups):
    with kstore.Broker(tmp_path / "data", config=CONFIG) as broker, ThreadPoolExecutor() as threads:
        load = Load(broker)
        running = [threads.submit(load.transact), threads.submit(load.work)]
        try:
            wait_for(lambda: broker.log("latest")._source.clean_offset() > 0 and broker.log("recent").start_offset > 0)
            for _ in range(backups):
                load.may_run.set()
                committed, appended = load.committed, load.appended
                load.last_transaction = committed + TRANSACTIONS_PER_BACKUP
                kstore.backup(tmp_path / "data", tmp_path / "backup")
                load.may_run.clear()
                done = load.done
                with kstore.Log.open(tmp_path / "backup" / "recent-0", readonly=True) as recent:
                    assert [int(each.value) for each in recent] == list(range(recent.start_offset, recent.end_offset))
                    assert recent.end_offset > appended
                check(shutil.copytree(tmp_path / "backup", tmp_path / "restored"), committed, appended, done)
                shutil.rmtree(tmp_path / "restored")
        finally:
            load.ended.set()
            load.may_run.set()
            for each in running:
                each.result()
