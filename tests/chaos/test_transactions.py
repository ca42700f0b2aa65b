"""Late EndTxn requests: at transaction version 0 they end the next transaction, at version 2 they do no harm."""

import os
import time
from collections import Counter
from collections.abc import Callable

import pytest
from confluent_kafka.admin import AdminClient, NewTopic

from kstore.errors import InvalidProducerEpochError, ProducerFencedError
from tests.chaos.checker import anomalies, exposed_anomalies
from tests.chaos.cluster import CLIENTS
from tests.chaos.history import ABORTED, COMMITTED, History
from tests.chaos.late_end_requests import LateEndRequests, LateEndWatcher
from tests.chaos.load import AssignReader, Where, read_everything
from tests.chaos.network import Network
from tests.chaos.transactional_load import JavaTransactions
from tests.fix_kstore import StartKstore
from tests.judge.features import set_transaction_version
from tests.judge.home import KAFKA_4
from tests.judge.java import free_port, wait_until
from tests.judge.kstore import KstoreServer

pytestmark = pytest.mark.kafka

PARTITIONS = 3
ROUNDS = 2
# The duration of `make chaos-version-2`.
MINUTES = float(os.environ.get("KSTORE_CHAOS_MINUTES", "0"))
# A late request comes within this time after the first response of a transaction, before the producer can end it.
DELAY_S = 0.003


class Scene:
    """One broker, a Java producer that writes transactions, and a reader."""

    def __init__(self, start_kstore: StartKstore, network: Network, *, transaction_version: int, java: str) -> None:
        port = free_port()
        self.network = network
        self.late = LateEndRequests(port)
        door = network.door("broker", port, source=CLIENTS, watch=lambda: LateEndWatcher(self.late))
        settings = {
            "advertised.listeners": f"PLAINTEXT://127.0.0.1:{door}",
            "offsets.topic.num.partitions": "1",
            "transaction.state.log.num.partitions": "1",
        }
        self.server: KstoreServer = start_kstore(port=port, overrides=settings)
        if transaction_version:
            set_transaction_version(port, transaction_version)
        self.where = Where(f"127.0.0.1:{door}", "orders", PARTITIONS)
        admin = AdminClient({"bootstrap.servers": self.where.bootstrap})
        admin.create_topics([NewTopic(self.where.topic, PARTITIONS, 1)])[self.where.topic].result()
        network.slow(CLIENTS, "broker", DELAY_S)
        self.history = History(end_requests=self.late.found)
        self.writer = JavaTransactions(self.history, "java", self.where, per_second=100, version=java, is_killed=False)

    def run(self, faults: Callable[[], None]) -> History:
        reader = AssignReader(self.history, "reader", self.where)
        for worker in (self.writer, reader):
            worker.start()
        faults()
        for worker in (self.writer, reader):
            worker.stop()
        read_everything(self.history, "final reader", self.where)
        return self.history

    def wait_for_progress(self) -> None:
        wanted = self.writer.acked + 200
        wait_until(lambda: self.writer.acked >= wanted, timeout=180, what="more transactions are committed")


@pytest.mark.slow
@pytest.mark.timeout(60 * MINUTES + 600)
def test_late_requests_end_no_transaction_at_version_2(start_kstore: StartKstore) -> None:
    deadline = time.monotonic() + 60 * MINUTES
    check_history_at_version_2(start_kstore, ROUNDS)
    while time.monotonic() < deadline:
        check_history_at_version_2(start_kstore, 5 * ROUNDS)


def check_history_at_version_2(start_kstore: StartKstore, rounds: int) -> None:
    with Network(pids=dict) as network:
        scene = Scene(start_kstore, network, transaction_version=2, java=KAFKA_4)

        def kill_and_disconnect() -> None:
            for _ in range(rounds):
                scene.wait_for_progress()
                scene.server.kill()
                scene.server.start()
                scene.wait_for_progress()
                network.reset(CLIENTS, "broker")
                network.heal()
                network.slow(CLIENTS, "broker", DELAY_S)
            scene.wait_for_progress()

        history = scene.run(kill_and_disconnect)
    scene.server.kill()
    assert anomalies(history) == []
    assert exposed_anomalies(history) == []
    outcomes = Counter(transaction.outcome for transaction in history.transactions)
    assert min(outcomes[COMMITTED], outcomes[ABORTED]) > 20, outcomes
    # These late requests arrived while the next transaction was open.
    refused = scene.late.error_codes[ProducerFencedError.code] + scene.late.error_codes[InvalidProducerEpochError.code]
    assert refused > 20, scene.late.error_codes
    print(f"{rounds} kills, {dict(outcomes)}, {refused} late requests refused", flush=True)


@pytest.mark.extended
def test_late_requests_end_the_next_transaction_at_version_0(start_kstore: StartKstore) -> None:
    """This shows that the test for version 2 can detect the harm of a late request."""
    with Network(pids=dict) as network:
        scene = Scene(start_kstore, network, transaction_version=0, java="3.9.1")

        def has_aborted_read() -> bool:
            # Most late requests do no harm, because the producer ends the transaction in the same way. Other kinds of
            # anomalies may disappear when the reader catches up.
            return any(each.kind == "aborted-read" for each in exposed_anomalies(scene.history))

        history = scene.run(lambda: wait_until(has_aborted_read, timeout=240, what="a late commit", interval=0.2))
    assert anomalies(history) == []
    assert has_aborted_read()
