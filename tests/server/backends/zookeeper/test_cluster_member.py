"""A cluster member's registration, its session, and its requests to the controller."""

import asyncio
import logging
from types import SimpleNamespace
from typing import Any

import pytest

from kstore.cluster.image import BrokerEndpoint, BrokerImage, ClusterImage
from kstore.cluster.zk.session import CONNECTED, LOST, SUSPENDED
from kstore.errors import (
    BrokerUnreachableError,
    CorruptMetadataError,
    SessionLostError,
)
from kstore.protocol.messages.controlled_shutdown import ControlledShutdownRequest
from kstore.protocol.messages.list_offsets import ListOffsetsRequest
from kstore.server.backends.zookeeper.cluster_member import ClusterMember
from tests.fix_broker import Broker, Client, batch, produce_request

NONE, NOT_LEADER = 0, 6
ID, OTHER_ID = bytes(15) + b"\x07", bytes(15) + b"\x08"


@pytest.fixture
def member(monkeypatch: pytest.MonkeyPatch) -> ClusterMember:
    monkeypatch.setattr(ClusterMember, "is_out", False)
    found = object.__new__(ClusterMember)
    found.is_stopping = False
    found.is_registered = found.is_confirmed = True
    found.broker_epoch = 10
    found._incarnation_id = ""
    found._lock_ids = []
    found.first_metadata = SimpleNamespace()  # type: ignore[assignment]
    found.on_connected = []
    found.full_disk_handover = SimpleNamespace(stop=lambda: None)  # type: ignore[assignment]
    found.controller = SimpleNamespace(resign=lambda reason: None)  # type: ignore[assignment]
    found._context = SimpleNamespace(  # type: ignore[assignment]
        loop=SimpleNamespace(is_running=lambda: True), start_task=lambda work: work.close()
    )
    return found


def test_only_an_expired_session_ends_the_registration(member: ClusterMember) -> None:
    member._on_session_state(SUSPENDED)
    assert member.is_confirmed
    member._on_session_state(LOST)
    assert (member.is_registered, member.is_confirmed) == (False, False)
    member._on_session_state(CONNECTED)
    assert not member.is_confirmed


def test_controller_resigns_when_its_session_expires(member: ClusterMember) -> None:
    """It stays the controller while the session is only suspended (rule session-expiry)."""
    resigned: list[str] = []
    member.controller.resign = resigned.append
    member._on_session_state(SUSPENDED)
    assert not resigned
    member._on_session_state(LOST)
    assert len(resigned) == 1


