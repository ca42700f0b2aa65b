from collections.abc import Buffer

FOLLOWER_FETCH_VERSION: int

class FollowerFetchRequest:
    api_key: int
    def encode_frame(self, version: int, header: bytes) -> bytes: ...

class FetchedPartition:
    topic_id: bytes
    partition_index: int
    error_code: int
    high_watermark: int
    log_start_offset: int
    diverging_epoch: int
    diverging_end_offset: int
    @property
    def records(self) -> memoryview | bytes: ...
    def copy_records(self) -> None: ...

class FollowerFetchResponse:
    error_code: int
    session_id: int
    partitions: list[FetchedPartition]

def decode_fetch_response(buffer: Buffer, position: int, limit: int) -> FollowerFetchResponse: ...
