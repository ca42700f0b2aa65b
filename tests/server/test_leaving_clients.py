"""A client that closes its connection, or one direction of it, while the broker has its requests."""

import logging
import socket

import pytest

from kstore.protocol.messages.create_topics import CreateTopicsRequest
from tests.fix_broker import Broker, batch, fetch_request, frame, produce_request


def test_requests_before_the_close_are_stored(broker: Broker) -> None:
    """Each request mutes the connection, because a thread compresses its batch."""
    broker.connect().create_topic("burst", compression_type="gzip")
    with broker.connect() as client:
        request = produce_request({("burst", 0): batch(bytes(70_000))}, acks=0)
        small = produce_request({("burst", 0): batch(b"small")}, acks=0)
        client.socket.sendall(5 * (frame(request, 9) + 400 * frame(small, 9)))
    broker.wait_for(lambda app: app.context.replicas.get("burst", 0).log.log_end_offset == 5 * 401)


def test_half_closed_client_gets_a_response_that_takes_time(broker: Broker) -> None:
    topic = CreateTopicsRequest.CreatableTopic(name="half", num_partitions=1, replication_factor=1)
    with broker.connect() as client:
        client.send(CreateTopicsRequest(topics=[topic]), 7)
        client.socket.shutdown(socket.SHUT_WR)
        assert client.receive().topics[0].error_code == 0
        assert client.is_closed_by_the_broker()


def test_waiting_fetches_end_with_the_stream(broker: Broker) -> None:
    with broker.connect() as client:
        client.create_topic("quiet")
        for _ in range(2):
            client.send(fetch_request({("quiet", 0): 0}, max_wait_ms=3_600_000, min_bytes=1), 12)
        client.socket.shutdown(socket.SHUT_WR)
        assert [client.receive().responses[0].partitions[0].error_code for _ in range(2)] == [0, 0]
        assert client.is_closed_by_the_broker()


def test_consumer_that_leaves_is_no_fault_of_a_file(broker: Broker, caplog: pytest.LogCaptureFixture) -> None:
    with broker.connect() as client:
        client.create_topic("large")
        for _ in range(20):
            client.produce("large", batch(bytes(500_000)))
    for _ in range(20):
        with broker.connect() as client:
            client.send(fetch_request({("large", 0): 0}, partition_max_bytes=50 << 20, max_bytes=50 << 20), 12)
            client.socket.recv(300_000, socket.MSG_WAITALL)
            peer = client.socket.getsockname()
        broker.wait_for(lambda app, peer=peer: all(each.peer != peer for each in app.listeners.connections))
    assert [record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING] == []
