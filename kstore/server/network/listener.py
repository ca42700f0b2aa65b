"""Listening sockets and the connections accepted on them, within their limits.

A client beyond the limits is closed at once, as Kafka does with those beyond `max.connections.per.ip`
(SocketServer.scala). Once a second idle memory is given back, and these connections are closed:

- one on which the broker has waited for the client for `connections.max.idle.ms`;
- one whose unfinished frame holds up other connections.
"""

import asyncio
import errno
import logging
import os
import socket
import time
from asyncio.tasks import sleep
from collections.abc import Callable, Iterable
from concurrent.futures import Executor
from contextlib import suppress
from typing import TYPE_CHECKING

from kstore._native.system import calls
from kstore.cluster.image import BrokerImage
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import InvalidRequestError
from kstore.protocol.api_keys import HIGHEST_API_KEY
from kstore.server.config.control_plane import is_reserved_for_brokers
from kstore.server.config.endpoints import Endpoint, canonical_address
from kstore.server.config.server_config import ServerConfig
from kstore.server.connections.connection import Connection, Request
from kstore.server.connections.memory_budget import MemoryBudget
from kstore.server.connections.poller import Poller
from kstore.server.connections.turn_scheduler import TurnScheduler
from kstore.server.descriptors import is_kept
from kstore.server.durations import Durations
from kstore.server.lazy_threads import LazyThreads
from kstore.server.network.binding import LOCALHOST, listening_sockets
from kstore.server.network.connection_limits import ConnectionLimits, host_names, limits_of_hosts
from kstore.server.network.event_loop import BrokerLoop
from kstore.server.network.old_clients import OldClientError, OldClients
from kstore.server.network.unsent_responses import UnsentResponses
from kstore.server.time_slices import has_waiting_slices

if TYPE_CHECKING:
    from kstore.security.sasl import FindCredential
    from kstore.server.authentication.authenticator import Authenticator
    from kstore.server.authentication.secured_listeners import SecuredListeners
    from kstore.server.connections.tls_stream import TlsStream

log = logging.getLogger(__name__)

SWEEP_MS = 1000
# How long an incomplete request may hold the last of the request memory without receiving a byte.
STALL_MS = 10_000
# The same for any incomplete request, if others wait for its memory and only its client is to blame.
AWAITED_STALL_MS = 2000
# Time limit for receiving a whole frame while other connections wait for request memory.
LONGEST_FRAME_MS = 30_000

# Pause before connections are accepted again after descriptors or memory have run out.
ACCEPT_PAUSE_S = 0.1
EXHAUSTED = (errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.ENOMEM)
# Connections that are accepted in one turn of the event loop.
ACCEPTED_A_TURN = 64
# The longest time for which a stop waits for turns, because busy clients never run out of requests.
LAST_TURNS_S = 0.5
# So many turns of the event loop may pass while a slice is handed from one task to the next.
TURNS_BETWEEN_SLICES = 3
# Log lines about misbehaving clients are rate-limited.
WARNINGS_A_SWEEP = 20
# A client id may have 32 KB; the log shows its beginning.
LOGGED_CHARACTERS = 100


