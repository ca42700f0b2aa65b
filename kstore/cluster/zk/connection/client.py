"""kazoo's client, with all of kstore's workarounds for it. They were written against kazoo 2.11.

`ZkSession` relies on the following, and kazoo alone does not provide it:

- A call never blocks its thread (`Wakeups`).
- Every call gets a result, at the latest when its connection or its session is lost (`Client`).
- A silent server is left in time to keep the session, even while calls are being made (`Handler.select`).
- A silent server or a slow name server does not use up the session while the client connects (`Handler`, `Members`).
- The client keeps connecting, unless ZooKeeper has refused its login (`Connection`).

tests/cluster/zk/connection/test_client.py shows each of them against a scripted server.
"""

import importlib.util
import logging
import math
import random
import socket
import ssl
import threading
import time
from collections.abc import Sequence
from typing import TYPE_CHECKING

from kazoo.client import KazooClient
from kazoo.exceptions import AuthFailedError, ConnectionDropped
from kazoo.handlers.threading import SequentialThreadingHandler
from kazoo.interfaces import IAsyncResult
from kazoo.protocol.connection import ConnectionHandler
from kazoo.protocol.states import KeeperState

from kstore.cluster.zk.connection.connection_diagnosis import normalize
from kstore.cluster.zk.connection.members import Members
from kstore.cluster.zk.connection.tls_context import tls_context
from kstore.cluster.zk.security import Login, Security, Tls
from kstore.common.extras import how_to_install
from kstore.errors import ConfigError

if TYPE_CHECKING:
    from _typeshed import HasFileno

# The system repeats an unanswered SYN after one second.
CONNECT_TIMEOUT_S = 2.0
# A server has at least this long to answer a new connection.
MIN_SILENCE_S = 1.0


class Wakeups:
    """Replaces both ends of the socket pair through which each call wakes kazoo's thread.

    kazoo writes a byte for each call and reads it when it sends the call. Without a connection it reads nothing, so
    the caller would block after about 280 calls (kazoo issue 577). This class counts the bytes, and only the first one
    goes through the socket.
    """

    def __init__(self) -> None:
        self._reader, self._writer = socket.socketpair()
        self._count = 0
        self._lock = threading.Lock()

    def fileno(self) -> int:
        return self._reader.fileno()

    def send(self, byte: bytes) -> None:
        with self._lock:
            if self._count == 0:
                self._writer.send(byte)
            self._count += 1

    def recv(self, size: int) -> None:
        with self._lock:
            if self._count == 1:
                self._reader.recv(size)
            self._count = max(0, self._count - 1)

    def close(self) -> None:
        self._reader.close()
        self._writer.close()


class Handler(SequentialThreadingHandler):  # type: ignore[misc]
    """Opens kazoo's sockets and waits for them."""

    def __init__(self, members: Members, tls: Tls | None, timeout_s: float) -> None:
        super().__init__()
        self._members = members
        self._tls = tls
        self._part_s = timeout_s / 4
        self._server: socket.socket | None = None
        self._heard_s = 0.0
        # How long the server may be silent.
        self._max_silence_s = math.inf
        # The same until a session starts. It doubles after each silence, so that a slow server is reached too.
        self._first_silence_s = max(MIN_SILENCE_S, self._part_s)
        # The connection is open, but its session has not started yet.
        self._awaits_session = False

    def on_session(self, max_silence_s: float) -> None:
        self._awaits_session = False
        self._max_silence_s, self._first_silence_s = max_silence_s, max(MIN_SILENCE_S, self._part_s)

    def create_socket_pair(self) -> tuple[Wakeups, Wakeups]:
        wakeups = Wakeups()
        return wakeups, wakeups

    def create_connection(self, address: tuple[str, int], **_options: object) -> socket.socket:
        """Gives each server a part of the time, because kazoo would wait a whole session for a silent one. A
        server that is starting may ignore one connection, and answer the next.

        It uses our TLS context, because kazoo's always trusts the system's authorities too.
        """
        server: socket.socket = super().create_connection(address, timeout=min(CONNECT_TIMEOUT_S, self._part_s))
        server.settimeout(max(CONNECT_TIMEOUT_S, self._part_s))
        if self._tls is not None:
            with server as plain:
                server = tls_context(self._tls).wrap_socket(plain, server_hostname=self._members.name_of(address))
        self._server, self._heard_s, self._max_silence_s = server, time.monotonic(), self._first_silence_s
        self._awaits_session = True
        return server

    def select(
        self, readers: Sequence[HasFileno], writers: Sequence[HasFileno], errors: Sequence[object], timeout_s: float
    ) -> Sequence[Sequence[object]]:
        """Raises ConnectionDropped if no byte has arrived for `_max_silence_s`, as ZooKeeper's own client does.

        kazoo gives up only after an unanswered ping, and each call postpones the next ping. So it would stay with a
        dead server for as long as calls are being made, and its session would expire unnoticed.
        """
        server = self._server
        if server in readers and isinstance(server, ssl.SSLSocket) and server.pending():
            # One TLS record may contain several responses. The socket is empty then, and kazoo would wait for more.
            return [server], [], []
        deadline_s = self._heard_s + self._max_silence_s
        timeout_s = max(0, min(timeout_s, deadline_s - time.monotonic()))
        ready: Sequence[Sequence[object]] = super().select(readers, writers, errors, timeout_s)
        if server in ready[0]:
            self._heard_s = time.monotonic()
        elif server in readers and time.monotonic() >= deadline_s:
            if self._awaits_session:
                self._first_silence_s *= 2
            raise ConnectionDropped(f"the server has been silent for {self._max_silence_s:.1f} s")
        return ready


