"""Sends requests to another broker. It connects on demand, and again after a connection was lost.

All failures raise BrokerUnreachableError. The broker may have processed the request or not.
A SASL session that is near its end is renewed before the next request, on the same connection (KIP-368).
The renewal has the current password. Another user or mechanism needs a new connection.

A working connection is given up only when its replacement is open. An expired certificate or a changed password stops
only new connections, so the old one may be the last.
"""

import asyncio
import logging
import math
import socket
import ssl
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from struct import Struct
from typing import TYPE_CHECKING, Self, cast

from kstore._native.codec.follower_fetch import FollowerFetchRequest
from kstore._native.system import calls
from kstore._native.system_clock import LoopTime
from kstore.client.addresses import open_any
from kstore.client.connection import ClientConnection, Response
from kstore.client.connection_core import Requester, SeriesCore
from kstore.client.identity import CheckPeer
from kstore.cluster.image import BrokerEndpoint
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import BrokerUnreachableError, KstoreError, SaslAuthenticationError
from kstore.errors.frames import drop_frames
from kstore.protocol.schema import Message, RequestMessage

if TYPE_CHECKING:
    from kstore.security.client_security import ClientSecurity
    from kstore.security.jaas import Login

refusals = RateLimitedLogger(logging.getLogger(__name__))

# Listener name -> the TLS and SASL settings for connecting to it, or None for PLAINTEXT.
type FindSecurity = "Callable[[str], ClientSecurity | None]"
type CurrentSecurity = "Callable[[], ClientSecurity | None]"

# For one address. Includes the TLS handshake, the login and the check of the peer, but not the look-up of the name.
CONNECT_TIMEOUT_S = 10
# Firewalls forget silent connections after a few minutes, and the system's first probe comes after two hours.
KEEPALIVE = calls.keepalive_options(idle_s=30, interval_s=10, count=3)
# The clock of an event loop may be coarse, so a timer may end a little early.
CLOCK_MARGIN_S = 0.02
# Value of SO_LINGER (on, for 0 seconds): close resets the connection, and the system sends nothing more.
DISCARD_UNSENT = Struct("ii").pack(1, 0)


type AnyRequest = Message | FollowerFetchRequest


class Series(SeriesCore):
    """Requests of which each is sent as soon as the one before has its response.

    `on_timeout` is called if a request has no response for `timeout_s`. All requests share one timer.
    """

    __slots__ = ("_loop", "_on_timeout", "_timeout_s", "timer")

    def __init__(
        self,
        requester: Requester,
        version: int,
        timeout_s: float,
        on_timeout: Callable[[], None],
    ) -> None:
        self.requester = requester
        self.version = version
        self._timeout_s = timeout_s
        self._on_timeout = on_timeout
        self._loop = asyncio.get_running_loop()
        self.time = LoopTime(self._loop)
        self.sent_s = self._loop.time()
        self.timer = self._loop.call_later(timeout_s, self._check, self.sent_s)

    def _check(self, sent_s: float) -> None:
        if self.sent_s == sent_s:
            self._on_timeout()
        else:
            left_s = max(0, self.sent_s + self._timeout_s - self._loop.time())
            self.timer = self._loop.call_later(left_s, self._check, self.sent_s)


