"""Takes a new client of a secured listener through its TLS handshake and its SASL login.

    phase       owner of the socket            success           failure
    handshake   a task here                    add_connection    discard
    login       Connection with a LoginGate    on_login, admit   on_refusal, on_closed
    requests    Connection with the dispatcher, behind a SaslSession if the login has an end

Always true: a connection has its principal before it gets the dispatcher. Until then it has a deadline, and takes no
memory from the requests of other clients. A refusal is delayed, which slows down guessing (KIP-306). A connection
lasts only as long as its user has a password for its mechanism. A changed password does not end it.
"""

import asyncio
import socket
from asyncio.tasks import sleep
from collections import Counter
from collections.abc import Callable
from functools import cache, partial
from typing import NamedTuple, Protocol

from kstore.errors import SaslAuthenticationError
from kstore.security.sasl import FindCredential
from kstore.security.tls import describe_error
from kstore.server.authentication.handshakes import Handshakes
from kstore.server.authentication.listener_tls import ANONYMOUS, ListenerTls
from kstore.server.authentication.login_gate import TIMEOUT_MS, LoginContext, LoginGate
from kstore.server.authentication.places import Place, Places
from kstore.server.authentication.secured_listener import SecuredListener
from kstore.server.authentication.secured_listeners import SecuredListeners
from kstore.server.authentication.session import SaslSession
from kstore.server.config.server_config import ServerConfig
from kstore.server.connections.connection import Connection, Request
from kstore.server.connections.memory_budget import MemoryBudget
from kstore.server.connections.tls_stream import TlsStream

LOGIN_MEMORY_BYTES = 16 * 1024 * 1024
TLS = "TLS"

type Peer = tuple[str, int]


class Network(Protocol):
    """The owner of the connections."""

    config: ServerConfig

    def add_connection(
        self, client: socket.socket, peer: Peer, listener: str, tls: TlsStream | None = None
    ) -> Connection: ...

    def admit(self, connection: Connection, dispatch: Callable[[Request], object]) -> None: ...

    def discard(self, client: socket.socket, peer: Peer, listener: str) -> None: ...

    def warn(self, message: str, *values: object) -> None: ...


class Attempt(NamedTuple):
    listener: str
    mechanism: str  # or TLS for a handshake


class _Arrival(NamedTuple):
    client: socket.socket
    peer: Peer
    listener: SecuredListener
    deadline: float
    place: Place  # with TLS it is held until the end of the login


class _Login(NamedTuple):
    gate: LoginGate
    timer: asyncio.TimerHandle
    place: Place


class _User(NamedTuple):
    name: str
    mechanism: str


