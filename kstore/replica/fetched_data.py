"""The fields of a Fetch response that a follower needs. Their names are those of Kafka's FetchResponse.json."""

from typing import NamedTuple


class DivergingEpoch(NamedTuple):
    """The epoch and end offset at which the leader's log diverges from the follower's. Both are -1 if it does not."""

    epoch: int
    end_offset: int


class FetchedPartition(NamedTuple):
    partition_index: int
    error_code: int
    high_watermark: int
    log_start_offset: int
    diverging_epoch: DivergingEpoch
    records: memoryview


class FetchedTopic(NamedTuple):
    topic_id: bytes
    partitions: list[FetchedPartition]


class FollowerFetchResponse(NamedTuple):
    error_code: int
    session_id: int
    responses: list[FetchedTopic]
