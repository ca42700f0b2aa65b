"""Requests to a shard: the fields of Kafka's requests, without versions and nesting."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from kstore.coordinator.group.offsets_core import OffsetToCommit
from kstore.coordinator.group.topics import PartitionId
from kstore.coordinator.writes import ProducerEpoch
from kstore.errors import InvalidRequestError

UNKNOWN_MEMBER_ID = ""
NO_GENERATION = -1
NO_RETENTION_MS = -1
NO_TIMEOUT_MS = -1

# Member epochs of a ConsumerGroupHeartbeat that have a meaning of their own.
JOIN_EPOCH = 0
LEAVE_EPOCH = -1
STATIC_LEAVE_EPOCH = -2  # a static member leaves, and its partitions wait for its successor

# The most topics, and the most partitions, in one request of a member. Each takes time on the event loop.
MAX_LISTED = 100_000


def check_counts(topic_count: int, partition_count: int) -> None:
    if max(topic_count, partition_count) > MAX_LISTED:
        listed = f"{topic_count} topics and {partition_count} partitions"
        raise InvalidRequestError(f"a member lists {listed}; at most {MAX_LISTED} of each")


class JoinRequest(NamedTuple):
    group_id: str
    member_id: str
    group_instance_id: str | None
    client_id: str
    client_host: str
    session_timeout_ms: int
    rebalance_timeout_ms: int  # version 0 has none and uses the session timeout
    protocol_type: str
    protocols: Sequence[tuple[str, bytes]]  # name and metadata, the preferred one first
    reason: str | None = None  # KIP-800
    requires_known_member_id: bool = True  # from version 4 on (KIP-394)
    supports_skip_assignment: bool = True  # from version 9 on (KIP-814)


class SyncRequest(NamedTuple):
    group_id: str
    member_id: str
    group_instance_id: str | None
    generation_id: int
    protocol_type: str | None  # KIP-559
    protocol_name: str | None
    assignments: Sequence[tuple[str, bytes]]  # (member id, assignment), only from the leader


class LeavingMember(NamedTuple):
    member_id: str
    group_instance_id: str | None = None
    reason: str | None = None


class HeartbeatRequest(NamedTuple):
    """A ConsumerGroupHeartbeat. A field that is None, or NO_TIMEOUT_MS, has not changed since the last one."""

    group_id: str
    member_id: str
    member_epoch: int
    client_id: str = ""
    client_host: str = ""
    instance_id: str | None = None
    rack_id: str | None = None
    rebalance_timeout_ms: int = NO_TIMEOUT_MS
    topics: Sequence[str] | None = None
    pattern: str | None = None
    assignor: str | None = None
    owned: frozenset[PartitionId] | None = None
    requires_member_id: bool = True  # from version 1 on, the client makes its member id (KIP-1082)
    may_describe: Callable[[str], bool] = lambda topic: True  # a pattern matches only these topics


class CommitRequest(NamedTuple):
    group_id: str
    member_id: str
    group_instance_id: str | None
    generation_id: int
    offsets: Sequence[OffsetToCommit]
    retention_time_ms: int = NO_RETENTION_MS  # versions 2 to 4
    producer: ProducerEpoch | None = None  # if the offsets are part of its transaction
    supports_member_epoch: bool = True  # from version 9 of OffsetCommit on
    knows_group_errors: bool = False  # STALE_MEMBER_EPOCH and GROUP_ID_NOT_FOUND, from version 6 of TxnOffsetCommit on
