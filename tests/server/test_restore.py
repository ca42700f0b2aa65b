"""The procedures of docs/failures/restore.md for a broker on its own."""

import shutil

import pytest

import kstore
from kstore.clock import ManualClock
from kstore.cluster.metadata_log.metadata_log import MetadataLog
from kstore.errors import KafkaStorageError
from tests.fix_broker import batch
from tests.judge.java import wait_until
from tests.server.handlers.test_produce import producer
from tests.server.transactions.test_power_cut import OVERRIDES, forget_flushes, initialized
from tests.server.transactions.test_transactions import TransactionalProducer, committed_values

METADATA_LOG = "__cluster_metadata-0"


class Machine:
    """Runs one broker at a time on the same directory."""

    def __init__(self, start_broker, tmp_path):
        self.data, self._backup = tmp_path / "data", tmp_path / "backup"
        self._start_broker, self._clock = start_broker, ManualClock()
        self.start()
        self.client.create_topic("orders")

    def start(self):
        self._clock.advance(seconds=1)
        self.broker = self._start_broker(overrides=OVERRIDES, clock=self._clock)
        self.client = self.broker.connect()

    def back_up(self):
        self.broker.stop()
        shutil.copytree(self.data, self._backup)
        self.start()

    def restore(self, part, *, as_power_cut=False):
        self.broker.stop()
        shutil.rmtree(self.data / part)
        shutil.copytree(self._backup / part, self.data / part)
        if as_power_cut:
            forget_flushes(self.data)
        self.start()

    def crash(self):
        self.broker.stop()
        (self.data / ".kafka_cleanshutdown").unlink()
        self.start()

    def leader_epoch(self):
        return self.broker.call(lambda app: app.context.replicas.get("orders", 0).leader_epoch)


@pytest.fixture
def machine(start_broker, tmp_path):
    return Machine(start_broker, tmp_path)


def commit(client, value):
    writer = initialized(client)
    writer.add(0)
    assert writer.produce(0, value) == 0
    assert writer.end(commit=True) == 0


@pytest.mark.parametrize("part", ["", METADATA_LOG], ids=["directory", "metadata log"])
def test_producer_id_is_not_given_twice(machine, part):
    machine.back_up()
    old = producer(machine.client)
    machine.restore(part)
    new = producer(machine.client)
    for value, producer_id in ((b"old", old), (b"new", new)):
        machine.client.produce("orders", batch(value, producer_id=producer_id, producer_epoch=0, base_sequence=0))
    assert machine.client.values("orders") == [b"old", b"new"]


def test_restored_metadata_log_lowers_no_leader_epoch_and_no_coordinator_epoch(machine):
    TransactionalProducer(machine.client)
    machine.back_up()
    for _ in range(3):
        machine.crash()
    commit(machine.client, b"before")
    wait_until(lambda: committed_values(machine.client) == [b"before"], timeout=20, what="the first commit")
    epoch = machine.leader_epoch()
    machine.restore(METADATA_LOG)
    assert machine.leader_epoch() > epoch == 3
    commit(machine.client, b"after")
    wait_until(lambda: committed_values(machine.client) == [b"before", b"after"], timeout=20, what="both commits")


def test_restored_metadata_log_that_cannot_be_written_stops_the_start(machine, monkeypatch):
    def refuse(*_arguments, **_options):
        raise KafkaStorageError("No space left on device")

    machine.back_up()
    machine.crash()
    assert machine.client.produce("orders", batch(b"in epoch 1")).error_code == 0
    with monkeypatch.context() as full_disk:
        full_disk.setattr(MetadataLog, "append", refuse)
        with pytest.raises(KafkaStorageError, match="No space"):
            machine.restore(METADATA_LOG)
    machine.start()
    assert machine.leader_epoch() == 2


def test_restored_metadata_log_keeps_the_records_of_newer_topics(machine):
    machine.back_up()
    machine.client.create_topic("newer")
    machine.client.produce("newer", batch(b"kept"))
    machine.restore(METADATA_LOG)
    (stray,) = machine.data.glob("newer-0.*-stray")
    with kstore.Log.open(shutil.copytree(stray, machine.data.parent / "newer-0"), readonly=True) as log:
        assert [record.value for record in log.read()] == [b"kept"]


@pytest.mark.parametrize("is_open", [False, True], ids=["committed", "open"])
def test_older_coordinator_log_gives_no_producer_epoch_twice(machine, is_open):
    """With the same epoch, the next batch would count as a duplicate."""
    TransactionalProducer(machine.client)
    machine.back_up()
    lost = initialized(machine.client)
    lost.add(0)
    assert lost.produce(0, b"before") == 0
    kept = [] if is_open else [b"before"]
    if not is_open:
        lost.end(commit=True)
        wait_until(lambda: committed_values(machine.client) == kept, timeout=20, what="the first commit")
    machine.restore("__transaction_state-0", as_power_cut=True)
    commit(machine.client, b"after")
    wait_until(lambda: committed_values(machine.client) == [*kept, b"after"], timeout=20, what="the last commit")
