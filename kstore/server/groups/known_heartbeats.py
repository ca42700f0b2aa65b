"""Recognizes heartbeats by their bytes.

A member repeats the same request every few seconds until its group changes. The broker then renews the session without
decoding the request. With thousands of idle consumers, heartbeats are most of its work.
"""

from typing import TYPE_CHECKING, NamedTuple

from kstore.server.access.actions import READ_GROUP
from kstore.server.access.authorizer import Authorizer
from kstore.server.connections.connection import Request

if TYPE_CHECKING:
    from kstore.coordinator.group.classic.membership import MemberSession
    from kstore.coordinator.group.shard import GroupShard

# These limit the memory to a few megabytes. Heartbeats that are not known only cost more time.
MAX_KNOWN = 10_000
MAX_BYTES = 1000
# Interval in which ended sessions are removed. Until then they keep their groups in memory.
CLEANING_INTERVAL_MS = 60_000


class KnownHeartbeat(NamedTuple):
    shard: GroupShard
    session: MemberSession


class KnownHeartbeats:
    def __init__(self) -> None:
        # Version and body of the request.
        self._known: dict[tuple[int, bytes], KnownHeartbeat] = {}
        self._next_cleaning_ms = 0

    def __len__(self) -> int:
        return len(self._known)

    def renew(self, request: Request, authorizer: Authorizer, monotonic_ms: int) -> bool:
        """Renews the session if the same request has succeeded before and the group has not changed since."""
        known = self._known.get(key_of(request))
        return (
            known is not None
            and authorizer.allows(request, READ_GROUP, known.session.group.group_id)
            and known.shard.renew(known.session, monotonic_ms)
        )

    def add(self, request: Request, shard: GroupShard, session: MemberSession, monotonic_ms: int) -> None:
        if monotonic_ms >= self._next_cleaning_ms:
            self._known = {key: known for key, known in self._known.items() if known.session.is_current}
            self._next_cleaning_ms = monotonic_ms + CLEANING_INTERVAL_MS
        if len(self._known) < MAX_KNOWN and request.limit - request.position <= MAX_BYTES:
            self._known[key_of(request)] = KnownHeartbeat(shard, session)

    def clear(self) -> None:
        self._known.clear()


def key_of(request: Request) -> tuple[int, bytes]:
    return request.api_version, bytes(request.buffer[request.position : request.limit])