class Link(asyncio.BufferedProtocol):
    """An open socket, which receives into the connection's buffer."""

    def __init__(self, client_id: str, address: str = "") -> None:
        self._address = address
        self.connection = ClientConnection(client_id)
        self._transport: asyncio.Transport | None = None
        self._waiting: deque[asyncio.Future[Response]] = deque()
        self._loop = asyncio.get_running_loop()
        self.is_open = True
        self._login: tuple[str, Login] | None = None
        self._renewing = asyncio.Lock()
        # The times of the loop from which the session has to be renewed, and from which the broker allows that.
        self._renewal_due_s = math.inf
        self._renewal_allowed_s = -math.inf

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        # Cast without a type check, because uvloop's transports do not inherit from asyncio's.
        self._transport = cast(asyncio.Transport, transport)
        self._set_option(socket.SO_KEEPALIVE, 1)
        for option, value in KEEPALIVE.items():
            self._set_option(option, value, socket.IPPROTO_TCP)

    def get_buffer(self, sizehint: int) -> memoryview:
        return self.connection.receive_buffer()

    def buffer_updated(self, nbytes: int) -> None:
        try:
            self.end_requests(self.connection.bytes_received(nbytes))
        except KstoreError as error:
            self.close(str(error))

    def end_requests(self, responses: list[Response]) -> None:
        for response in responses:
            self.connection.series = None
            waiting = self._waiting.popleft() if self._waiting else None
            if waiting is not None and not waiting.done():
                waiting.set_result(response)

    def connection_lost(self, exc: Exception | None) -> None:
        if isinstance(exc, ssl.SSLError):
            # Log the TLS error here, because with TLS 1.3 the refusal of this broker's certificate arrives after the
            # handshake.
            refusals.log(self._address, logging.ERROR, "TLS connection to %s failed: %s", self._address, exc)
        self.close(f"the connection ended: {exc}" if exc else "the connection was closed")

    def ask(self, request: AnyRequest, version: int, series: Series | None = None) -> asyncio.Future[Response]:
        """Sends a request. Raises BrokerUnreachableError if the socket is closed, which can happen right after
        connecting."""
        assert self._transport is not None
        if not self.is_open:
            raise BrokerUnreachableError("the connection was closed")
        waiting: asyncio.Future[Response] = self._loop.create_future()
        assert not self._waiting or not (series or self.connection.series), "a series needs the connection alone"
        if series is not None:
            series.transport, series.renewal_due_s = self._transport, self._renewal_due_s
            series.connection, series.on_end = self.connection, self.end_requests
        self.connection.series = series
        self._waiting.append(waiting)
        self._transport.write(self.connection.request(request, version))
        return waiting

    async def log_in(self, mechanism: str, login: Login) -> None:
        """Performs the SASL login.

        Raises SaslAuthenticationError or BrokerUnreachableError after it has closed the socket.
        """
        from kstore.client.login import VERSION, LoginRequests
        from kstore.security.sasl import SaslClient

        requests, response = LoginRequests(SaslClient(mechanism, login)), None
        try:
            while (request := requests.next_request(response)) is not None:
                sent_s = self._loop.time()
                response = await self.ask(request, VERSION)
        except BaseException:
            self.close("the login failed")
            raise
        self._login, self._renewal_due_s = (mechanism, login), sent_s + requests.renew_after_s

    def should_reconnect(self, find_security: CurrentSecurity) -> bool:
        """True if a renewal is due, and the broker would refuse it because the user or the mechanism has changed."""
        return self.is_open and self._loop.time() >= self._renewal_due_s and not self._renewal_login(find_security())

    def _renewal_login(self, security: ClientSecurity | None) -> tuple[str, Login] | None:
        assert self._login is not None
        mechanism, login = self._login
        if security is None or security.login is None or security.mechanism != mechanism:
            return None
        return (mechanism, security.login) if security.login.username == login.username else None

    async def close_after_responses(self) -> None:
        async with self._renewing:
            if self._waiting:
                await asyncio.wait(self._waiting)
            self.close("the login has changed")

    async def renew_session(self, find_security: CurrentSecurity) -> None:
        """Logs in again if that is due. Raises BrokerUnreachableError."""
        if self._renewal_due_s == math.inf:
            return
        from kstore.client.login import MIN_RENEWAL_INTERVAL_MS

        # The lock keeps other requests out of the login, and in their order.
        async with self._renewing:
            if self._loop.time() < self._renewal_due_s:
                return
            assert self._login is not None
            await sleep(self._renewal_allowed_s - self._loop.time())
            try:
                await self.log_in(*(self._renewal_login(find_security()) or self._login))
            except SaslAuthenticationError as error:
                reason = f"failed re-authentication with {self._address}: {error}"
                refusals.log(self._address, logging.ERROR, "%s", reason)
                raise BrokerUnreachableError(reason) from None
            self._renewal_allowed_s = self._loop.time() + MIN_RENEWAL_INTERVAL_MS / 1000 + CLOCK_MARGIN_S

    def set_receive_buffer(self, size: int) -> None:
        self._set_option(socket.SO_RCVBUF, size)

    def _set_option(self, option: int, value: int | bytes, level: int = socket.SOL_SOCKET) -> None:
        assert self._transport is not None
        found = self._transport.get_extra_info("socket")
        if found is not None:
            with suppress(OSError):  # On macOS it fails after a reset, which the next read reports.
                found.setsockopt(level, option, value)

    def close(self, reason: str) -> None:
        self.is_open = False
        self.connection.series = None
        if self._transport is not None:
            if self._waiting:
                # Discard unsent bytes, because the caller may retry elsewhere. A late WriteTxnMarkers request could end
                # the producer's next transaction.
                with suppress(OSError):  # the connection is lost already
                    self._set_option(socket.SO_LINGER, DISCARD_UNSENT)
            self._transport.abort()
        while self._waiting:
            waiting = self._waiting.popleft()
            if not waiting.done():
                waiting.set_exception(BrokerUnreachableError(reason))


