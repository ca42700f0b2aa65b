"""The source, the backup and the store are killed at random moments. Each point has what was acknowledged by then."""

import random
import shutil
import subprocess
import sys
import time
from contextlib import ExitStack

import pytest
from confluent_kafka import Consumer, TopicPartition

import kstore
from kstore.operations.backups.points.history import History
from tests.durable.real_cuts import PARTITIONS, WAIT_S, Clients
from tests.embedded.logs import damage_in, wait_for
from tests.fix_minio import Minio, SeaweedFs, use_environment
from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.marks import amount

pytestmark = [pytest.mark.extended, pytest.mark.timeout(amount(900, long=3600))]

CONFIG = {"offsets.topic.num.partitions": "1", "transaction.state.log.num.partitions": "1"}


class Watched(Clients):
    """Notes at which time the clients had come how far."""

    def __init__(self, bootstrap):
        super().__init__(bootstrap)
        self.marks = []

    @property
    def progress(self):
        self.marks.append((progress := super().progress, time.time_ns() // 10**6 + 1))
        return progress


def check_point(directory, clients, source, time_ms):
    records, transactions, offset = max((each for each, at_ms in clients.marks if at_ms <= time_ms), default=(0, 0, 0))
    assert not damage_in(directory)
    with kstore.Broker(directory, config=CONFIG) as broker:
        logs = [list(broker.log("records", number)) for number in range(PARTITIONS)]
        for number, log in enumerate(logs):
            assert log == list(source.log("records", number).read(until=len(log)))
        assert all(at is None or at < len(logs[number]) for number, at, _ in clients.acknowledged[:records])

        def has_whole_transactions():
            one, other = ([each.value for each in broker.log("orders", number)] for number in range(2))
            return one == other == clients.committed[: len(one)] and len(one) >= transactions

        wait_for(has_whole_transactions)  # The start completes a commit that was under way.
        consumer = Consumer({"bootstrap.servers": broker.bootstrap_servers, "group.id": "g"})
        assert max(consumer.committed([TopicPartition("records", 0)], WAIT_S)[0].offset, 0) >= offset
        consumer.close()


@pytest.mark.parametrize(
    "kind", [pytest.param(Minio, marks=pytest.mark.minio), pytest.param(SeaweedFs, marks=pytest.mark.seaweedfs)]
)
def test_every_point_has_what_was_acknowledged(tmp_path, monkeypatch, kind):
    chance = random.Random(amount(0, long=random.randrange(1000)))
    with ExitStack() as stack:
        store = stack.enter_context(kind(tmp_path / "store"))
        use_environment(monkeypatch, store.environment)
        history = History(address := store.new_bucket(), endpoint=None, region=None)
        server = stack.enter_context(KstoreServer(tmp_path / "data", overrides=CONFIG))
        with WireClient(server.port) as client:
            create_topic(client, "records", PARTITIONS, {"segment.bytes": "50000"})
            create_topic(client, "orders", 2)
        command = [sys.executable, "-m", "kstore.cli.main", "log", "backup", server.log_directory, address]
        backup, clients = subprocess.Popen([*command, "--every", "100ms"]), Watched(server.bootstrap)
        stack.callback(lambda: backup.kill() or backup.wait())

        def wait_for_point():
            def has_new_point():
                assert backup.poll() is None
                return clients.progress and len(history.sequences()) > count

            count = len(history.sequences())
            wait_until(has_new_point, timeout=WAIT_S, what="a new point", interval=0.1)

        # Each point is restored in full, so the time grows with the square of this number.
        faults = ["source", "backup", "store"] * amount(1, long=5)
        with clients.running():
            for fault in chance.sample(faults, len(faults)):
                wait_for_point()
                clients.wait_for_progress(chance)
                if fault == "source":
                    server.kill()
                    server.start()
                elif fault == "store":
                    store.stop()
                    store.start()
                else:
                    backup.kill()
                    backup.wait()
                    backup = subprocess.Popen([*command, "--every", "100ms"])
            wait_for_point()
        backup.kill()
        backup.wait()
        clients.marks.append((clients.progress, time.time_ns() // 10**6))
        subprocess.run(command, check=True)

        with kstore.LogStore.open(server.log_directory, readonly=True) as source:
            for header in map(history.read_header, history.sequences()):
                assert kstore.restore(address, tmp_path / "restored", at=header.time_ms).timestamp_ms == header.time_ms
                check_point(tmp_path / "restored", clients, source, header.time_ms)
                shutil.rmtree(tmp_path / "restored")
