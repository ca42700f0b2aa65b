"""Requests of transaction coordinators to other brokers."""

import asyncio
from contextlib import closing
from types import SimpleNamespace
from typing import Any

import pytest

from kstore.client.broker_client import BrokerClient
from kstore.cluster.image import BrokerEndpoint
from kstore.errors import BrokerUnreachableError
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest
from kstore.server import other_brokers
from kstore.server.other_brokers import OtherBrokers


def plain_client(_broker_id, endpoint, client_id):
    return BrokerClient(endpoint.host, endpoint.port, client_id=client_id)


def test_requests_to_a_failed_broker_fail_at_once() -> None:
    """The markers would otherwise wait for their time-out, and consumers with them, though another broker leads."""

    async def ask() -> None:
        asked = asyncio.Event()

        async def is_paused(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
            await reader.read(1)
            asked.set()

        async with await asyncio.start_server(is_paused, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            cluster: Any = SimpleNamespace(
                broker_epoch=5, endpoint_of=lambda _id: BrokerEndpoint("PLAINTEXT", "127.0.0.1", port)
            )
            others = OtherBrokers(cluster, node_id=1, new_client=plain_client)
            asking = asyncio.ensure_future(others.ask(2, WriteTxnMarkersRequest(markers=[]), 1))
            await asyncio.wait_for(asked.wait(), 10)
            others.on_brokers_failed({3})
            assert not asking.done()
            others.on_brokers_failed({2, 3})
            with pytest.raises(BrokerUnreachableError):
                await asyncio.wait_for(asking, 10)

    asyncio.run(ask())


def test_request_on_a_silent_connection_ends_soon_and_the_next_one_waits_longer(monkeypatch) -> None:
    monkeypatch.setattr(other_brokers, "FIRST_TIMEOUT_MS", 20)

    async def stay_silent(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.read()
        writer.close()  # Newer Pythons close a writer as soon as nothing refers to it.

    async def ask() -> None:
        async with await asyncio.start_server(stay_silent, "127.0.0.1", 0) as server:
            port = server.sockets[0].getsockname()[1]
            cluster: Any = SimpleNamespace(
                broker_epoch=5, endpoint_of=lambda _id: BrokerEndpoint("PLAINTEXT", "127.0.0.1", port)
            )
            # Newer Pythons wait for all connections when the server closes, so the last replacement must not stay open.
            with closing(OtherBrokers(cluster, node_id=1, new_client=plain_client)) as others:
                for timeout_ms in ("20", "[34].", "[678]."):
                    with pytest.raises(BrokerUnreachableError, match=f"within {timeout_ms} ms"):
                        await others.ask(2, WriteTxnMarkersRequest(markers=[]), 1)

    asyncio.run(ask())


def test_slow_connection_is_kept_while_no_new_one_opens(monkeypatch) -> None:
    monkeypatch.setattr(other_brokers, "FIRST_TIMEOUT_MS", 1)
    monkeypatch.setattr(other_brokers, "RECONNECT_PAUSE_S", 0)

    async def ask() -> None:
        response, attempts = asyncio.get_running_loop().create_future(), []

        async def refuse() -> None:
            attempts.append(None)
            if len(attempts) == 3:
                response.set_result("late")
            raise BrokerUnreachableError("the certificate has expired")

        client: Any = SimpleNamespace(ask=lambda *_, **__: response, connect=refuse)
        cluster: Any = SimpleNamespace(broker_epoch=5, endpoint_of=lambda _id: None)
        others = OtherBrokers(cluster, node_id=1, new_client=lambda *_: client)
        assert await others.ask(2, WriteTxnMarkersRequest(markers=[]), 1) == "late"

    asyncio.run(ask())
