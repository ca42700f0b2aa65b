"""Request headers, Produce and Fetch, decoded and encoded by hand: what every produce and fetch needs.

Held equal to the tables of `kstore.protocol` by tests, in all versions; the same refusals, the same bytes.
Positions are counted from the beginning of the buffer that was given, so records stay where they are. Leader
hints (KIP-951) and other fields that a version lacks are left out of its answers.
"""

from collections.abc import Sequence
from typing import Any, Protocol, TypeAlias

from typing_extensions import Buffer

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
    def body_position(self) -> int:
        """Position of the request body."""

class ProducePayload:
    @property
    def transactional_id(self) -> str | None: ...
    @property
    def acks(self) -> int: ...
    @property
    def timeout_ms(self) -> int: ...
    @property
    def topics(self) -> list[tuple[str, list[tuple[int, int, int]]]]:
        """(topic, [(partition, records_position, records_size)]); the size is -1 for null records."""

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
    def topics(self) -> list[tuple[str | None, bytes | None, list[tuple[int, int, int, int, int, int]]]]:
        """(topic or None, topic_id or None, [(partition, current_leader_epoch, fetch_offset,
        last_fetched_epoch, log_start_offset, partition_max_bytes)]); ids from version 13 on, names before."""

    @property
    def forgotten(self) -> list[tuple[str | None, bytes | None, list[int]]]: ...
    @property
    def rack_id(self) -> str: ...

class ProduceResult:
    """The result of one partition in a Produce response. produce_fetch.pxd explains the fields."""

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
    """The result of one partition in a Fetch response. produce_fetch.pxd explains the fields."""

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
NodeEndpoint: TypeAlias = tuple[int, str, int, str | None]

def set_flexible_versions(versions: dict[int, int]) -> None:
    """Sets the first flexible request version of each API. `api_keys` calls it on import."""

def decode_request_header(buffer: Buffer, position: int, limit: int) -> RequestHeader:
    """The header of the request in [position, limit). Raises InvalidRequestError, also for an unknown key."""

def decode_produce(buffer: Buffer, position: int, limit: int, version: int) -> ProducePayload:
    """Decodes a Produce request. Raises InvalidRequestError, and UnsupportedVersionError outside versions 3 to 12."""

def encode_produce_response(
    correlation_id: int,
    version: int,
    topics: Sequence[tuple[str, Sequence[ProduceResult]]],
    throttle_time_ms: int = 0,
    node_endpoints: Sequence[NodeEndpoint] = (),
) -> bytes:
    """Encodes a Produce response as a whole frame."""

def decode_fetch(buffer: Buffer, position: int, limit: int, version: int) -> FetchPayload:
    """Decodes a Fetch request. Raises InvalidRequestError, and UnsupportedVersionError outside versions 4 to 18."""

def encode_fetch_response(
    correlation_id: int,
    version: int,
    throttle_time_ms: int,
    error_code: int,
    session_id: int,
    topics: Sequence[tuple[str | None, bytes | None, Sequence[FetchResult]]],
    node_endpoints: Sequence[NodeEndpoint] = (),
) -> list[Any]:
    """Encodes a Fetch response as the parts of a frame: bytes, and between them the records that are not copied."""
