"""The records that a follower on a full disk has to copy to be in sync (rule full-disk).

The reserve is small, so a follower spends it only on backlogs that it can all copy completely.
"""

from typing import NamedTuple

from kstore._native.batches.batch import iter_batches
from kstore._native.codec.follower_fetch import FetchedPartition
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import INTERNAL_TOPICS
from kstore.replica.partition import Partition

# The most that a replica copies of producers' records to join an ISR that can commit without it.
MAX_OPTIONAL_BYTES = 16 * 1024


class Backlog(NamedTuple):
    """About `size` bytes from `offset` on. It `is_from_producers` unless coordinators have written all of it."""

    offset: int
    size: int
    is_from_producers: bool

    def fits(self, partition: Partition) -> bool:
        if partition.is_optional_when_full and self.is_from_producers and self.size > MAX_OPTIONAL_BYTES:
            return False
        return partition.log.log_dir.space.has_room(self.size, is_from_producers=self.is_from_producers)


def estimate_backlog(log: PartitionLog, data: FetchedPartition) -> Backlog:
    """Assumes that the committed records after this response are as large as those in it.

    Raises CorruptRecordError, UnsupportedForMessageFormatError.
    """
    offset, size = log.log_end_offset, len(data.records)
    batches = list(iter_batches(bytes(data.records), allow_partial_tail=True))
    if batches and offset < batches[-1].next_offset < data.high_watermark:
        size = size * (data.high_watermark - offset) // (batches[-1].next_offset - offset)
    has_records = not all(batch.is_control for batch in batches)
    return Backlog(offset, size, has_records and log.topic_partition.topic not in INTERNAL_TOPICS)
