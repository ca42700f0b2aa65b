"""What a test could do with a broker in its own process, it can do with one in the child."""

import asyncio
import contextlib
import copy
import enum
import socket
from concurrent.futures import ThreadPoolExecutor
from datetime import timedelta
from pathlib import Path
from types import MappingProxyType
from unittest import mock

import pytest

import kstore
from kstore.errors import PartlyRefusedError
from kstore.testing import EphemeralBroker, EphemeralCluster, Fault, Snapshot, TopicRecord
from kstore.testing.child.channel import Channel
from tests.judge.java import wait_until
from tests.testing.helpers import new_producer, send


def test_objects_have_their_usual_classes(kstore_broker):
    fault = kstore_broker.faults.error("INVALID_RECORD", api="Produce", times=None)
    assert (type(kstore_broker), type(fault), type(kstore_broker.snapshot())) == (EphemeralBroker, Fault, Snapshot)
    assert send(new_producer(kstore_broker), "t", "v") == "INVALID_RECORD"
    assert (fault.count, fault.matched, fault.selector.api) == (1, 1, "Produce")
    fault.count = 7
    assert repr(fault).startswith("error('INVALID_RECORD', api='Produce', times=None) happened 7 times")
    assert not hasattr(fault, "typo")


def test_subclass_of_the_test_stays_in_its_process(process):
    class Shop(EphemeralBroker):
        def reset(self):
            super().reset()
            self.fill("products", ["tea"])

    with Shop(process=process) as shop:
        shop.fill("orders", [1])
        shop.reset()
        assert shop.topics == {"products": 1}


def test_arguments_may_have_classes_that_only_the_test_knows(new_kstore_broker):
    name, size = enum.StrEnum("Topic", {"ORDERS": "orders"}).ORDERS, enum.IntEnum("Size", {"TWO": 2}).TWO
    day = type("Day", (timedelta,), {})(days=1)
    broker = new_kstore_broker(config=MappingProxyType({"num.partitions": size}))
    broker.create_topic(name, partitions=size, retention_ms=day, cleanup_policy=(each for each in ["delete"]))
    broker.fill(name, [TopicRecord("v", headers={name: size}, partition=size - 1)])
    broker.assert_topic(name, [TopicRecord("v", headers={"orders": 2}, partition=1)])
    assert broker.time.pass_retention(name, seconds=3600) == 0


@pytest.mark.parametrize(
    "call",
    [
        lambda broker: broker.create_topic("t"),
        lambda broker: broker.create_topic("new", retention_ms=Path("a")),
        lambda broker: broker.create_topic("new", retention_ms=len),
        lambda broker: broker.fill("t", [bytes(2_000_000)]),
        lambda broker: broker.leader(),
        lambda broker: broker.leader("t", 7),
        lambda broker: broker.faults.delay(1, typo=1),
        lambda broker: broker.faults.stop_broker(mock.sentinel.id),
        lambda broker: broker.read("t", at_least=1, timeout_s=0),
        lambda broker: broker.read("t", isolation="typo"),
    ],
)
def test_errors_keep_their_classes_and_texts(call, two_modes):
    errors = []
    for broker in two_modes:
        with pytest.raises((kstore.KstoreError, TypeError, ValueError, AssertionError)) as raised:
            call(broker)
        errors.append((raised.type, str(raised.value), vars(raised.value)))
    assert errors[0] == errors[1]


@pytest.fixture(scope="module")
def two_modes():
    with EphemeralBroker() as here, EphemeralBroker(process=True) as there:
        for broker in (here, there):
            broker.create_topic("t")
        yield here, there


def test_error_with_its_own_constructor_and_notes_arrives():
    error = PartlyRefusedError({"t": kstore.InvalidConfigError("bad")})
    error.add_note("a note")
    ours, theirs = (Channel(each.detach()) for each in socket.socketpair())
    with contextlib.closing(ours), contextlib.closing(theirs):
        ours.send(error)
        found = theirs.receive()
    assert (type(found), str(found), found.__notes__) == (PartlyRefusedError, "bad", ["a note"])
    assert repr(found.refusals) == repr(error.refusals)


