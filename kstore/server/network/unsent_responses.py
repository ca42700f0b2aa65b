"""Limits the memory of the responses that clients have not read yet, for all connections together.

A response exists before its size is known, so the limit is kept by closing connections. The connection that holds most
is not counted, because a response of any size must be able to reach its client.
"""

from collections.abc import Callable
from typing import NamedTuple

from kstore._native.network.connection import Connection

MIN_LIMIT_BYTES = 64 * 1024 * 1024


class Backlog(NamedTuple):
    size: int
    since_s: float


class UnsentResponses:
    def __init__(self, queued_max_request_bytes: int, time_s: Callable[[], float]) -> None:
        self.limit = max(MIN_LIMIT_BYTES, queued_max_request_bytes // 2)
        self.size = 0
        self._time_s = time_s
        self._backlogs: dict[Connection, Backlog] = {}

    def on_change(self, connection: Connection, size: int) -> None:
        """Notes that the connection now holds `size` bytes. A closed connection reports 0."""
        old = self._backlogs.pop(connection, None)
        growth = size - (0 if old is None else old.size)
        self.size += growth
        if size:
            self._backlogs[connection] = Backlog(size, self._time_s())
        while growth > 0 and self._is_over_limit():
            self._close_slowest()

    def _is_over_limit(self) -> bool:
        return self.size > self.limit and self.size - max(each.size for each in self._backlogs.values()) > self.limit

    def _close_slowest(self) -> None:
        """Closes the connection that has held the most memory for the longest time."""
        now_s = self._time_s()
        connection, backlog = max(self._backlogs.items(), key=lambda item: item[1].size * (now_s - item[1].since_s))
        connection.close(
            f"it has not read {backlog.size} bytes of responses, and all unsent responses exceed {self.limit} bytes;"
            " a larger queued.max.request.bytes raises that limit"
        )