def test_requests_to_a_paused_controller_fail_after_another_is_elected(member: ClusterMember) -> None:
    async def ask() -> None:
        asked = asyncio.Event()

        async def is_paused(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
            await reader.read(1)
            asked.set()

        async with await asyncio.start_server(is_paused, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            endpoint = BrokerEndpoint("PLAINTEXT", "127.0.0.1", port)
            member.image = ClusterImage(brokers={2: BrokerImage(2, (endpoint,))}, controller_id=2)
            member.controller.known_id = 2
            member._clients = {}
            listeners = {"inter_broker_listener": "PLAINTEXT", "control_plane_listener": "PLAINTEXT"}
            member._config = SimpleNamespace(**listeners)  # type: ignore[assignment]
            member._context.cluster_id = "cluster"
            member._context.node_id, member._context.client_security = 1, lambda _listener: None
            request = ControlledShutdownRequest(broker_id=1, broker_epoch=10)
            asking = asyncio.ensure_future(member.ask_controller(request, 3, timeout_ms=60_000))
            await asyncio.wait_for(asked.wait(), 10)
            member.on_controller_changed(2)
            assert not asking.done()
            member.on_controller_changed(3)
            with pytest.raises(BrokerUnreachableError):
                await asyncio.wait_for(asking, 10)

    asyncio.run(ask())


@pytest.mark.parametrize("acks", [0, 1])
def test_acks_1_is_refused_until_the_registration_is_confirmed(
    broker: Broker, client: Client, acks: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    topic = f"alone.{acks}"
    client.create_topic(topic)
    request = produce_request({(topic, 0): batch(b"x")}, acks=acks)

    def confirm(is_confirmed: bool) -> None:
        monkeypatch.setattr(type(broker.app.context.backend), "may_lead", is_confirmed)

    confirm(False)
    if acks:
        assert client.ask(request, 9).responses[0].partition_responses[0].error_code == NOT_LEADER
    else:
        with broker.connect() as other:
            other.send(request, 9, answered=False)
            assert other.is_closed_by_the_broker()
    # With acks=all every in-sync replica has to accept the records.
    assert client.produce(topic, batch(b"all"), acks=-1).base_offset == 0
    confirm(True)
    if acks:
        assert client.produce(topic, batch(b"x"), acks=acks).base_offset == 1


def test_end_offset_is_refused_until_the_registration_is_confirmed(
    broker: Broker, client: Client, monkeypatch: pytest.MonkeyPatch
) -> None:
    client.create_topic("replaced")
    latest = ListOffsetsRequest.ListOffsetsPartition(partition_index=0, timestamp=-1)
    topic = ListOffsetsRequest.ListOffsetsTopic(name="replaced", partitions=[latest])
    for is_confirmed, code in ((False, NOT_LEADER), (True, 0)):
        monkeypatch.setattr(type(broker.app.context.backend), "may_lead", is_confirmed)
        response = client.ask(ListOffsetsRequest(replica_id=-1, topics=[topic]), 5)
        assert response.topics[0].partitions[0].error_code == code


def test_log_dir_failure_report_is_retried_until_it_is_stored(
    member: ClusterMember, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    made: list[tuple[str, bytes, bool]] = []
    failures = [SessionLostError("away"), SessionLostError("away")]

    async def create(path: str, data: bytes, *, sequential: bool) -> None:
        if failures:
            raise failures.pop()
        made.append((path, data, sequential))

    tasks: list[Any] = []
    member.session = SimpleNamespace(create=create)  # type: ignore[assignment]
    member._context = SimpleNamespace(node_id=3, start_task=tasks.append)  # type: ignore[assignment]
    monkeypatch.setattr("kstore.server.backends.zookeeper.cluster_member.REGISTER_RETRY_S", 0)
    with caplog.at_level(logging.WARNING):
        member.on_log_dir_failure()
        asyncio.run(tasks[0])
    assert made == [("/log_dir_event_notification/log_dir_event_", b'{"version":1,"broker":3,"event":1}', True)]


def test_controlled_shutdown_can_be_turned_off(member: ClusterMember) -> None:
    member._config, member._is_handing_over = SimpleNamespace(controlled_shutdown_enable=False), False
    asyncio.run(member.controlled_shutdown())
    assert not member._is_handing_over


@pytest.fixture
def returning(member: ClusterMember, monkeypatch: pytest.MonkeyPatch) -> ClusterMember:
    """A member that is connected again after its session expired."""
    monkeypatch.setattr("kstore.server.backends.zookeeper.cluster_member.REGISTER_RETRY_S", 0)
    member.is_registered, member._is_connected = False, True
    member.session = SimpleNamespace(expirations=1)  # type: ignore[assignment]
    member._config = SimpleNamespace(zookeeper_session_timeout_ms=1000, broker_rack=None)  # type: ignore[assignment]
    member._context = SimpleNamespace(  # type: ignore[assignment]
        node_id=3, advertised={}, clock=SimpleNamespace(now_ms=lambda: 0), loop=SimpleNamespace(time=lambda: 0.0)
    )

    async def nothing(**_: object) -> None: ...

    member.config_listener = SimpleNamespace(update=nothing)  # type: ignore[assignment]
    member.controller = SimpleNamespace(check=nothing)  # type: ignore[assignment]
    return member


@pytest.mark.parametrize("error", [SessionLostError("refused"), CorruptMetadataError("no JSON")])
def test_registration_is_retried_after_an_error(returning: ClusterMember, error: Exception) -> None:
    failures = [error]

    async def register(*_: object, **__: object) -> int:
        if failures:
            raise failures.pop()
        return 20

    returning.cluster_znodes = SimpleNamespace(register=register)  # type: ignore[assignment]
    asyncio.run(returning.rejoin())
    assert (returning.is_registered, returning.broker_epoch) == (True, 20)


def test_registration_that_expired_with_its_session_is_repeated(returning: ClusterMember) -> None:
    epochs = [20, 30]

    async def register(*_: object, **__: object) -> int:
        if len(epochs) == 2:
            returning.session.expirations += 1
        return epochs.pop(0)

    returning.cluster_znodes = SimpleNamespace(register=register)  # type: ignore[assignment]
    asyncio.run(returning.rejoin())
    assert (returning.is_registered, returning.broker_epoch) == (True, 30)
