"""Three brokers with disks of 500 MB take 5 GB through MinIO, and a new cluster restores it from there.

`KSTORE_TIERED_GB` sets another amount.
"""

import os
import shutil
import struct
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from itertools import count
from random import Random

import pytest
from confluent_kafka import Consumer, KafkaError, KafkaException, Producer, TopicPartition

from kstore.client.stores.opening import open_store
from kstore.remote.manifest import decode_manifest
from tests.chaos.cluster import MISTAKES
from tests.chaos.disk import small_disk, why_no_small_disk
from tests.fix_minio import Minio, use_environment
from tests.judge.java import wait_until
from tests.judge.kafka import ZooKeeper
from tests.judge.kstore import KstoreServer

pytestmark = [
    pytest.mark.kafka,
    pytest.mark.minio,
    pytest.mark.slow,
    pytest.mark.timeout(1800),
    pytest.mark.skipif(why_no_small_disk() is not None, reason=str(why_no_small_disk())),
]

TOTAL_BYTES = float(os.environ.get("KSTORE_TIERED_GB", 5)) * 1e9
DISK_MIB, PARTITIONS, LOCAL_BYTES, SEGMENT_BYTES = 476, 3, 20_000_000, 32 << 20
RECORD_BYTES, RECORDS = 20_000, 450  # of a transaction
NUMBER = struct.Struct(">q")
NOISE = Random(1).randbytes(2 * RECORD_BYTES)
SETTINGS = {
    "zookeeper.session.timeout.ms": "6000",
    "replica.lag.time.max.ms": "10000",
    "replica.fetch.backoff.ms": "100",
    "default.replication.factor": "3",
    "min.insync.replicas": "2",
    "offsets.topic.num.partitions": "1",
    "offsets.topic.replication.factor": "3",
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "3",
    "transaction.state.log.min.isr": "2",
}


def value_of(number):
    position = number % RECORD_BYTES
    return NUMBER.pack(number) + NOISE[position : position + RECORD_BYTES - NUMBER.size]


def say(text):
    print(time.strftime("%X"), text, flush=True)


class Brokers:
    def __init__(self, servers):
        self.servers = servers
        self.bootstrap = ",".join(each.bootstrap for each in servers)

    def run(self, line):
        command = [sys.executable, "-m", "kstore.cli.main", *line.split(), "-b", self.bootstrap]
        done = subprocess.run(command, capture_output=True, text=True)
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout


def disk_of(server):
    return server.log_directory.with_name(f"{server.log_directory.name}-disk")


@contextmanager
def new_cluster(directory, minio, address):
    """Afterwards only the brokers' output is left."""
    with ExitStack() as stack:
        stack.callback(shutil.rmtree, directory / "zookeeper")
        zookeeper, servers = stack.enter_context(ZooKeeper(directory / "zookeeper")), []
        for number in (1, 2, 3):
            own = {"broker.id": str(number), "zookeeper.connect": zookeeper.connect}
            server = KstoreServer(directory / str(number), overrides=SETTINGS | own | minio.broker_settings(address))
            server.overrides["log.dirs"] = f"{stack.enter_context(small_disk(disk_of(server), DISK_MIB))}/logs"
            stack.callback(server.kill)
            server.start()
            servers.append(server)
        brokers = Brokers(servers)
        brokers.run(f"remote init {address}")
        yield brokers
        assert not [word for server in servers for word in MISTAKES if word in server.log_text()]


def persist(call):
    while True:
        try:
            return call(60)
        except KafkaException as error:
            if not error.args[0].retriable():
                raise


class Writer:
    """Aborts each seventh transaction. `committed` has the offset and the number of each record of the others."""

    def __init__(self, brokers):
        settings = {"transactional.id": "writer", "transaction.timeout.ms": 600_000, "log_level": 0}
        self._producer = Producer(settings | {"bootstrap.servers": brokers.bootstrap, "reconnect.backoff.max.ms": 500})
        self.committed = [[] for _ in range(PARTITIONS)]
        self.size, self.is_stopping = 0, False

    def run(self):
        persist(self._producer.init_transactions)
        for transaction in count():
            if self.size >= TOTAL_BYTES or self.is_stopping:
                return
            self._write(range(transaction * RECORDS, (transaction + 1) * RECORDS), commits=transaction % 7 > 0)

    def _write(self, numbers, *, commits):
        def on_delivery(error, message):
            assert error is None
            sent.append((message.partition(), message.offset(), *NUMBER.unpack_from(message.value())))

        producer, sent = self._producer, []
        producer.begin_transaction()
        for number in numbers:
            producer.produce("t", value_of(number), partition=number % PARTITIONS, on_delivery=on_delivery)
        assert producer.flush(180) == 0
        persist(producer.commit_transaction if commits else producer.abort_transaction)
        for partition, offset, number in sent if commits else ():
            self.committed[partition].append((offset, number))
            self.size += RECORD_BYTES


