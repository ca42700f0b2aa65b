"""The errors for fetched batches whose offsets do not continue a follower's log."""

from kstore._native.batches.batch import RecordBatch
from kstore.errors import CorruptRecordError, KafkaError
from kstore.log.partition.log_state import LogState


class UnexpectedAppendOffsetError(KafkaError):
    """Fetched batches start below the log end of the follower. An empty log may start again at `first_offset` (rule
    log-start-inside-batch)."""

    def __init__(self, message: str, first_offset: int, last_offset: int) -> None:
        super().__init__(message)
        self.first_offset = first_offset
        self.last_offset = last_offset


def wrong_offset_error(log: LogState, batch: RecordBatch, next_offset: int, *, is_first: bool) -> KafkaError:
    base_offset = batch.base_offset
    if base_offset < next_offset and not is_first:
        return CorruptRecordError(
            f"{log.topic_partition}: batch at offset {base_offset} follows a batch that ends at {next_offset - 1}"
        )
    if base_offset < next_offset:
        return UnexpectedAppendOffsetError(
            f"{log.topic_partition}: batch at offset {base_offset} is below the log end offset {next_offset}"
            f" (log start offset {log.log_start_offset})",
            base_offset,
            batch.last_offset,
        )
    return CorruptRecordError(
        f"{log.topic_partition}: batch at offset {base_offset} has last offset delta {batch.last_offset_delta}"
    )
