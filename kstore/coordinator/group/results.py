"""Results of a shard: responses to send, records to write, and descriptions of groups."""

from collections.abc import Collection, Sequence
from typing import NamedTuple

from kstore.coordinator.group.rows import DescribedMember
from kstore.coordinator.group.topics import PartitionId
from kstore.coordinator.writes import Ticket
from kstore.coordinator.writes_core import Write
from kstore.errors import KafkaError

# Types of groups.
CLASSIC = "classic"
CONSUMER = "consumer"
SHARE = "share"


class Decision(NamedTuple):
    responses: Sequence[Response]
    writes: Sequence[Write]


NO_DECISION = Decision((), ())


class JoinedMember(NamedTuple):
    member_id: str
    group_instance_id: str | None
    metadata: bytes


class JoinResult(NamedTuple):
    generation_id: int
    protocol_type: str | None
    protocol_name: str | None
    leader: str
    skip_assignment: bool
    member_id: str
    members: Sequence[JoinedMember]  # for the leader; empty for the others


class SyncResult(NamedTuple):
    protocol_type: str | None
    protocol_name: str | None
    assignment: bytes


class LeftMember(NamedTuple):
    member_id: str
    group_instance_id: str | None
    error_code: int


class LeaveResult(NamedTuple):
    members: Sequence[LeftMember]


class HeartbeatResult(NamedTuple):
    member_id: str
    member_epoch: int
    heartbeat_interval_ms: int = 0
    assignment: Collection[PartitionId] | None = None  # None if it has not changed


# Error codes in the order of the request: for offsets to commit or delete, or groups to delete.
type ErrorCodes = list[int]

type Result = JoinResult | SyncResult | LeaveResult | HeartbeatResult | ErrorCodes

type Response = tuple[Ticket, Result | KafkaError]


class GroupDescription(NamedTuple):
    group_id: str
    state: str
    protocol_type: str
    protocol: str
    members: Sequence[DescribedMember]
    type: str = CLASSIC


class ListedGroup(NamedTuple):
    """It has the field names of the response, so the codec takes it as a row."""

    group_id: str
    protocol_type: str
    group_state: str
    group_type: str
