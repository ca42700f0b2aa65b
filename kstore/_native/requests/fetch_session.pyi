TOPIC_IDS_FROM: int
MAX_INT32: int
FULL_CHECK_MS: int

# (topic id or name, partition)
PartitionKey = tuple[str | bytes | None, int]

# (broker id, broker epoch) of a follower that fetches.
Replica = tuple[int, int]
NO_REPLICA: Replica

class FetchPartition:
    key: PartitionKey
    topic: str | None
    topic_id: bytes | None
    partition: int
    current_leader_epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    log_start_offset: int
    max_bytes: int

def next_epoch(epoch: int) -> int: ...

# Topic and partition -> the sessions to notify of its changes, by their entry for it.
Subscriptions = dict[tuple[str, int], list[FetchPartition]]

class Session:
    id: int
    epoch: int
    partitions: dict[PartitionKey, FetchPartition]
    replica: Replica
    is_follower: bool
    uses_topic_ids: bool
    created_ms: int
    used_ms: int

    def __init__(
        self,
        id: int,
        partitions: dict[PartitionKey, FetchPartition],
        *,
        replica: Replica,
        subscriptions: Subscriptions,
        uses_topic_ids: bool,
        monotonic_ms: int,
    ) -> None: ...

class FetchSessionCacheCore:
    def __init__(self) -> None: ...
    @property
    def sessions(self) -> dict[int, Session]: ...
    @property
    def subscriptions(self) -> Subscriptions: ...
    def close(self, session_id: int) -> None: ...
