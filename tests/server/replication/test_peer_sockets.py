"""Requests to other brokers on sockets that the poller watches."""

import asyncio
import socket
from functools import partial

import pytest

from kstore.client.broker_client import BrokerClient
from kstore.errors import BrokerUnreachableError
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest
from kstore.server.replication.peer_sockets import connect_in_poller

MARKERS = WriteTxnMarkersRequest(markers=[])


def client_of(broker, port):
    connect = partial(connect_in_poller, broker.app.context.poller)
    return BrokerClient("127.0.0.1", port, client_id="test", connect=connect)


@pytest.mark.parametrize(("response", "timeout_ms"), [(b"", 20), (b"\xff" * 8, 60_000)], ids=["silence", "invalid"])
def test_failed_request_resets_its_connection(broker, response, timeout_ms):
    """After an ordinary close, the system would still deliver a marker that the coordinator has given up."""
    with socket.create_server(("127.0.0.1", 0)) as server:
        asking = client_of(broker, server.getsockname()[1]).ask(MARKERS, 1, timeout_ms=timeout_ms)
        result = asyncio.run_coroutine_threadsafe(asking, broker.app.context.loop)
        with server.accept()[0] as peer:
            assert peer.recv(1000)
            if response:
                peer.sendall(response)
            with pytest.raises(BrokerUnreachableError):
                result.result(60)
            with pytest.raises(ConnectionResetError):
                peer.recv(1000)


def test_responses_arrive_while_the_broker_leaves(broker, start_broker, monkeypatch):
    leaving, responses = start_broker(), []
    client = client_of(leaving, broker.port)
    leaving.run(lambda _: client.ask(MARKERS, 1, timeout_ms=10_000))

    async def leave():
        responses.extend(await asyncio.gather(*(client.ask(MARKERS, 1, timeout_ms=10_000) for _ in range(3))))
        client.close()

    monkeypatch.setattr(leaving.app.context.backend, "leave", leave)
    leaving.stop()
    assert [each.markers for each in responses] == [[], [], []]
