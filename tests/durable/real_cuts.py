"""Power cuts on real file systems, and librdkafka clients that write, commit and run transactions through them."""

import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from itertools import count
from pathlib import Path

from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

import kstore
from tests.judge.java import wait_until
from tests.judge.librdkafka_settings import NO_REBOOTSTRAP

PARTITIONS = 12
WAIT_S = 120
# Before a start has recovered the logs, `verify` also reports an interrupted append, and the files that no flush syncs
# because the recovery rebuilds them.
BEFORE_RECOVERY = ("torn", "index", "timeindex", "txnindex", "snapshot")
AFTER_A_CUT = {"journal", *BEFORE_RECOVERY}
QUICK = {"reconnect.backoff.ms": 20, "reconnect.backoff.max.ms": 50, "retry.backoff.max.ms": 100, "log_level": 0}


class Clients:
    """They outlive the broker, so a lost record shows as an offset that is acknowledged twice, or read with a gap."""

    def __init__(self, bootstrap, patience_s=WAIT_S):
        """The producers wait for an absent broker for `patience_s`, which a broker limits to 900 s in a transaction."""
        self._patience_s = patience_s
        self._timeout_ms = max(300, patience_s) * 1000
        self.settings = {"bootstrap.servers": bootstrap, **QUICK, **NO_REBOOTSTRAP}
        self.stopping = threading.Event()
        self.acknowledged, self.committed, self.offset = [], [], 0
        self._running = []

    @contextmanager
    def running(self):
        with ThreadPoolExecutor() as threads:
            self._running = [threads.submit(each) for each in (self.produce, self.transact, self.commit)]
            try:
                yield
            finally:
                self.stopping.set()
        for each in self._running:
            each.result()

    @property
    def progress(self):
        return len(self.acknowledged), len(self.committed), self.offset

    def wait_for_progress(self, chance, most=(3000, 5, 5)):
        """Waits for a random number of further records, transactions and commits."""

        def has_progressed():
            for each in filter(lambda each: each.done(), self._running):
                each.result()
            return all(now >= least for now, least in zip(self.progress, wanted, strict=True))

        wanted = [each + chance.randint(min(1, limit), limit) for each, limit in zip(self.progress, most, strict=True)]
        wait_until(has_progressed, timeout=WAIT_S, what="all clients continue", interval=0.005)

    def check(self, ignored=None):
        """The topics have exactly what was acknowledged, apart from records with the value `ignored`."""
        found = [each for each in self.read("records", PARTITIONS) if each[2] != ignored]
        assert not [each for each in self.acknowledged if isinstance(each, KafkaError)]
        # librdkafka reports no offset if it concludes from a later response that a batch was written.
        unplaced = {value for _, offset, value in self.acknowledged if offset is None}
        assert len(found) == len(self.acknowledged)
        assert {(index, None if value in unplaced else offset, value) for index, offset, value in found} == set(
            self.acknowledged
        )
        assert [value for _, _, value in self.read("orders", 2)] == 2 * self.committed

    def produce(self):
        def note(error, message):
            self.acknowledged.append(error or (message.partition(), message.offset(), message.value()))

        own = {"enable.idempotence": True, "linger.ms": 2, "message.timeout.ms": self._timeout_ms}
        producer, numbers = Producer(self.settings | own), count()
        while not self.stopping.is_set():
            while len(producer) < 30:
                producer.produce("records", b"%0200d" % (number := next(numbers)), str(number), on_delivery=note)
            producer.poll(0.01)
        assert not producer.flush(WAIT_S)

    def transact(self):
        producer = Producer(self.settings | {"transactional.id": "t", "transaction.timeout.ms": self._timeout_ms})
        producer.init_transactions(WAIT_S)
        for number in count():
            if self.stopping.is_set():
                return
            producer.begin_transaction()
            for partition in range(2):
                producer.produce("orders", b"%d" % number, partition=partition)
            assert not producer.flush(self._patience_s)
            if number % 4:
                producer.commit_transaction(self._patience_s)
                self.committed.append(b"%d" % number)
            else:
                producer.abort_transaction(self._patience_s)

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


def run_kstore(*arguments):
    subprocess.run([Path(sys.executable).with_name("kstore"), *arguments], check=True, timeout=WAIT_S)


def damage_of(server):
    return {each.code for each in kstore.verify(server.log_directory) if each.is_damage}


def errors_in(output):
    return [line for line in output.splitlines() if "level=ERROR" in line]