def read_all(brokers):
    settings = {"group.id": "checker", "enable.partition.eof": True, "check.crcs": True, "auto.offset.reset": "error"}
    settings |= {"bootstrap.servers": brokers.bootstrap, "enable.auto.commit": False, "fetch.queue.backoff.ms": 10}
    found, ended = [[] for _ in range(PARTITIONS)], set()
    with closing(Consumer(settings)) as consumer:
        consumer.assign([TopicPartition("t", index, -2) for index in range(PARTITIONS)])
        while len(ended) < PARTITIONS:
            message = consumer.poll(120)
            if (error := message.error()) is not None:
                assert error.code() == KafkaError._PARTITION_EOF, error
                ended.add(message.partition())
                continue
            (number,) = NUMBER.unpack_from(value := message.value())
            assert value == value_of(number)
            found[message.partition()].append((message.offset(), number))
    return found


def disturb(brokers, minio, writer, writing):
    """Each broker is killed, and MinIO is too: briefly, during an election, and until the disks are full."""

    def after(part):
        wanted = writer.size + part * TOTAL_BYTES
        wait_until(lambda: writer.size >= wanted or writing.done(), timeout=240, what="more transactions", interval=0.1)
        assert not writing.done(), writing.result()

    def is_stuck_on_full_disks():
        disks = [disk_of(each) for each in brokers.servers]
        return sum(shutil.disk_usage(each).free < 20e6 and not any(each.rglob("*.deleted")) for each in disks) >= 2

    for server in brokers.servers:
        after(0.1)
        brokers.run("cluster status --wait 120")
        say(f"{writer.size / 1e9:.1f} GB: a broker is killed")
        server.kill()
        if server is brokers.servers[0]:
            minio.stop()
        after(0.01)
        server.start()
        if minio.process is None:
            minio.start()
    after(0.05)
    say(f"{writer.size / 1e9:.1f} GB: MinIO is killed until the disks are full")
    minio.stop()
    wait_until(lambda: is_stuck_on_full_disks() or writing.done(), timeout=240, what="full disks", interval=0.5)
    minio.start()


def rejoin_with_empty_disk(brokers):
    """Returns the bytes that the broker has written until it is in sync."""
    brokers.run("cluster status --wait 120")
    server = brokers.servers[1]
    server.stop()
    shutil.rmtree(disk_of(server) / "logs")
    server.start()
    brokers.run("cluster status --wait 120")
    with open(f"/proc/{server.pid}/io") as counters:
        return int(counters.read().split("wchar:")[1].split()[0])


def archived_ends(address):
    store = open_store(address)
    keys = [each.name for each in store.list_files("") if each.name.endswith("/manifest")]
    return [decode_manifest(store.read(key, 1 << 26).content).end_offset for key in keys]


def test_small_disks_keep_a_long_history_that_outlives_the_cluster(tmp_path, monkeypatch):
    with Minio(tmp_path / "minio", tls=True) as minio:
        use_environment(monkeypatch, minio.environment)
        address = minio.new_bucket()
        with new_cluster(tmp_path / "first", minio, address) as brokers, ThreadPoolExecutor() as pool:
            limits = f"-c local.retention.bytes={LOCAL_BYTES} -c segment.bytes={SEGMENT_BYTES} -c retention.ms=-1"
            brokers.run(f"topics create t --partitions {PARTITIONS} -c remote.storage.enable=true {limits}")
            writing = pool.submit((writer := Writer(brokers)).run)
            try:
                disturb(brokers, minio, writer, writing)
                writing.result()
            finally:
                writer.is_stopping = True
            say(f"{writer.size / 1e9:.2f} GB are committed")
            copied = rejoin_with_empty_disk(brokers)
            say(f"the empty broker has written {copied / 1e6:.0f} MB")
            assert 0 < copied < DISK_MIB << 20
            brokers.run("topics elect preferred")
            assert read_all(brokers) == writer.committed
            say(f"all {sum(map(len, writer.committed))} records were read once\n{brokers.run('cluster status')}")

        pairs = zip(writer.committed, archived_ends(address), strict=True)
        archived = [[each for each in records if each[0] < end_offset] for records, end_offset in pairs]
        assert sum(map(len, archived)) * RECORD_BYTES >= writer.size - PARTITIONS * SEGMENT_BYTES
        with new_cluster(tmp_path / "second", minio, address) as brokers:
            brokers.run(f"remote restore {address} t")
            assert read_all(brokers) == archived
            say(f"all {sum(map(len, archived))} archived records were restored")
    shutil.rmtree(tmp_path / "minio")
