"""Limits the memory of the responses that clients have not read yet, for all connections together.

A response exists before its size is known, so requests that have begun may exceed the limit. While it is exceeded:

- further requests wait, except those that `NEVER_DELAYED` lists;
- connections whose client has taken no byte for `STALL_S` are closed.

The connection that holds most is not counted, because a response of any size must be able to reach its client. The
connections of other brokers are outside the limit (`Connection.leave_unsent_limit`).
"""

import asyncio
import fcntl
import sys
import termios
from itertools import islice
from typing import NamedTuple, override

from kstore.protocol.api_keys import Api
from kstore.server.apis import CLUSTER_APIS
from kstore.server.connections.connection import Connection, UnsentLimit

MIN_LIMIT_BYTES = 64 * 1024 * 1024
STALL_S = 2.0
# The time between two checks, while the limit is exceeded or requests wait.
CHECK_S = 0.01
# Waiting requests continue in portions, because their responses may be built later, and all at once.
RESUMED_AT_ONCE = 16
# Their responses are small, and a delay would stop producers, or end the sessions of members and brokers.
NEVER_DELAYED = frozenset(
    (
        Api.PRODUCE,
        Api.API_VERSIONS,
        Api.SASL_HANDSHAKE,
        Api.SASL_AUTHENTICATE,
        Api.HEARTBEAT,
        Api.CONSUMER_GROUP_HEARTBEAT,
        Api.SHARE_GROUP_HEARTBEAT,
        Api.STREAMS_GROUP_HEARTBEAT,
        Api.SHARE_ACKNOWLEDGE,
        Api.OFFSET_COMMIT,
        Api.INIT_PRODUCER_ID,
        Api.ADD_PARTITIONS_TO_TXN,
        Api.ADD_OFFSETS_TO_TXN,
        Api.TXN_OFFSET_COMMIT,
        Api.END_TXN,
        Api.WRITE_TXN_MARKERS,
        *CLUSTER_APIS,
    )
)


class Backlog(NamedTuple):
    size: int
    # The connection has been at `taken_bytes` since `since_s`.
    taken_bytes: int
    since_s: float


def count_taken_bytes(connection: Connection) -> int:
    """The sent bytes that have left the socket's buffer. With TLS, only a change of the number has a meaning.

    `sent_bytes` alone hides a slow reader, because a socket becomes writable only when a third of its buffer is free,
    which can be more than 1 MB.
    """
    try:
        buffered = fcntl.ioctl(connection.fd, termios.TIOCOUTQ, bytes(4))
    except OSError, ValueError:  # The socket is closed, or the system does not tell.
        return connection.sent_bytes
    return connection.sent_bytes - int.from_bytes(buffered, sys.byteorder)


class UnsentResponses(UnsentLimit):
    def __init__(self, queued_max_request_bytes: int, loop: asyncio.AbstractEventLoop) -> None:
        self.limit = max(MIN_LIMIT_BYTES, queued_max_request_bytes // 2)
        self.size = 0
        self._loop = loop
        self._backlogs: dict[Connection, Backlog] = {}
        # The connections whose next request waits, oldest first.
        self._delayed: dict[Connection, None] = {}
        self._timer: asyncio.TimerHandle | None = None

    @override
    def on_change(self, connection: Connection, size: int) -> None:
        """Notes that the connection now holds `size` bytes. A closed connection reports 0."""
        old = self._backlogs.pop(connection, None)
        self.size += size - (0 if old is None else old.size)
        if size:
            taken_bytes = count_taken_bytes(connection)
            since_s = old.since_s if old is not None and old.taken_bytes == taken_bytes else self._loop.time()
            self._backlogs[connection] = Backlog(size, taken_bytes, since_s)
        was_exceeded, self.is_exceeded = self.is_exceeded, self._is_over_limit()
        if self.is_exceeded:
            self._schedule_check()
        elif was_exceeded:
            self._resume_some()

    @override
    def delay_request(self, connection: Connection, api_key: int) -> None:
        if api_key not in NEVER_DELAYED:
            connection.hold()
            self._delayed[connection] = None

    def _is_over_limit(self) -> bool:
        return self.size > self.limit and self.size - max(each.size for each in self._backlogs.values()) > self.limit

    def _schedule_check(self) -> None:
        if self._timer is None:
            self._timer = self._loop.call_later(CHECK_S, self._check)

    def _check(self) -> None:
        self._timer = None
        if not self.is_exceeded and not self._delayed:
            return
        self._schedule_check()
        if self.is_exceeded:
            self._close_stalled()
        else:
            self._resume_some()

    def _resume_some(self) -> None:
        for connection in list(islice(self._delayed, RESUMED_AT_ONCE)):
            del self._delayed[connection]
            connection.end_hold()

    def _close_stalled(self) -> None:
        """Closes all of them, because each would otherwise delay the other clients again."""
        now_s = self._loop.time()
        stalled: dict[Connection, int] = {}
        for connection, backlog in self._backlogs.items():
            if (taken_bytes := count_taken_bytes(connection)) != backlog.taken_bytes:
                self._backlogs[connection] = Backlog(backlog.size, taken_bytes, now_s)
            elif now_s - backlog.since_s >= STALL_S:
                stalled[connection] = backlog.size
        for connection, size in stalled.items():
            self.on_change(connection, 0)  # first, because `close` may fail before it reports
            connection.close(
                f"it has not read {size} bytes of responses for {STALL_S:g} s, and all unsent responses exceed"
                f" {self.limit} bytes; a larger queued.max.request.bytes raises that limit"
            )