class Connection(ConnectionHandler):  # type: ignore[misc]
    """kazoo's thread. The original ends after any error that it does not expect, and never connects again."""

    _has_connected = False
    _last_server: tuple[str, str, int] | None = None

    def _expand_client_hosts(self) -> list[tuple[str, str, int]]:
        """The server of the last connection is tried late, because it has just failed, and the session is expiring.

        Outdated addresses come last, because a server of another ensemble would declare the session expired.
        """
        members = self.client.hosts
        servers = [(address, address, port) for address, port in members]
        random.shuffle(servers)
        return sorted(servers, key=lambda server: (members.may_be_outdated(server[1:]), server == self._last_server))

    def _connect_attempt(self, *arguments: object) -> object:
        try:
            return super()._connect_attempt(*arguments)
        except Exception:
            # For example a malformed response. kazoo has logged the error and closed the socket.
            self.client._session_callback(KeeperState.CONNECTING)
            return None

    def _connect(self, host: str, address: str, port: int) -> tuple[float, float]:
        try:
            read_timeout_ms, connect_timeout_ms = super()._connect(host, address, port)
        except AuthFailedError as error:
            # kazoo takes a connection that ends during the login for a refusal, because old servers refuse that way.
            if self._has_connected and isinstance(error.__cause__, ConnectionDropped):
                raise error.__cause__ from None
            raise
        self._has_connected, self._last_server = True, (host, address, port)
        self.handler.on_session(read_timeout_ms / 1000)
        return read_timeout_ms, connect_timeout_ms


class Client(KazooClient):  # type: ignore[misc]
    def __init__(self, connect: str, security: Security, timeout_ms: int, connection_timeout_ms: int) -> None:
        """Prepares the client without connecting. Raises ConfigError if the library for the login is not installed."""
        members, sasl_options = Members(connect), sasl_options_of(security.login)
        super().__init__(
            hosts=normalize(connect),
            timeout=timeout_ms / 1000,
            handler=Handler(members, security.tls, min(timeout_ms, connection_timeout_ms) / 1000),
            # Reconnect at least every second. kazoo's default delay doubles up to a minute, longer than a session.
            connection_retry={"max_tries": -1, "delay": 0.1, "max_delay": 1.0},
            logger=logging.getLogger("kazoo"),
            use_ssl=security.tls is not None,
        )
        self.hosts = members
        self._connection = Connection(self, self._conn_retry.copy(), self.logger, sasl_options)
        # At the end of a session kazoo fails the calls in its queue, and then replaces the queue. A call that entered
        # the old queue in between would never get a result.
        self._queue_lock = threading.RLock()

    def _call(self, request: object, result: IAsyncResult) -> object:
        with self._queue_lock:
            return super()._call(request, result)

    def _session_callback(self, state: str) -> None:
        with self._queue_lock:
            super()._session_callback(state)


def sasl_options_of(login: Login | None) -> dict[str, str] | None:
    if login is None:
        return None
    if importlib.util.find_spec("puresasl") is None:
        raise ConfigError(f"a login with ZooKeeper needs pure-sasl: {how_to_install('sasl', 'pure-sasl')}")
    return {"mechanism": "DIGEST-MD5", "username": login.username, "password": login.password}
