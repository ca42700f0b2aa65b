"""A SASL session that ends, and its renewal on the open connection (KIP-368; KafkaChannel.java, SocketServer.scala).

Always true:
- After the end, and during a re-authentication, no request reaches the dispatcher.
- Earlier requests get their responses first, even if the connection is closed then.
- The principal and the mechanism never change.
- A renewal takes no step after TIMEOUT_MS, because it has the passwords of its beginning.
- There is no timer: an idle client may renew its session long after the end.
"""

from collections.abc import Callable
from functools import partial
from typing import Protocol, override

from kstore.client.login import MIN_RENEWAL_INTERVAL_MS
from kstore.errors import SaslAuthenticationError
from kstore.protocol.api_keys import Api, api_name
from kstore.server.authentication.login_gate import TIMEOUT_MS, LoginContext, LoginGate
from kstore.server.authentication.session_core import SessionCore
from kstore.server.connections.connection import PENDING, Connection, Request

# Values of `end_ms`.
ENDED, UNLIMITED = -(2**63), 2**63 - 1


class SessionEvents(Protocol):
    def on_renewal(self, connection: Connection, mechanism: str) -> None: ...

    def on_failed_renewal(self, connection: Connection, mechanism: str, reason: str) -> None: ...

    def on_expiry(self, connection: Connection, mechanism: str) -> None: ...

    def delay_refusal(self, respond: Callable[[], None]) -> None: ...


class SaslSession(SessionCore):
    def __init__(self, context: LoginContext, mechanism: str, lifetime_ms: int, events: SessionEvents) -> None:
        self._clock = context.listeners.clock
        super().__init__(context.dispatch, self._clock.monotonic_ms)
        self.end_ms = self._clock.monotonic_ms() + lifetime_ms
        self._context = context
        self._mechanism = mechanism
        self._events = events
        self._next_renewal_ms = self._clock.monotonic_ms()
        # The re-authentication that is under way, its latest request, and its deadline.
        self._gate: LoginGate | None = None
        self._request: Request | None = None
        self._deadline_ms = UNLIMITED

    @override
    def intercept(self, request: Request) -> object:
        connection, monotonic_ms = request.connection, self._clock.monotonic_ms()
        is_handshake = request.api_key == Api.SASL_HANDSHAKE and request.api_version > 0
        if self._gate is None and is_handshake and monotonic_ms >= self._next_renewal_ms:
            self.end_ms, self._next_renewal_ms = ENDED, monotonic_ms + MIN_RENEWAL_INTERVAL_MS
            self._deadline_ms = monotonic_ms + TIMEOUT_MS
            self._gate = LoginGate(self._context, self._context.listeners.by_name[connection.listener_name], self)
        if self._gate is not None:
            self._request = request
            if monotonic_ms >= self._deadline_ms:
                self.on_refusal(connection, self._gate.refusal or f"not complete within {TIMEOUT_MS} ms")
                return PENDING
            return self._gate(request)
        if monotonic_ms < self.end_ms:
            return self._context.dispatch(request)  # which refuses the handshake with ILLEGAL_SASL_STATE
        self._events.on_expiry(connection, self._mechanism)
        connection.close_after_responses(
            f"SASL session expired without re-authentication, principal={connection.principal!r}"
            f" request={api_name(request.api_key)} late_ms={monotonic_ms - self.end_ms}"
        )
        return None

    def on_login(self, connection: Connection, user_name: str, lifetime_ms: int) -> None:
        assert self._gate is not None
        if self._gate.mechanism != self._mechanism:
            raise SaslAuthenticationError(
                f"Cannot change mechanisms during re-authentication from {self._mechanism}: {self._gate.mechanism}"
            )
        if (principal := f"User:{user_name}") != connection.principal:
            raise SaslAuthenticationError(
                f"Cannot change principals during re-authentication from {connection.principal}: {principal}"
            )
        self._end_renewal()
        self.end_ms = self._clock.monotonic_ms() + lifetime_ms if lifetime_ms else UNLIMITED
        self._events.on_renewal(connection, self._mechanism)

    def on_refusal(self, connection: Connection, reason: str, response: bytes | None = None) -> None:
        assert self._request is not None
        self._events.delay_refusal(partial(self._request.complete, response))
        self._events.on_failed_renewal(connection, self._mechanism, reason)
        self._end_renewal()
        connection.close_after_responses()

    def on_closed(self, connection: Connection) -> None:
        if self._gate is not None and self._gate.refusal is not None:
            self._events.on_failed_renewal(connection, self._mechanism, self._gate.refusal)
        self._end_renewal()

    def _end_renewal(self) -> None:
        if self._gate is not None:
            self._gate.close()
        self._gate = self._request = None
