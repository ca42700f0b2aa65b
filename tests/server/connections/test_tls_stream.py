"""The replies that OpenSSL writes by itself. `conversation.py` covers requests and responses."""

import _ssl
import ctypes
import socket
import ssl
from collections.abc import Iterator
from contextlib import closing, suppress

import pytest

from kstore.security.libssl import addresses_of
from kstore.security.tls import HANDSHAKE_ROUNDS, TlsConfig
from kstore.server.connections.tls_stream import SCRATCH_BYTES, TlsStream
from tests.judge.secured_listeners import Pki

UPDATE_REQUESTED = 1


class Peer:
    """A client that asks for new keys, as Java does after each record of a large response."""

    def __init__(self, pki: Pki) -> None:
        self.sock, self.far_sock = socket.socketpair()
        self.far_sock.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 8192)
        self.sock.setblocking(False)
        self.incoming, self.outgoing, far_in, far_out = (ssl.MemoryBIO() for _ in range(4))
        self.session = pki.context().wrap_bio(self.incoming, self.outgoing, server_hostname="127.0.0.1")
        server = TlsConfig(pki.stores(pki.broker)).server_context().wrap_bio(far_in, far_out, server_side=True)
        turns = [(self.session, self.outgoing, far_in), (server, far_out, self.incoming)]
        for side, sent, received in turns * HANDSHAKE_ROUNDS:
            with suppress(ssl.SSLWantReadError):
                side.do_handshake()
            received.write(sent.read())
        self.far_sock.setblocking(False)
        self.stream = TlsStream(self.far_sock, server, far_in, far_out, bytearray(SCRATCH_BYTES), addresses_of(server))
        self._openssl = ctypes.CDLL(_ssl.__file__)

    def ask_for_keys(self, count: int) -> None:
        for _ in range(count):
            assert self._openssl.SSL_key_update(ctypes.c_void_p(addresses_of(self.session).ssl), UPDATE_REQUESTED)
            self.session.do_handshake()
        self.sock.sendall(self.outgoing.read())
        assert self.stream.receive(bytearray(100), 0, 100) == 0

    def read_replies(self) -> None:
        self.incoming.write(self.sock.recv(1 << 20))
        with suppress(ssl.SSLWantReadError):
            self.session.read()

    def close(self) -> None:
        self.sock.close()
        self.far_sock.close()


@pytest.fixture
def peer(pki: Pki) -> Iterator[Peer]:
    with closing(Peer(pki)) as found:
        if addresses_of(found.session) is None:
            pytest.skip("this Python does not expose OpenSSL")
        yield found


def test_peer_that_reads_may_renew_its_keys_without_limit(peer: Peer) -> None:
    for _ in range(110):
        peer.ask_for_keys(100)
        peer.read_replies()
    peer.session.write(b"request")
    peer.sock.sendall(peer.outgoing.read())
    assert peer.stream.receive(bytearray(100), 0, 100) == len(b"request")


def test_replies_that_are_never_read_take_bounded_memory(peer: Peer) -> None:
    for _ in range(40):  # as many as the largest response has records
        peer.ask_for_keys(100)
    with pytest.raises(ssl.SSLError, match="does not read the replies"):  # noqa: PT012
        for _ in range(100):
            peer.ask_for_keys(100)