class Listeners:
    def __init__(
        self,
        config: ServerConfig,
        *,
        loop: asyncio.AbstractEventLoop,
        dispatch: Callable[[Request], object],
        end_turn: Callable[[], None],
        readers: Executor | None = None,
        on_closed: Callable[[Connection], None] = lambda _connection: None,
        has_locks: Callable[[Connection], bool] = lambda _connection: False,
        live_brokers: Callable[[], Iterable[BrokerImage]] = tuple,
    ) -> None:
        self.config = config
        # The open connections, oldest first.
        self.connections: dict[Connection, None] = {}
        self.endpoints: list[Endpoint] = []
        self.authenticator: Authenticator | None = None
        # New connections are closed at once while this is true (rule hang-disconnect).
        self.is_refusing = False
        # API key -> histogram of the response times.
        self.durations = [Durations() for _ in range(HIGHEST_API_KEY + 1)]
        self.unsent_responses = UnsentResponses(config.queued_max_request_bytes, loop)
        self._budget = MemoryBudget(config.queued_max_request_bytes)
        self._idle_ms: dict[Connection, int] = {}
        # Connection -> (requests dispatched, ms that its next request has been incomplete while others waited for
        # memory).
        self._frame_ms: dict[Connection, tuple[int, int]] = {}
        self._loop = loop
        self._dispatch = dispatch
        self._end_turn = end_turn
        self._turns = TurnScheduler(loop=loop, end_turn=end_turn)
        self._poller: Poller | None = None
        self._is_closed = False
        self._readers = readers
        self._on_closed = on_closed
        self._has_locks = has_locks
        self._limits = ConnectionLimits(live_brokers)
        self._limited_hosts: dict[str, int] = {}
        self._old_clients = OldClients()
        self._rarely = RateLimitedLogger(log)
        self._warnings = 0
        # A listener has a socket for each of its addresses.
        self._sockets: list[tuple[socket.socket, Endpoint]] = []
        self._places: dict[socket.socket, int] = {}

    @property
    def request_memory(self) -> int:
        """Bytes of buffers that unfinished requests hold."""
        return self._budget.used

    def poller(self) -> Poller | None:
        """The poller for the sockets of clients and brokers. None after the close, and in the portable build."""
        if self._poller is None and not self._is_closed and calls.HAS_POLLER:
            self._poller = Poller(self._loop, self._turns)
            if isinstance(self._loop, BrokerLoop):
                self._loop.sleep_in(self._poller)
        return self._poller

    def secure(self, listeners: SecuredListeners, find_credential: FindCredential) -> Authenticator:
        """Creates the authenticator. To be called before `accept_all` if a listener has TLS or SASL."""
        from kstore.server.authentication.authenticator import Authenticator

        self.authenticator = Authenticator(
            listeners, self, loop=self._loop, dispatch=self._dispatch, find_credential=find_credential
        )
        return self.authenticator

    def bind(self) -> None:
        """Binds every listener; `endpoints` then has the real ports. Nothing is accepted yet. Raises OSError."""
        for endpoint in self.config.listeners:
            try:
                bound = self._bound(endpoint)
            except OSError as error:
                raise self._cannot_listen(endpoint, error) from error
            self.endpoints.append(endpoint._replace(port=bound[0].getsockname()[1]))
            self._sockets += [(listening, self.endpoints[-1]) for listening in bound]

    def _cannot_listen(self, endpoint: Endpoint, error: OSError) -> OSError:
        key = "" if self.config.is_for_localhost else "listeners: "
        return OSError(error.errno, f"{key}cannot listen on {endpoint}: {error.strerror}")

    def _bound(self, endpoint: Endpoint) -> list[socket.socket]:
        # Two listeners may share a port where one has IPv4 addresses and the other IPv6 addresses.
        other_hosts = [
            canonical_address(other.host) or other.host
            for other in self.config.listeners
            if endpoint.port and other.port == endpoint.port and other != endpoint
        ]
        host = LOCALHOST if self.config.is_for_localhost else endpoint.host
        return listening_sockets(host, endpoint.port, prepare=self._size_buffers, other_hosts=other_hosts)

    def _size_buffers(self, listening: socket.socket) -> None:
        """Sets the configured buffer sizes, which accepted sockets inherit.

        Unset keys leave them to the system, whose sizing is better than Kafka's default.
        """
        for key, option, size in (
            ("socket.send.buffer.bytes", socket.SO_SNDBUF, self.config.socket_send_buffer_bytes),
            ("socket.receive.buffer.bytes", socket.SO_RCVBUF, self.config.socket_receive_buffer_bytes),
        ):
            if self.config.is_set(key) and size > 0:
                listening.setsockopt(socket.SOL_SOCKET, option, size)

    def accept_all(self) -> None:
        """Starts accepting connections.

        Names of hosts are looked up meanwhile, because a name server may answer late.
        """
        self._look_up_hosts()
        for listening, endpoint in self._sockets:
            try:
                listening.listen(max(self.config.socket_listen_backlog_size, 128))
            except OSError as error:
                # Another process has bound the address too, and listened first.
                raise self._cannot_listen(endpoint, error) from error
            self._loop.add_reader(listening, self._accept, listening, endpoint)

    def stop_accepting(self) -> None:
        for listening, _ in self._sockets:
            self._loop.remove_reader(listening)
            listening.close()
        self._sockets.clear()

    async def finish_turns(self, has_early_checks: Callable[[], bool]) -> None:
        """Before a stop, handles the requests that only wait for their turn, their next slice or their check."""
        end = time.monotonic() + LAST_TURNS_S
        turns_left = 0
        while time.monotonic() < end:
            if self._turns.has_work or has_waiting_slices() or has_early_checks():
                turns_left = TURNS_BETWEEN_SLICES
            if not turns_left:
                return
            turns_left -= 1
            await sleep(0)

    def stop_serving(self) -> None:
        """Closes all but the poller, which this broker's own requests to other brokers still need."""
        self._is_closed = True
        self.stop_accepting()
        if self.authenticator is not None:
            self.authenticator.close()
        self.close_connections()

    def close(self) -> None:
        if not self._is_closed:
            self.stop_serving()
        if self._poller is not None:
            if isinstance(self._loop, BrokerLoop):
                self._loop.sleep_in(None)
            self._poller.close()
            self._poller = None

    def close_connections(self) -> None:
        for connection in list(self.connections):
            connection.close()

    def shut_down_connections(self) -> None:
        """Ends all connections, also those in the backlog, from another thread. The event loop closes them later."""
        for connection in self.connections.copy():
            with suppress(OSError):
                shut_down(connection)
        for listening, _ in self._sockets:
            with suppress(OSError):
                for _ in range(socket.SOMAXCONN):
                    listening.accept()[0].close()

    def sweep(self) -> None:
        """Frees idle buffers, and closes idle and stalled connections. To be called every SWEEP_MS."""
        self._look_up_hosts()
        if self.authenticator is not None:
            self.authenticator.sweep(SWEEP_MS)
        if self._warnings > WARNINGS_A_SWEEP:
            log.warning("closed %d more connections", self._warnings - WARNINGS_A_SWEEP)
        self._warnings = 0
        # All are judged before one is closed, because that ends the waits for its memory.
        closing: dict[Connection, str | None] = {}
        for connection in list(self.connections):
            active = connection.progressed
            stalled = connection.release_idle()
            idle_ms = 0 if active else self._idle_ms.get(connection, 0) + SWEEP_MS
            self._idle_ms[connection] = idle_ms
            if stalled and self._holds_up_others(connection, idle_ms):
                closing[connection] = "half a frame held up other clients"
            elif self._frame_time(connection) >= LONGEST_FRAME_MS:
                closing[connection] = "a frame that came too slowly held up other clients"
            elif idle_ms >= self.config.connections_max_idle_ms >= 0 and not self._is_in_use(connection):
                closing[connection] = None
        for connection, reason in closing.items():
            connection.close(reason)

    def _is_in_use(self, connection: Connection) -> bool:
        return connection.is_waited_for or self._has_locks(connection)

    def _holds_up_others(self, connection: Connection, idle_ms: int) -> bool:
        """For a connection whose incomplete request has received no byte for `idle_ms`."""
        if idle_ms >= STALL_MS and self._budget.is_privileged(connection.buffer):
            return True
        return (
            idle_ms >= AWAITED_STALL_MS and self._budget.is_awaited(connection.buffer) and not connection.is_waited_for
        )

    def _frame_time(self, connection: Connection) -> int:
        """How long other connections have waited for memory that this connection's incomplete request holds, in ms."""
        taken_up, held_ms = self._frame_ms.pop(connection, (-1, 0))
        if not self._budget.is_contended or not connection.holds_part or connection.is_waited_for:
            return 0
        held_ms = held_ms + SWEEP_MS if taken_up == connection.requests else 0
        self._frame_ms[connection] = (connection.requests, held_ms)
        return held_ms

    def _accept(self, listening: socket.socket, endpoint: Endpoint) -> None:
        """A listener has one turn in each round of the queue. Otherwise clients that connect, send and leave would
        enter the queue faster than it is served."""
        if not self._turns.has_reached(self._places.get(listening, 0)):
            return
        self._places[listening] = self._turns.place_in_queue()
        is_reserved = is_reserved_for_brokers(self.config, endpoint.listener)
        for _ in range(ACCEPTED_A_TURN):
            try:
                client, address = listening.accept()
            except BlockingIOError:
                return
            except OSError as error:
                if error.errno in EXHAUSTED:
                    # Pause accepting, because the listener stays readable and would keep the loop busy.
                    self._rarely.log("exhausted", logging.WARNING, "cannot accept on %s: %s", endpoint, error)
                    self._loop.remove_reader(listening)
                    self._loop.call_later(ACCEPT_PAUSE_S, self._resume, listening, endpoint)
                    return
                # The client disconnected before it was accepted.
                continue
            if self.is_refusing or address is None:  # macOS has no address of a connection that was reset.
                client.close()
                continue
            if is_kept(client.fileno(), self._limits.total + 1, is_broker=is_reserved):
                self._rarely.log("kept", logging.WARNING, "closed new connections on %s: no file descriptors", endpoint)
                client.close()
                continue
            # An IPv4 client of a dual-stack socket gets its plain IPv4 address.
            self._open(client, address[0].removeprefix("::ffff:"), address[1], endpoint)

    def _look_up_hosts(self) -> None:
        """Resolves changed host names of `max.connections.per.ip.overrides` in a thread, then applies their limits."""
        names = host_names(self.config.ip_connection_limits)
        if names == self._limited_hosts:
            return
        self._limited_hosts = names

        def found(limits: asyncio.Future[dict[str, int]]) -> None:
            if names is self._limited_hosts and not limits.cancelled():
                self._limits.of_hosts = limits.result()

        self._loop.run_in_executor(LazyThreads("host-name", 1), limits_of_hosts, names).add_done_callback(found)

    def _resume(self, listening: socket.socket, endpoint: Endpoint) -> None:
        if (listening, endpoint) in self._sockets:
            self._loop.add_reader(listening, self._accept, listening, endpoint)

    def warn(self, message: str, *values: object) -> None:
        self._warnings += 1
        if self._warnings <= WARNINGS_A_SWEEP:
            log.warning(message, *values)

    def _open(self, client: socket.socket, ip: str, port: int, endpoint: Endpoint) -> None:
        refused = self._limits.refusal(ip, endpoint.listener, self.config)
        if refused is not None:
            self.warn("closed a new connection from %s:%d: %s", ip, port, refused)
            client.close()
            return
        client.setblocking(False)
        try:
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
        except OSError:  # On macOS the client has reset the connection.
            client.close()
            return
        self._limits.opened(ip, endpoint.listener)
        if self.config.protocols[endpoint.listener] == "PLAINTEXT":
            self.add_connection(client, (ip, port), endpoint.listener).open()
        else:
            assert self.authenticator is not None
            self.authenticator.accept(client, (ip, port), endpoint.listener)

    def add_connection(
        self, client: socket.socket, peer: tuple[str, int], listener: str, tls: TlsStream | None = None
    ) -> Connection:
        """Creates the connection for an accepted socket. It reads nothing before its `open`."""
        connection = Connection(
            sock=client,
            peer=peer,
            listener_name=listener,
            loop=self.poller() or self._loop,
            dispatch=self._dispatch,
            turns=self._turns,
            readers=self._readers,
            on_close=self._closed,
            budget=self._budget,
            max_frame=self.config.socket_request_max_bytes,
            durations=self.durations,
            tls=tls,
            on_unsent=None if is_reserved_for_brokers(self.config, listener) else self.unsent_responses,
        )
        self.connections[connection] = None
        return connection

    def admit(self, connection: Connection, dispatch: Callable[[Request], object]) -> None:
        """Passes the requests of a connection to `dispatch`, with the limits that apply after a login."""
        connection.hand_over(dispatch=dispatch, budget=self._budget, max_frame=self.config.socket_request_max_bytes)

    def discard(self, client: socket.socket, peer: tuple[str, int], listener: str) -> None:
        """Closes a socket whose handshake has failed."""
        client.close()
        self._limits.closed(peer[0], listener)

    def _closed(self, connection: Connection, reason: str | InvalidRequestError | None) -> None:
        ip, port = connection.peer
        client_id = (connection.client_id or "")[:LOGGED_CHARACTERS]
        is_logged = isinstance(reason, OldClientError) and not self._old_clients.add(ip, client_id)
        if reason is not None and not is_logged:
            client = f" (client {client_id!r})" if client_id else ""
            self.warn("closed the connection from %s:%d%s: %s", ip, port, client, reason)
        if self.authenticator is not None:
            self.authenticator.on_closed(connection, has_failed=reason is not None)
        self.connections.pop(connection, None)
        self._idle_ms.pop(connection, None)
        self._frame_ms.pop(connection, None)
        self._limits.closed(ip, connection.listener_name)
        self._on_closed(connection)


def shut_down(connection: Connection) -> None:
    """Raises OSError. The event loop may close the connection at any moment, and reuse its descriptor. A duplicate is
    the right socket if the connection is still open after it was made."""
    if connection.closed:
        return
    duplicate = os.dup(connection.fd)
    if connection.closed:
        os.close(duplicate)
        return
    with socket.socket(fileno=duplicate) as client:
        client.shutdown(socket.SHUT_RDWR)
