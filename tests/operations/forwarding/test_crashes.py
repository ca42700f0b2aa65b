"""`kstore forward` runs through kills and real power cuts of both sides, and every record is compared."""

import random
import subprocess
import sys
from collections import defaultdict
from contextlib import ExitStack

import pytest
from confluent_kafka import Consumer, TopicPartition

import kstore
from benchmarks.cloud_volume.volume import loop_volume
from tests.durable.machine import cut_power
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.timeout(amount(600, long=3600))]

TOPIC, PARTITIONS, WAIT_S = "forwarded", 3, 180
# It does not flush, so the forwarder has to.
WRITER = """
import itertools, os, sys, threading, kstore

with kstore.Log.open(sys.argv[1], durable=False, segment_bytes=100_000) as log:
    print(flush=True)
    for number in itertools.count():
        log.append(os.urandom(40), key=str(number % 11), headers=[("n", b"%d" % number)])
        threading.Event().wait(0.001)
"""


class Gateway:
    def __init__(self, path, bootstrap):
        self.path, self._bootstrap = path, bootstrap
        self.writer = self.forwarder = None

    @property
    def is_running(self):
        return self.writer is not None

    def start(self):
        if self.writer is None:
            self.writer = subprocess.Popen([sys.executable, "-c", WRITER, self.path], stdout=subprocess.PIPE)
            with self.writer.stdout:
                assert self.writer.stdout.readline()
        self.forwarder = self.forwarder or subprocess.Popen(self.command())

    def command(self):
        quick = ["-X", "reconnect.backoff.max.ms=200"]
        return [sys.executable, "-m", "kstore.cli.main", "forward", self.path, TOPIC, "-b", self._bootstrap, *quick]

    def kill(self, *names):
        for name in names or ("writer", "forwarder"):
            if (process := getattr(self, name)) is not None:
                process.kill()
                process.wait()
                setattr(self, name, None)

    def signal(self, number):
        assert (self.writer.poll(), self.forwarder.poll()) == (None, None)
        self.writer.send_signal(number)
        self.forwarder.send_signal(number)

    def wait_for_random_moment(self, chance):
        """The first life may end before the first transaction, and the later ones end around another."""

        def wait_for(offset_of, count):
            def is_reached():
                assert self.forwarder.poll() is None
                return offset_of() >= wanted

            wanted = offset_of() + count
            wait_until(is_reached, timeout=WAIT_S, what="the gateway continues", interval=0.005)

        with kstore.Log.open(self.path, readonly=True) as log:
            wait_for(lambda: log.cursor(path=f"{log.path}/forward-{TOPIC}.cursor").offset, chance.random() < 0.8)
            wait_for(lambda: log.end_offset, chance.randrange(600))

    def finish_and_compare(self):
        self.kill()
        subprocess.run([*self.command(), "--exit-at-end"], check=True, timeout=WAIT_S)
        stored, arrived = defaultdict(list), defaultdict(list)
        with kstore.Log.open(self.path) as log:
            for record in log:
                stored[record.key].append((record.value, list(record.headers), record.timestamp))
        consumer = Consumer({"bootstrap.servers": self._bootstrap, "group.id": "g", "enable.partition.eof": True})
        consumer.assign([TopicPartition(TOPIC, number, 0) for number in range(PARTITIONS)])

        def has_all():
            for each in consumer.consume(10_000, 0.2):
                if not each.error():
                    arrived[each.key()].append((each.value(), each.headers(), each.timestamp()[1]))
            return sum(map(len, arrived.values())) >= sum(map(len, stored.values()))

        wait_until(has_all, timeout=WAIT_S, what="all records")
        has_all()
        consumer.close()
        assert stored
        assert arrived == stored


@pytest.mark.fuse
def test_no_record_is_lost_or_repeated(tmp_path):
    chance = random.Random(amount(0, long=random.randrange(1000)))
    with ExitStack() as stack:
        edge, centre = (stack.enter_context(loop_volume(1, "ext4")) for _ in range(2))
        server = KstoreServer(centre.path / "data", overrides={"transaction.state.log.num.partitions": "1"})
        server.log_file = tmp_path / "server.log"
        stack.enter_context(server)
        with WireClient(server.port) as client:
            create_topic(client, TOPIC, PARTITIONS)
        stack.callback((gateway := Gateway(edge.path / "log", server.bootstrap)).kill)
        faults = ["forwarder", "writer", "power of the gateway", "broker", "power of the broker"] * amount(1, long=20)
        for fault in chance.sample(faults, len(faults)):
            gateway.start()
            gateway.wait_for_random_moment(chance)
            if fault == "power of the gateway":
                cut_power([gateway], [edge])
            elif fault == "power of the broker":
                cut_power([server], [centre])
            elif fault == "broker":
                server.kill()
            else:
                gateway.kill(fault)
            if not server.is_running:
                server.start()
        gateway.finish_and_compare()


@pytest.mark.kafka
def test_kafka_gets_each_record_once(tmp_path, kafka_4):
    with WireClient(kafka_4.port) as client:
        create_topic(client, TOPIC, PARTITIONS)
    chance, gateway = random.Random(0), Gateway(tmp_path / "log", kafka_4.bootstrap)
    try:
        for _ in range(amount(3, long=40)):
            gateway.start()
            gateway.wait_for_random_moment(chance)
            gateway.kill("forwarder")
        gateway.finish_and_compare()
    finally:
        gateway.kill()