def test_port_in_use_is_the_same_error(kstore_broker, new_kstore_broker):
    with pytest.raises((OSError, kstore.ConfigError), match="in use"):
        new_kstore_broker(config={"listeners": f"PLAINTEXT://{kstore_broker.bootstrap_servers}"})


@pytest.mark.parametrize("kind", [EphemeralBroker, EphemeralCluster])
def test_snapshot_moves_between_the_modes(kind):
    with kind(tiered=True) as here, kind(tiered=True, process=True) as there:
        here.fill("t", ["a"])
        there.restore(here.snapshot())
        there.fill("t", ["b"])
        here.restore(copy.deepcopy(there.snapshot()))
        here.assert_topic("t", ["a", "b"])


def test_relative_paths_and_the_environment_are_those_of_the_test(
    kstore_broker, new_kstore_broker, tmp_path, monkeypatch
):
    monkeypatch.chdir(tmp_path)
    Path("users.csv").write_text("name\nann\n")
    kstore_broker.fill_from("users", "users.csv")
    kstore_broker.assert_topic("users", [{"name": "ann"}])

    Path("sizes").write_text("partitions=3\n")
    monkeypatch.setenv("PARTITIONS", "7")
    providers = "org.apache.kafka.common.config.provider"
    config = {
        "config.providers": "env,file",
        "config.providers.env.class": f"{providers}.EnvVarConfigProvider",
        "config.providers.file.class": f"{providers}.FileConfigProvider",
    }
    for value, count in (("${file:sizes:partitions}", 3), ("${env:PARTITIONS}", 7)):
        broker = new_kstore_broker(config=config | {"num.partitions": value})
        broker.create_topic("t")
        assert broker.topics == {"t": count}
    monkeypatch.delenv("PARTITIONS")
    with pytest.raises(kstore.ConfigError, match="no variable PARTITIONS"):
        new_kstore_broker(config=config | {"num.partitions": "${env:PARTITIONS}"})


def test_waiting_calls_do_not_block_others(kstore_broker):
    with ThreadPoolExecutor(4) as threads:
        reads = [threads.submit(kstore_broker.read, name, at_least=1, timeout_s=60) for name in "abcd"]
        for name in "dcba":
            kstore_broker.fill(name, [name])
        assert [each.result()[0].value for each in reads] == [b"a", b"b", b"c", b"d"]


def test_cancelled_wait_leaves_the_broker_usable(kstore_broker):
    async def check():
        with pytest.raises(TimeoutError):
            await asyncio.wait_for(kstore_broker.read_async("t", at_least=1, timeout_s=60), 0.01)
        kstore_broker.fill("t", ["v"])
        await kstore_broker.assert_topic_async("t", ["v"])

    asyncio.run(check())


def test_child_forgets_objects_without_a_stand_in():
    broker = EphemeralBroker(process=True)
    child, number = broker._remote.child, broker._remote._number
    broker.close()
    assert child.call(number, "bootstrap_servers", (), {}) == broker.bootstrap_servers
    del broker
    with pytest.raises(KeyError):
        child.call(number, "bootstrap_servers", (), {})


def test_any_selects_every_client(kstore_broker):
    kstore_broker.faults.error("INVALID_RECORD", api="Produce", client_id=mock.ANY)
    assert send(new_producer(kstore_broker), "t", "v") == "INVALID_RECORD"


@pytest.mark.parametrize("name", ["pickle.loads", "io.BytesIO", "os.environ"])
def test_forwarding_survives_a_mock_of_its_tools(kstore_broker, name):
    with mock.patch(name):
        kstore_broker.fill("t", ["v"])
    kstore_broker.assert_topic("t", ["v"])


def test_abandoned_wait_does_not_reach_the_next_test(kstore_broker):
    def is_over():
        kstore_broker.reset()
        return waiting.done()

    with ThreadPoolExecutor() as threads:
        waiting = threads.submit(kstore_broker.time.time_out_transaction, "pay", timeout_s=200)
        wait_until(is_over, timeout=60, what="the wait has ended")
    assert "were reset during the wait" in str(waiting.exception())
