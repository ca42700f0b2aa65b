"""A follower's socket in the poller. The clusters of `tests/security` run it with TLS."""

import os
import socket
import struct
from contextlib import suppress

import pytest

from kstore.client.connection import ClientConnection
from kstore.errors import InvalidRequestError
from kstore.protocol.messages.api_versions import ApiVersionsRequest, ApiVersionsResponse
from kstore.server.connections.peer_socket import PeerSocket
from tests.server.connections.test_poller import Polled


class Peer(Polled):
    def __init__(self):
        super().__init__()
        self.ours, self.leader = self.pair()
        self.connection, self.responses, self.losses = ClientConnection("test"), [], []
        self.socket = PeerSocket(
            self.ours,
            poller=self.poller,
            tls=None,
            connection=self.connection,
            on_responses=self.responses.extend,
            on_lost=self.losses.append,
        )

    def ask(self):
        """Returns the frame of a response to the request."""
        self.socket.write(self.connection.request(ApiVersionsRequest(), 0))
        body = self.leader.recv(1000)[8:12] + ApiVersionsResponse(error_code=7).encode(0)
        return struct.pack(">i", len(body)) + body


@pytest.fixture
def peer():
    peer = Peer()
    yield peer
    peer.socket.abort()
    peer.close()


def test_response_may_arrive_byte_by_byte(peer):
    for byte in peer.ask():
        assert peer.responses == []
        peer.leader.send(bytes([byte]))
        peer.run_once()
    assert [each.error_code for each in peer.responses] == [7]


def test_frames_that_the_socket_does_not_take_are_sent_later_in_order(peer):
    peer.ours.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 4096)
    frames, received = [os.urandom(size) for size in (100_000, 10, 50_000)], b""
    for frame in frames:
        peer.socket.write(frame)
    for _ in range(1000):
        with suppress(BlockingIOError):
            received += peer.leader.recv(1 << 20)
        peer.run_once()
    assert received == b"".join(frames)


def test_end_of_the_stream_is_reported_once(peer):
    peer.leader.send(peer.ask()[:6])
    peer.leader.close()
    for _ in range(3):
        peer.run_once()
    peer.socket.write(b"late")
    assert (peer.losses, peer.responses, peer.ours.fileno()) == ([None], [], -1)


def test_failed_write_is_reported(peer):
    peer.leader.close()
    peer.socket.write(b"request")
    assert [type(error) for error in peer.losses] == [BrokenPipeError]


def test_frame_of_an_impossible_size_ends_the_connection(peer):
    peer.ask()
    peer.leader.send(b"\xff" * 16)
    peer.run_once()
    assert [type(error) for error in peer.losses] == [InvalidRequestError]
