"""Reads from another replica that are no part of replication: for a repair, and to question odd batches.

Each is a consumer's Fetch, which leaders and followers of Kafka answer too, up to their high watermark (KIP-392). The
rack tells a kstore broker its purpose.
"""

from kstore._native.batches.batch import HEADER_SIZE, RecordBatch, iter_batches
from kstore._native.checks.sound_part import sound_part
from kstore.errors import UnknownServerError
from kstore.model import ZERO_UUID
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.replica.partition import Partition

FETCH_VERSION = 17
# A read in a damaged range gets CORRUPT_MESSAGE at once.
READ_RACK = ".kstore-read"
# The read also fails until the segment has been checked.
CHECK_RACK = ".kstore-check"
MAX_BYTES = 1 << 20


def read_request(
    partition: Partition, offset: int, rack: str = READ_RACK, *, last_fetched_epoch: int = -1
) -> FetchRequest:
    wanted = FetchRequest.FetchPartition(
        partition=partition.topic_partition.partition,
        current_leader_epoch=partition.leader_epoch,
        fetch_offset=offset,
        last_fetched_epoch=last_fetched_epoch,
        partition_max_bytes=MAX_BYTES if rack == READ_RACK else 1,
    )
    topic = FetchRequest.FetchTopic(topic_id=partition.log.topic_id or ZERO_UUID, partitions=[wanted])
    return FetchRequest(topics=[topic], rack_id=rack)


def result_in(response: FetchResponse) -> "FetchResponse.PartitionData":
    """A response that a quota has left empty counts as an error."""
    results = (each for topic in response.responses for each in topic.partitions)
    return next(results, FetchResponse.PartitionData(error_code=response.error_code or UnknownServerError.code))


def sound_batches(records: bytes, offset: int) -> list[RecordBatch]:
    """The batches of a read at `offset`, up to the first sign of damage.

    A lone batch after a gap counts. A kstore log has checked it (`check_gap`), and Kafka can be asked again
    (`begins_with`).
    """
    size, _ = sound_part(records, offset)
    return list(iter_batches(records, 0, size))


def begins_with(records: bytes, lone: RecordBatch) -> bool:
    """True if a read at the last offset of a batch has found that batch. With a wrong base offset it finds another."""
    found = sound_batches(records, lone.last_offset)
    return bool(found) and found[0].memoryview()[:HEADER_SIZE] == lone.memoryview()[:HEADER_SIZE]
