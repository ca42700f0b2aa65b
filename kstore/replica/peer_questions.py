"""The private questions between brokers. Kafka's requests carry them, so Kafka and earlier releases answer too.

Rolling upgrades depend on each mark: add one, and change none.

    question                        request       mark                          Kafka               kstore also
    the records at an offset        Fetch         rack READ_RACK                reads (KIP-392)     fails at damage
    the same, checked               Fetch         rack CHECK_RACK               reads               checks the segment
    the records up to the log end   Fetch         rack TAIL_RACK                reads if committed  reads all
    the end of an epoch             Fetch         offset BEYOND_LOG_END         names a divergence  needs no Read
    do you have these tombstones?   Fetch         the same, and a log start     its high watermark  flushes up to there
    do your disks work?             ApiVersions   client id WATCHDOG_CLIENT     always responds     may give an error
    do these replicas have space?   ListOffsets   `space_client_id`             offsets, or errors  errors if full
    is this my latest connection?   markers       `marker_client_id`            takes all           refuses old ones

The repair and `suspicions` ask the first two, and `kraft/rebooted_logs` the third. The controller's `log_end_query` and
`suspicions` ask the fourth, and `tombstone_guard`, `watchdog`, `peer_space` and `other_brokers` the rest. A Fetch is a
consumer's, which followers answer too.
"""

import re
from collections.abc import Mapping

from kstore._native.batches.batch import HEADER_SIZE, RecordBatch, iter_batches
from kstore._native.checks.sound_part import sound_part
from kstore.errors import UnknownServerError
from kstore.errors.names import error_codes
from kstore.model import BEYOND_LOG_END, EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ZERO_UUID, TopicPartition
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse
from kstore.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kstore.replica.partition import DEBUGGING_CONSUMER, Partition

FETCH_VERSION = 17
# A read in a damaged range gets CORRUPT_MESSAGE at once.
READ_RACK = ".kstore-read"
# The read also fails until the segment has been checked.
CHECK_RACK = ".kstore-check"
# The read includes records above the high watermark.
TAIL_RACK = ".kstore-tail"
MAX_BYTES = 1 << 20
WATCHDOG_CLIENT = "kstore-watchdog"
MARKER_CLIENT = re.compile(r"broker-(\d{1,10})-transactions-(\d{1,19})-(\d{1,19})")
SPACE_VERSION = 5
SPACE_CLIENT = re.compile(r"broker-(\d{1,10})-space")
# Kafka refuses the question if its sender may not describe the topic, which says nothing against the disk.
HAS_SPACE = error_codes("NONE", "TOPIC_AUTHORIZATION_FAILED")


def space_client_id(broker_id: int) -> str:
    return f"broker-{broker_id}-space"


def space_request(is_full: Mapping[TopicPartition, bool]) -> ListOffsetsRequest:
    """Asks for the end of each partition whose replica on the sender is full, and for the start of the others."""
    kind, topics = ListOffsetsRequest, dict[str, list[ListOffsetsRequest.ListOffsetsPartition]]()
    for key in is_full:
        timestamp = LATEST_TIMESTAMP if is_full[key] else EARLIEST_TIMESTAMP
        asked = kind.ListOffsetsPartition(partition_index=key.partition, timestamp=timestamp)
        topics.setdefault(key.topic, []).append(asked)
    rows = [kind.ListOffsetsTopic(name=name, partitions=partitions) for name, partitions in topics.items()]
    return kind(replica_id=DEBUGGING_CONSUMER, topics=rows)


def full_in(request: ListOffsetsRequest) -> set[TopicPartition]:
    return {
        TopicPartition(topic.name, each.partition_index)
        for topic in request.topics
        for each in topic.partitions
        if each.timestamp == LATEST_TIMESTAMP
    }


def with_space_in(response: ListOffsetsResponse) -> set[TopicPartition]:
    return {
        TopicPartition(topic.name, each.partition_index)
        for topic in response.topics
        for each in topic.partitions
        if each.error_code in HAS_SPACE
    }


def marker_client_id(broker_id: int, broker_epoch: int, number: int) -> str:
    return f"broker-{broker_id}-transactions-{broker_epoch}-{number}"


def end_of_epoch(index: int, epoch: int) -> FetchRequest.FetchPartition:
    return FetchRequest.FetchPartition(
        partition=index, fetch_offset=BEYOND_LOG_END, last_fetched_epoch=epoch, partition_max_bytes=1
    )


def has_records_below(index: int, leader_epoch: int, offset: int) -> FetchRequest.FetchPartition:
    return FetchRequest.FetchPartition(
        partition=index,
        current_leader_epoch=leader_epoch,
        fetch_offset=BEYOND_LOG_END,
        last_fetched_epoch=0,
        log_start_offset=offset,
    )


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


def tail_of(partition: Partition) -> FetchRequest.FetchPartition:
    """Asks for the records that continue the log of this replica."""
    return FetchRequest.FetchPartition(
        partition=partition.topic_partition.partition,
        current_leader_epoch=partition.leader_epoch,
        fetch_offset=partition.log.log_end_offset,
        last_fetched_epoch=partition.log.latest_epoch,
        partition_max_bytes=MAX_BYTES,
    )


def fetch_request(
    questions: Mapping[TopicPartition, FetchRequest.FetchPartition],
    topic_ids: Mapping[TopicPartition, bytes],
    *,
    rack: str = "",
    max_bytes: int = 1,
) -> FetchRequest:
    """One request with a question for each partition. It does not wait for records."""
    topics: dict[bytes, list[FetchRequest.FetchPartition]] = {}
    for key, question in questions.items():
        topics.setdefault(topic_ids[key], []).append(question)
    return FetchRequest(
        max_wait_ms=0,
        min_bytes=0,
        max_bytes=max_bytes,
        topics=[FetchRequest.FetchTopic(topic_id=topic_id, partitions=parts) for topic_id, parts in topics.items()],
        rack_id=rack,
    )


def results_in(
    response: FetchResponse, topic_ids: Mapping[TopicPartition, bytes]
) -> dict[TopicPartition, FetchResponse.PartitionData]:
    """The results in the response to a `fetch_request`, by partition."""
    results = {
        (topic.topic_id, each.partition_index): each for topic in response.responses for each in topic.partitions
    }
    found = ((key, results.get((topic_id, key.partition))) for key, topic_id in topic_ids.items())
    return {key: result for key, result in found if result is not None}


def result_in(response: FetchResponse) -> FetchResponse.PartitionData:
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