class Authenticator:
    def __init__(
        self,
        listeners: SecuredListeners,
        network: Network,
        *,
        loop: asyncio.AbstractEventLoop,
        dispatch: Callable[[Request], object],
        find_credential: FindCredential,
    ) -> None:
        self.listeners = listeners
        self.successes: Counter[Attempt] = Counter()
        self.failures: Counter[Attempt] = Counter()
        self.renewals: Counter[Attempt] = Counter()
        self.failed_renewals: Counter[Attempt] = Counter()
        self.expiries: Counter[Attempt] = Counter()
        self._network = network
        self._loop = loop
        self._context = LoginContext(listeners, find_credential, dispatch)
        self._budget = MemoryBudget(LOGIN_MEMORY_BYTES)
        self._handshakes = Handshakes(loop)
        # Brokers have their own places for handshakes, so that clients of other listeners cannot keep them out.
        self._client_places, self._broker_places = Places(), Places()
        self._tasks: set[asyncio.Task[bool]] = set()
        self._logins: dict[Connection, _Login] = {}
        self._sessions: dict[Connection, SaslSession] = {}
        self._users: dict[Connection, _User] = {}

    def accept(self, client: socket.socket, peer: Peer, listener_name: str) -> None:
        listener = self.listeners.by_name[listener_name]
        idle_ms = self._network.config.connections_max_idle_ms
        timeout_ms = idle_ms if 0 < idle_ms < TIMEOUT_MS else TIMEOUT_MS
        place = Place(self._broker_places if listener.source.is_for_brokers else self._client_places)
        arrival = _Arrival(client, peer, listener, self._loop.time() + timeout_ms / 1000, place)
        if listener.tls is None:
            self._open(arrival, None, ANONYMOUS)
            return
        task = self._loop.create_task(self._shake_hands(arrival, listener.tls))
        self._tasks.add(task)
        task.add_done_callback(partial(self._on_handshake_end, arrival))

    def sweep(self, interval_ms: int) -> None:
        self._client_places.sweep(interval_ms)
        self._broker_places.sweep(interval_ms)

    def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        self._handshakes.close()
        self.listeners.close()

    async def wait_closed(self) -> None:
        await asyncio.gather(*self._tasks, return_exceptions=True)

    # --- TLS ---

    async def _shake_hands(self, arrival: _Arrival, tls: ListenerTls) -> bool:
        """Performs the TLS handshake. True if the socket belongs to a connection now."""
        attempt = Attempt(arrival.listener.name, TLS)
        try:
            established = await self._handshakes.accept(arrival.client, tls.context, arrival.place, arrival.deadline)
            if established is None:
                return False
            principal = ANONYMOUS if arrival.listener.mechanisms else tls.principal(established.certificate)
        except TimeoutError:
            reason = "the handshake took too long"
        except OSError as error:
            # Many clients close the connection without a word if they refuse the certificate.
            reason = describe_error(error) + tls.expiry_hint(self.listeners.clock.now_ms())
        except ValueError as error:
            reason = str(error)
        else:
            self._open(arrival, established.stream, principal)
            return True
        arrival.place.release()
        self._on_failure(attempt, arrival.peer, reason)
        await sleep(self._delay_s)
        return False

    def _on_handshake_end(self, arrival: _Arrival, task: asyncio.Task[bool]) -> None:
        self._tasks.remove(task)
        is_open = False
        try:
            is_open = not task.cancelled() and task.result()
        finally:
            if not is_open:
                arrival.place.release()
                self._network.discard(arrival.client, arrival.peer, arrival.listener.name)

    def _open(self, arrival: _Arrival, stream: TlsStream | None, principal: str) -> None:
        listener = arrival.listener
        connection = self._network.add_connection(arrival.client, arrival.peer, listener.name, stream)
        connection.principal = principal
        if listener.mechanisms:
            gate = LoginGate(self._context, listener, self)
            connection.hand_over(dispatch=gate, budget=self._budget, max_frame=listener.source.max_login_bytes)
            give_up = arrival.place.evict = partial(self.on_refusal, connection, "the login took too long")
            arrival.place.waits_for_turn = lambda: connection.waits_for_turn
            self._logins[connection] = _Login(gate, self._loop.call_at(arrival.deadline, give_up), arrival.place)
        else:
            self.successes[Attempt(listener.name, TLS)] += 1
            arrival.place.release()
        connection.open()

    # --- SASL ---

    def on_login(self, connection: Connection, user_name: str, lifetime_ms: int) -> None:
        user = _User(user_name, self._logins[connection].gate.mechanism)
        if not self._exists(user, connection.listener_name):
            raise SaslAuthenticationError("Authentication failed: the user was deleted during the login")
        self._users[connection] = user
        attempt = self._end_login(connection)
        self.successes[attempt] += 1
        connection.principal = f"User:{user_name}"
        dispatch = self._context.dispatch
        if lifetime_ms:
            dispatch = self._sessions[connection] = SaslSession(self._context, attempt.mechanism, lifetime_ms, self)
        self._network.admit(connection, dispatch)

    def on_refusal(self, connection: Connection, reason: str, response: bytes | None = None) -> None:
        connection.mute()
        self.delay_refusal(partial(connection.close_with, response))
        self._on_failure(self._end_login(connection), connection.peer, reason)

    def on_closed(self, connection: Connection, *, has_failed: bool) -> None:
        self._users.pop(connection, None)
        if connection in self._logins:
            refusal = self._logins[connection].gate.refusal
            attempt = self._end_login(connection)
            if refusal is not None:
                self._on_failure(attempt, connection.peer, refusal)
            elif has_failed:
                self.failures[attempt] += 1
        elif connection in self._sessions:
            self._sessions.pop(connection).on_closed(connection)

    def close_deleted_users(self) -> None:
        """Waiting fetches end at once. Earlier requests get their responses, because one may be the deletion itself."""
        exists = cache(self._exists)
        for connection, user in list(self._users.items()):
            if not exists(user, connection.listener_name):
                del self._users[connection]
                connection.close_after_responses(f"the {user.mechanism} password of {user.name!r} was deleted")

    def _exists(self, user: _User, listener: str) -> bool:
        return self.listeners.by_name[listener].has_user(*user, self._context.find_credential)

    def delay_refusal(self, respond: Callable[[], None]) -> None:
        self._loop.call_later(self._delay_s, respond)

    def _end_login(self, connection: Connection) -> Attempt:
        login = self._logins.pop(connection)
        login.gate.close()
        login.timer.cancel()
        login.place.release()
        return Attempt(connection.listener_name, login.gate.mechanism)

    def _on_failure(self, attempt: Attempt, peer: Peer, reason: str) -> None:
        self.failures[attempt] += 1
        self._network.warn("failed authentication with %s:%d, listener=%s mechanism=%s: %s", *peer, *attempt, reason)

    @property
    def _delay_s(self) -> float:
        return self._network.config.connection_failed_authentication_delay_ms / 1000

    # --- sessions ---

    def on_renewal(self, connection: Connection, mechanism: str) -> None:
        self.renewals[Attempt(connection.listener_name, mechanism)] += 1

    def on_failed_renewal(self, connection: Connection, mechanism: str, reason: str) -> None:
        attempt = Attempt(connection.listener_name, mechanism)
        self.failed_renewals[attempt] += 1
        message = "failed re-authentication with %s:%d, listener=%s mechanism=%s: %s"
        self._network.warn(message, *connection.peer, *attempt, reason)

    def on_expiry(self, connection: Connection, mechanism: str) -> None:
        self.expiries[Attempt(connection.listener_name, mechanism)] += 1
