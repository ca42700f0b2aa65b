"""Fetch sessions (KIP-227): what each request does with them.

`kstore/server/requests/fetch_session.py` explains sessions, and creates and evicts them.
"""

from typing import Any

from kstore._native.codec.produce_fetch import FetchPayload

# (partition, current leader epoch, fetch offset, last fetched epoch, follower's log start, max bytes)
RequestFields = tuple[int, int, int, int, int, int]

TOPIC_IDS_FROM: int
"""From this version of Fetch on, requests name topics by their ids."""

NO_SESSION: int
INITIAL_EPOCH: int
FINAL_EPOCH: int
MAX_INT32: int
NOT_COMPARED: int
"""`compared_epoch` of a partition that was not compared since the last request."""

# (topic id or name, partition)
PartitionKey = tuple[str | bytes | None, int]

# (broker id, broker epoch) of a follower that fetches.
Replica = tuple[int, int]
NO_REPLICA: Replica

class FetchPartition:
    """One partition of a fetch. Within a session it also has what the last response said about it."""

    topic: str | None
    topic_id: bytes | None
    partition: int
    current_leader_epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    log_start_offset: int
    max_bytes: int
    compared_epoch: int
    """The leader's last epoch at the time when the follower's log was found not to diverge (rule divergence-check)."""
    sent_high_watermark: int
    sent_log_start_offset: int
    is_subscribed: bool
    """True if its follower session is notified of changes."""

    def __init__(self, topic: str | None, topic_id: bytes | None, fields: RequestFields) -> None: ...
    def update(self, fields: RequestFields) -> None: ...
    def update_sent_state(
        self, *, error_code: int, diverges: bool, high_watermark: int, log_start_offset: int, must_send: bool
    ) -> bool:
        """Returns True if the response has to contain the partition, and remembers what it says then."""

def next_epoch(epoch: int) -> int: ...

class Session:
    """The partitions of one client, in the order in which the next request reads them.

    `epoch` counts the requests, so that lost and repeated ones are noticed.
    """

    id: int
    epoch: int
    partitions: dict[PartitionKey, FetchPartition]
    uses_topic_ids: bool
    created_ms: int
    used_ms: int

    def __init__(
        self, id: int, partitions: dict[PartitionKey, FetchPartition], *, uses_topic_ids: bool, monotonic_ms: int
    ) -> None: ...
    def partitions_to_read(self, replica: Replica, monotonic_ms: int) -> dict[PartitionKey, FetchPartition]:
        """The partitions that a request has to read. The dictionary is read again after the request has waited."""

    def update(self, topic: str | None, topic_id: bytes | None, key: PartitionKey, fields: RequestFields) -> None: ...
    def forget(self, key: PartitionKey) -> None: ...
    def move_to_end(self, key: PartitionKey) -> None:
        """Reads a partition that had data last next time, so that the size limit starves no partition."""

    def close(self) -> None:
        """Called when the cache drops the session."""

class FetchContext:
    """The partitions to read for one fetch, and its session, if it has one already."""

    def __init__(
        self, partitions: dict[PartitionKey, FetchPartition], session: Any, *, may_create_session: bool
    ) -> None: ...
    @property
    def partitions(self) -> dict[PartitionKey, FetchPartition]: ...
    @property
    def session(self) -> Any: ...
    @property
    def may_create_session(self) -> bool:
        """True if the response may create a session."""

    @property
    def is_empty(self) -> bool:
        """True if the fetch names no partition at all."""

class FetchSessions:
    """The sessions of all clients, and the decision whether a request continues one of them."""

    def __init__(self) -> None: ...
    @property
    def sessions(self) -> dict[int, Session]:
        """The sessions by id. The longest unused session comes first."""

    def open_or_refuse(
        self, payload: FetchPayload, correlation_id: int, version: int, monotonic_ms: int
    ) -> FetchContext | list[Any]:
        """Opens the session of a decoded request. Returns the response if the client's session is not the one here."""

    def open(
        self,
        session_id: int,
        epoch: int,
        topics: list[tuple[str | None, bytes | None, list[RequestFields]]],
        forgotten: list[tuple[str | None, bytes | None, list[int]]],
        uses_topic_ids: bool,
        monotonic_ms: int,
        replica: Replica = ...,
    ) -> FetchContext:
        """Opens the session of a request.

        Raises the KafkaError for the whole response if the client's session is not the one here.
        """

    def close(self, session_id: int) -> None:
        """Closes a session, if it exists."""
