"""A durable broker loses power on real file systems, while librdkafka writes, commits and runs transactions."""

import random
import re
import signal
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import count

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

import kstore
from benchmarks.cloud_volume.volume import cloud_volume
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.fuse, pytest.mark.timeout(amount(1200, long=3600))]

PARTITIONS = 12
WAIT_S = 120
# Before a start has recovered the logs, `verify` also reports an interrupted append, and the files that no flush syncs
# because the recovery rebuilds them.
BEFORE_RECOVERY = ("torn", "index", "timeindex", "txnindex", "snapshot")
QUICK = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 50, "retry.backoff.max.ms": 100, "log_level": 0}


class Clients:
    """They outlive the broker, so a lost record shows as an offset that is acknowledged twice, or read with a gap."""

    def __init__(self, bootstrap):
        self.settings = {"bootstrap.servers": bootstrap, **QUICK}
        self.stopping = threading.Event()
        self.acknowledged, self.committed, self.offset = [], [], 0

    @property
    def progress(self):
        return len(self.acknowledged), len(self.committed), self.offset

    def produce(self):
        def note(error, message):
            self.acknowledged.append(error or (message.partition(), message.offset(), message.value()))

        producer, numbers = Producer(self.settings | {"enable.idempotence": True, "linger.ms": 2}), count()
        while not self.stopping.is_set():
            while len(producer) < 30:
                producer.produce("records", b"%0200d" % (number := next(numbers)), str(number), on_delivery=note)
            producer.poll(0.01)
        assert not producer.flush(WAIT_S)

    def transact(self):
        producer = Producer(self.settings | {"transactional.id": "t", "transaction.timeout.ms": 300_000})
        producer.init_transactions(WAIT_S)
        for number in count():
            if self.stopping.is_set():
                return
            producer.begin_transaction()
            for partition in range(2):
                producer.produce("orders", b"%d" % number, partition=partition)
            assert not producer.flush(WAIT_S)
            if number % 4:
                producer.commit_transaction(WAIT_S)
                self.committed.append(b"%d" % number)
            else:
                producer.abort_transaction(WAIT_S)

    def commit(self):
        consumer, partition = Consumer(self.settings | {"group.id": "g"}), TopicPartition("records", 0)
        while not self.stopping.is_set():
            with suppress(KafkaException):
                (found,) = consumer.committed([partition], WAIT_S)
                assert found.error or max(found.offset, 0) >= self.offset, "a committed offset is lost"
                consumer.commit(offsets=[TopicPartition("records", 0, self.offset + 1)], asynchronous=False)
                self.offset += 1
        consumer.close()

    def read(self, topic, partitions):
        consumer = Consumer(self.settings | {"group.id": "reader", "enable.partition.eof": True})
        consumer.assign([TopicPartition(topic, number, 0) for number in range(partitions)])
        found, ended = [], set()
        while len(ended) < partitions:
            message = consumer.poll(WAIT_S)
            if message.error():
                assert message.error().code() == KafkaError._PARTITION_EOF
                ended.add(message.partition())
            else:
                found.append((message.partition(), message.offset(), message.value()))
        consumer.close()
        return sorted(found)


@pytest.mark.parametrize("file_system", ["ext4", "xfs"])
def test_nothing_is_lost_and_no_alarm_is_raised(file_system, tmp_path):
    chance, replays = random.Random(file_system), 0
    with cloud_volume(1, file_system) as volume:
        overrides = {"offsets.topic.num.partitions": "2", "transaction.state.log.num.partitions": "2"}
        server = KstoreServer(volume.path / "data", overrides=overrides, options=["--durable"])
        server.log_file = tmp_path / "server.log"
        clients = Clients(server.bootstrap)

        def wait_for_progress():
            def has_progressed():
                for each in filter(lambda each: each.done(), running):
                    each.result()
                return all(now >= least for now, least in zip(clients.progress, wanted, strict=True))

            wanted = [each + chance.randint(1, most) for each, most in zip(clients.progress, (3000, 5, 5), strict=True)]
            wait_until(has_progressed, timeout=WAIT_S, what="all clients go on")

        with server, ThreadPoolExecutor() as threads:
            with WireClient(server.port) as client:
                create_topic(client, "records", PARTITIONS, {"segment.bytes": str(1 << 20)})
                create_topic(client, "orders", 2)
            running = [threads.submit(each) for each in (clients.produce, clients.transact, clients.commit)]
            try:
                for life in range(amount(3, long=100)):
                    if life % 10 != 9:  # Otherwise the power may fail while the journal is created.
                        wait_until(
                            lambda: "journal is ready" in server.log_text().rpartition("ready version")[2],
                            timeout=WAIT_S,
                            what="the journal is ready",
                        )
                        wait_for_progress()
                    server.signal(signal.SIGSTOP)
                    volume.cut_power()
                    server.kill()
                    volume.mount_again()
                    damage = {each.code for each in kstore.verify(server.log_directory) if each.is_damage}
                    assert damage <= {"journal", *BEFORE_RECOVERY}
                    replays += "journal" in damage
                    server.start()
                wait_for_progress()
            finally:
                clients.stopping.set()
                if not server.is_running:
                    server.start()  # The clients cannot end without it.
            for each in running:
                each.result()
            assert clients.read("records", PARTITIONS) == sorted(clients.acknowledged)
            assert [value for _, _, value in clients.read("orders", 2)] == 2 * clients.committed
            server.stop()
        errors = [line for line in server.log_text().splitlines() if "level=ERROR" in line]
        # A thread that has not stopped yet can notice that the disk has lost its power.
        assert [line for line in errors if not re.search("is offline: flushing .*Input/output error", line)] == []
        assert replays == server.log_text().count("the journal has restored") > 0
        assert not [each for each in kstore.verify(server.log_directory) if each.is_damage]
