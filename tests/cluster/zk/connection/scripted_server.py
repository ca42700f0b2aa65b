"""As much of a ZooKeeper server as kazoo needs to connect. Each of its connections can misbehave in its own way."""

import socket
import ssl
import struct
import threading
from collections.abc import Callable, Iterator
from contextlib import ExitStack, suppress

SESSION_ID = 7
PING, SASL, CLOSE = 11, 102, -11
NO_NODE = -101


class Peer:
    """The server's end of one connection."""

    def __init__(self, connection: socket.socket) -> None:
        self.connection = connection
        self._file = connection.makefile("rb")

    def _read(self) -> bytes:
        if not (size := self._file.read(4)):
            raise ConnectionResetError
        return self._file.read(int.from_bytes(size))

    def send(self, *messages: bytes) -> None:
        self.connection.sendall(b"".join(len(each).to_bytes(4) + each for each in messages))

    def accept_session(self) -> None:
        (timeout_ms,) = struct.unpack_from(">i", self._read(), 12)
        self.send(struct.pack(">iiqi16s?", 0, timeout_ms, SESSION_ID, 16, b"", False))

    def requests(self) -> Iterator[tuple[int, int]]:
        """The xid and the type of each request."""
        while True:
            yield struct.unpack_from(">ii", self._read())

    def close(self) -> None:
        self._file.close()
        self.connection.close()


def response(xid: int, error: int = NO_NODE) -> bytes:
    return struct.pack(">iqi", xid, 0, error)


def serve(peer: Peer) -> None:
    """Responds that no znode exists."""
    for xid, kind in peer.requests():
        peer.send(response(xid, 0 if kind in (PING, CLOSE) else NO_NODE))


def stay_silent(peer: Peer) -> None:
    for _ in peer.requests():
        pass


class ScriptedServer:
    def __init__(self, *scripts: Callable[[Peer], None], tls: ssl.SSLContext | None = None, ignored: int = 0) -> None:
        """Each connection runs the next script after its session is accepted. The port refuses until `start`.

        The first `ignored` connections get no answer at all.
        """
        self._ignored = ignored
        self._scripts = list(scripts)
        self._tls = tls
        self._listener = socket.socket()
        self._listener.bind(("127.0.0.1", 0))
        self.address = f"127.0.0.1:{self._listener.getsockname()[1]}"

    def start(self) -> None:
        self._listener.listen()
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        with self._listener, ExitStack() as ignored:
            for _ in range(self._ignored):
                ignored.enter_context(self._listener.accept()[0])
            for script in self._scripts:
                connection, _ = self._listener.accept()
                peer = Peer(self._tls.wrap_socket(connection, server_side=True) if self._tls else connection)
                with suppress(ConnectionError, ssl.SSLError):
                    peer.accept_session()
                    script(peer)
                peer.close()
