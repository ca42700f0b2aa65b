from collections.abc import Buffer, Iterator, Sequence
from typing import Any, Protocol, TypedDict

PRODUCE_KEY: int
FETCH_KEY: int
CONTROLLED_SHUTDOWN_KEY: int
SASL_HANDSHAKE_KEY: int
API_VERSIONS_KEY: int

NO_SESSION: int
INITIAL_EPOCH: int
FINAL_EPOCH: int

class SizedRecords(Protocol):
    """Records that are sent without a copy, such as a slice of a file."""

    @property
    def size(self) -> int: ...

class RequestHeader:
    @property
    def api_key(self) -> int: ...
    @property
    def api_version(self) -> int: ...
    @property
    def correlation_id(self) -> int: ...
    @property
    def client_id(self) -> str | None: ...
    @property
    def body_position(self) -> int: ...

class ProducePayload:
    @property
    def transactional_id(self) -> str | None: ...
    @property
    def acks(self) -> int: ...
    @property
    def timeout_ms(self) -> int: ...
    @property
    def keys(self) -> list[str | bytes]: ...
    @property
    def names(self) -> list[str]: ...
    @property
    def failures(self) -> dict[int, ProduceResult] | None: ...
    def __len__(self) -> int: ...
    def __getitem__(self, slot: int) -> tuple[str, int, int, int]: ...
    def __iter__(self) -> Iterator[tuple[str, int, int, int]]: ...
    def fail(self, slot: int, result: ProduceResult) -> None: ...
    def encode_response(
        self, correlation_id: int, throttle_time_ms: int = 0, node_endpoints: Sequence[NodeEndpoint] = ()
    ) -> bytes: ...

class FetchFields(TypedDict):
    partition: int
    current_leader_epoch: int
    fetch_offset: int
    last_fetched_epoch: int
    log_start_offset: int
    max_bytes: int

class FetchPayload:
    @property
    def cluster_id(self) -> str | None: ...
    @property
    def replica_id(self) -> int: ...
    @property
    def replica_epoch(self) -> int: ...
    @property
    def max_wait_ms(self) -> int: ...
    @property
    def min_bytes(self) -> int: ...
    @property
    def max_bytes(self) -> int: ...
    @property
    def isolation_level(self) -> int: ...
    @property
    def session_id(self) -> int: ...
    @property
    def session_epoch(self) -> int: ...
    @property
    def uses_topic_ids(self) -> bool: ...
    @property
    def topics(self) -> list[tuple[Any, list[FetchFields]]]: ...
    @property
    def forgotten(self) -> list[tuple[Any, list[int]]]: ...
    @property
    def rack_id(self) -> str: ...

class ProduceResult:
    partition: int
    error_code: int
    log_start_offset: int
    current_leader: tuple[int, int] | None
    def __init__(
        self,
        partition: int,
        error_code: int = 0,
        base_offset: int = -1,
        log_append_time_ms: int = -1,
        log_start_offset: int = -1,
        record_errors: Sequence[tuple[int, str | None]] | None = None,
        error_message: str | None = None,
        current_leader: tuple[int, int] | None = None,
    ) -> None: ...

class FetchResult:
    partition: int
    error_code: int
    current_leader: tuple[int, int] | None
    def __init__(
        self,
        partition: int,
        error_code: int = 0,
        high_watermark: int = -1,
        last_stable_offset: int = -1,
        log_start_offset: int = -1,
        aborted_transactions: Sequence[tuple[int, int]] | None = None,
        preferred_read_replica: int = -1,
        records: SizedRecords | Buffer | None = None,
        diverging_epoch: tuple[int, int] | None = None,
        current_leader: tuple[int, int] | None = None,
        snapshot_id: tuple[int, int] | None = None,
    ) -> None: ...

# (node id, host, port, rack)
type NodeEndpoint = tuple[int, str, int, str | None]

def set_flexible_versions(versions: dict[int, int]) -> None: ...
def decode_request_header(buffer: Buffer, position: int, limit: int) -> RequestHeader: ...
def decode_produce(buffer: Buffer, position: int, limit: int, version: int) -> ProducePayload: ...
def decode_fetch(buffer: Buffer, position: int, limit: int, version: int) -> FetchPayload: ...
def encode_fetch_response(
    correlation_id: int,
    version: int,
    throttle_time_ms: int,
    error_code: int,
    session_id: int,
    topics: Sequence[tuple[str | None, bytes | None, Sequence[FetchResult]]],
    node_endpoints: Sequence[NodeEndpoint] = (),
) -> list[Any]: ...
def has_tagged_response_header(api_key: int, api_version: int) -> bool: ...
def encode_response_header(api_key: int, api_version: int, correlation_id: int) -> bytes: ...