# Connects a link to an address and a port. With a context it uses TLS for the host name. Raises OSError.
type Connect = Callable[[Link, str, int, ssl.SSLContext | None, str], Awaitable[object]]


def connect_in_loop(link: Link, address: str, port: int, tls: ssl.SSLContext | None, host: str) -> Awaitable[object]:
    loop = asyncio.get_running_loop()
    return loop.create_connection(lambda: link, address, port, ssl=tls, server_hostname=host if tls else None)


class BrokerClient:
    def __init__(
        self, host: str, port: int, *, client_id: str, receive_buffer: int = -1, connect: Connect = connect_in_loop
    ) -> None:
        """Creates a client that is not connected yet.

        `receive_buffer` is the size of the socket's buffer in bytes, -1 for the system's default.
        """
        self.host = host
        self.port = port
        self._receive_buffer = receive_buffer
        self._client_id = client_id
        self._connect_link = connect
        self._find_security: CurrentSecurity = lambda: None
        self._check_peer: CheckPeer | None = None
        self._link: Link | None = None
        self._close_count = 0
        self._connecting = asyncio.Lock()
        self._attempt: asyncio.Future[Link] | None = None
        self._series: Series | None = None

    @property
    def series_sent_s(self) -> float:
        """The time of the event loop at which the latest request of a series was sent."""
        return -math.inf if self._series is None else self._series.sent_s

    @classmethod
    def to(
        cls,
        endpoint: BrokerEndpoint,
        security: FindSecurity,
        *,
        client_id: str,
        check_peer: CheckPeer | None = None,
        receive_buffer: int = -1,
        connect: Connect = connect_in_loop,
    ) -> Self:
        """A client with TLS and SASL as needed. Each connection calls `security`, because certificates change."""
        client = cls(endpoint.host, endpoint.port, client_id=client_id, receive_buffer=receive_buffer, connect=connect)
        client._find_security = lambda: security(endpoint.listener)
        client._check_peer = check_peer
        return client

    async def ask[ResponseType: Message](
        self, request: RequestMessage[ResponseType], version: int, *, timeout_ms: int
    ) -> ResponseType:
        """Sends a request and returns the response. Raises BrokerUnreachableError. A time-out closes the connection,
        because a late response would be taken for the next request's."""
        link = self._link
        if link is None or not link.is_open or link.should_reconnect(self._find_security):
            link = await self._connected()
        timed_out = f"{self.host}:{self.port} did not respond within {timeout_ms} ms"
        timer = asyncio.get_running_loop().call_later(timeout_ms / 1000, link.close, timed_out)
        try:
            await link.renew_session(self._find_security)
            response: ResponseType = await link.ask(request, version)
            return response
        except asyncio.CancelledError:
            link.close("the request was cancelled")
            raise
        finally:
            timer.cancel()

    async def ask_series(self, first: AnyRequest, version: int, requester: Requester, *, timeout_ms: int) -> None:
        """Sends `first`, and then what the requester returns for each response, until that is None.

        This needs no future, timer or turn of the event loop per request. No other request may be under way meanwhile.
        Raises as `ask`, and the errors of the requester.
        """
        link = self._link
        if link is None or not link.is_open:
            link = await self._connected()
        timed_out = f"{self.host}:{self.port} did not respond within {timeout_ms} ms"
        request: AnyRequest | None = first
        while request is not None:
            if link.should_reconnect(self._find_security):
                link = await self._connected()
            series = self._series = Series(requester, version, timeout_ms / 1000, partial(link.close, timed_out))
            try:
                await link.renew_session(self._find_security)
                await link.ask(request, version, series)
            except asyncio.CancelledError:
                link.close("the request was cancelled")
                raise
            finally:
                series.timer.cancel()
                series.connection = series.on_end = None  # They would keep the link and its buffer.
            if series.error is not None:
                raise series.error
            request = series.unsent

    async def connect(self) -> None:
        """Opens the connection before the first request. Raises BrokerUnreachableError."""
        await self._connected()

    async def _connected(self) -> Link:
        close_count = self._close_count
        async with self._connecting:
            if close_count == self._close_count:
                old = self._link
                if old is not None and old.is_open and not old.should_reconnect(self._find_security):
                    return old
                try:
                    link = await self._connect()
                except BrokerUnreachableError:
                    if old is None or not old.is_open:
                        raise
                    return old  # It renews its session with the earlier login.
                if link is not None:
                    try:
                        if old is not None and old.is_open:
                            await old.close_after_responses()
                        if close_count == self._close_count:
                            self._link = link
                            return link
                    finally:
                        if self._link is not link:
                            link.close("closed")
            raise BrokerUnreachableError(f"{self.host}:{self.port} was closed while connecting")

    async def _connect(self) -> Link | None:
        """Opens a connection. Returns None if `close` is called meanwhile."""
        attempt = self._attempt = asyncio.ensure_future(open_any(self.host, self._open))
        try:
            link = await attempt
        except (ssl.SSLError, SaslAuthenticationError) as error:
            # Log the failed authentication, because it needs an operator and callers retry quietly.
            reason = f"failed authentication with {self.host}:{self.port}: {drop_frames(error)}"
            refusals.log((self.host, self.port), logging.ERROR, "%s", reason)
            raise BrokerUnreachableError(reason) from None
        except OSError as error:
            raise BrokerUnreachableError(f"{self.host}:{self.port} cannot be reached: {error}") from None
        except asyncio.CancelledError:
            if attempt.done() and not attempt.cancelled() and attempt.exception() is None:
                attempt.result().close("the request was cancelled")
            task = asyncio.current_task()
            if task is None or task.cancelling():
                raise
            return None
        finally:
            self._attempt = None
        if self._receive_buffer > 0:
            link.set_receive_buffer(self._receive_buffer)
        return link

    async def _open(self, address: str) -> Link:
        security = self._find_security()
        link = Link(self._client_id, f"{self.host}:{self.port}")
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                await self._connect_link(link, address, self.port, security.tls if security else None, self.host)
                if security is not None and security.login is not None:
                    await link.log_in(security.mechanism, security.login)
                difference = await self._check_peer(link.ask) if self._check_peer else None
        except BaseException as error:
            link.close("connecting failed")
            if isinstance(error, TimeoutError):
                raise TimeoutError(f"{address} did not respond within {CONNECT_TIMEOUT_S} s") from None
            raise
        if difference is not None:
            link.close(difference)
            reason = f"{self.host}:{self.port} leads to the wrong node at {address}: {difference}"
            refusals.log((self.host, self.port), logging.WARNING, "%s", reason)
            raise BrokerUnreachableError(reason)
        return link

    def close(self, reason: str = "closed") -> None:
        """Closes the connection. Requests that wait for it or for a response fail at once. Later ones reconnect."""
        self._close_count += 1
        if self._attempt is not None:
            self._attempt.cancel()
        if self._link is not None:
            self._link.close(reason)
            self._link = None


# Creates the client for a broker id, an endpoint and a client id.
type NewClient = Callable[[int, BrokerEndpoint, str], BrokerClient]
