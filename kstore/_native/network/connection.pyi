"""The connection of one client. Responses are sent in the order of the requests."""

import asyncio
import socket
from collections.abc import Callable
from concurrent.futures import Executor
from typing import Any

from kstore._native.durations import Durations
from kstore._native.network.memory_budget import BufferOwner, MemoryBudget
from kstore._native.network.poller import Poller
from kstore._native.network.tls_stream import TlsStream
from kstore.errors import InvalidRequestError

PENDING: object

class Request:
    """One request: its header, the position of its body, and `complete` for its response."""

    @property
    def connection(self) -> Connection: ...
    @property
    def api_key(self) -> int: ...
    @property
    def api_version(self) -> int: ...
    @property
    def correlation_id(self) -> int: ...
    @property
    def client_id(self) -> str | None: ...
    @property
    def buffer(self) -> bytearray:
        """Contains the request only during the loop iteration in which it is dispatched."""

    @property
    def position(self) -> int:
        """Position of the request's body in `buffer`."""

    @property
    def limit(self) -> int: ...

    on_gone: Callable[[], object] | None
    """Called if the connection closes before the response is sent."""

    on_leaving: Callable[[], object] | None
    """Called if `has_client_left` of the connection becomes true before the response. It may complete the request."""

    def complete(self, answer: object) -> None:
        """Sends the response if the handler returned PENDING: bytes of a frame, a list of parts, or None."""

    def with_body(self, body: bytes, on_response: Callable[[Any], object]) -> Request:
        """A request with the same header and its own buffer, whose `complete` calls `on_response` and sends nothing.

        The connection does not know the copy, so the caller has to call its `on_gone`.
        """

class Turns:
    """Sends the responses that became ready during a turn of another connection right after that turn.

    With a Poller, connections that are ready together have a common turn: all their requests are handled first.
    """

    def __init__(self, *, loop: asyncio.AbstractEventLoop, end_turn: Callable[[], None]) -> None: ...

class Connection(BufferOwner):
    """Reads and writes a non-blocking socket in callbacks of the event loop."""

    def __init__(
        self,
        *,
        sock: socket.socket,
        peer: tuple[str, int],
        listener_name: str,
        loop: asyncio.AbstractEventLoop | Poller,
        dispatch: Callable[[Request], object],
        end_turn: Callable[[], None] | Turns,
        on_close: Callable[[Connection, str | InvalidRequestError | None], None],
        budget: MemoryBudget,
        max_frame: int,
        readers: Executor | None = None,
        durations: list[Durations] | None = None,
        tls: TlsStream | None = None,
    ) -> None:
        """Wraps an accepted socket. All connections of an event loop should have the same Turns as `end_turn`.

        `loop` may be a Poller, which then calls the connection instead of the event loop.

        `dispatch` returns the response (bytes of a frame, or a list of bytes and slices), None if the request has
        none, or PENDING. It raises InvalidRequestError to close the connection.

        `readers` are threads that read files into the page cache; the default is the executor of the loop. `durations`
        has a histogram of the response times for each API key.
        """

    principal: str
    """The client's identity, as ACLs name it. "User:ANONYMOUS" unless a certificate or a login has proven another."""

    on_token: Callable[[bytes], bytes | None] | None
    """If set, frames have no request header (after SaslHandshake 0). It gets each one and returns the response."""

    @property
    def peer(self) -> tuple[str, int]: ...
    @property
    def listener_name(self) -> str: ...
    @property
    def client_id(self) -> str | None: ...
    @property
    def closed(self) -> bool: ...
    @property
    def progressed(self) -> bool:
        """True if bytes were sent or received since the last `release_idle`."""

    @property
    def requests(self) -> int:
        """Number of requests dispatched so far."""

    @property
    def holds_part(self) -> bool:
        """True if the buffer has an incomplete request, or one that is not dispatched yet."""

    @property
    def is_waited_for(self) -> bool:
        """True if the client waits for the broker: for a response, for memory, or for the end of a pause."""

    @property
    def is_unreachable(self) -> bool:
        """True if the client gets no more responses."""

    @property
    def has_client_left(self) -> bool:
        """True if the client has ended its stream or gets no more responses. Its requests are still handled."""

    def open(self) -> None: ...
    def hand_over(self, *, dispatch: Callable[[Request], object], budget: MemoryBudget, max_frame: int) -> None:
        """Replaces the handler and the limits from the next frame on, before and after a login. Clears `on_token`."""

    def close_with(self, response: bytes | None) -> None:
        """Sends a last frame if the socket takes it at once, and closes the connection."""

    def close(self, reason: str | None = None) -> None: ...
    def mute(self) -> None:
        """Dispatches no further request until `unmute`. The buffer of the current request does not change."""

    def unmute(self) -> None: ...
    def pause(self, delay_ms: int) -> None:
        """Dispatches no further request for this time. `unmute` and a shorter pause do not end it."""

    def release_idle(self) -> bool:
        """Frees the receive buffer if nothing was received since the last call.

        True if a request is still incomplete.
        """
