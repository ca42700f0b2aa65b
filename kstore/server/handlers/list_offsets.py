"""ListOffsets

API 2, versions 1-11
KIP-79 by timestamp, KIP-320 leader epochs (4), KIP-734 max timestamp (7), KIP-405 local log (8), KIP-1005 tiers (9),
KIP-1075 a time limit for tiers (10), KIP-1023 what is to be tiered next (11)
Kafka: KafkaApis.handleListOffsetRequest, ReplicaManager.fetchOffset, ListOffsetsRequest.json

The latest offset is the log end for a follower, and the end of the committed records for a consumer.
"""

from collections import Counter

from kstore._native.network.connection import Request
from kstore.errors import (
    InvalidRequestError,
    KafkaError,
    NotCachedError,
    NotLeaderOrFollowerError,
    OffsetNotAvailableError,
    UnsupportedVersionError,
)
from kstore.log.segment.page_cache_warmup import Warmup
from kstore.model import (
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP,
    LATEST_TIMESTAMP,
    MAX_TIMESTAMP,
)
from kstore.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kstore.protocol.schema import Message
from kstore.replica.partition import CONSUMER, DEBUGGING_CONSUMER
from kstore.server.access.actions import DESCRIBE_TOPIC
from kstore.server.context import Context
from kstore.server.network.inter_broker_listener import follower_or_consumer, may_be_from_broker
from kstore.server.responses.respond import respond, respond_later
from kstore.server.time_slices import TimeSlices

EARLIEST_PENDING_UPLOAD_TIMESTAMP = -6

# The version from which a negative timestamp has its meaning.
SPECIAL_FROM = {
    LATEST_TIMESTAMP: 1,
    EARLIEST_TIMESTAMP: 1,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL_TIMESTAMP: 8,
    LATEST_TIERED_TIMESTAMP: 9,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP: 11,
}
LEADER_EPOCH_FROM = 4
LEADER_NOT_AVAILABLE = 5
NOT_FOUND = (-1, -1, -1)
PARTITIONS_AT_ONCE = 500


def handle(context: Context, request: Request) -> object:
    version = request.api_version
    asked = ListOffsetsRequest.decode(request.buffer, request.position, request.limit, version)
    # A partition named twice is an error for each mention (ListOffsetsRequest.duplicatePartitions).
    mentions = Counter((topic.name, part.partition_index) for topic in asked.topics for part in topic.partitions)
    topics = []
    search = Search(
        context,
        isolation_level=asked.isolation_level,
        replica_id=asked.replica_id,
        is_from_broker=may_be_from_broker(context, request),
        version=version,
    )
    # Skip the topic ACLs for followers, and for the controller, which compares logs (rule last-replica-standing).
    is_broker = (asked.replica_id >= 0 or asked.replica_id == DEBUGGING_CONSUMER) and search.is_from_broker
    for topic in asked.topics:
        denial = None if is_broker else context.authorizer.denial(request, DESCRIBE_TOPIC, topic.name)
        partitions = []
        for part in topic.partitions:
            answer = ListOffsetsResponse.ListOffsetsPartitionResponse(partition_index=part.partition_index)
            if denial:
                answer.error_code = denial.code
            elif mentions[(topic.name, part.partition_index)] > 1:
                answer.error_code = InvalidRequestError.code
            else:
                search.left.append((topic.name, part, answer))
            partitions.append(answer)
        topics.append(ListOffsetsResponse.ListOffsetsTopicResponse(name=topic.name, partitions=partitions))
    response = ListOffsetsResponse(topics=topics)
    if len(search.left) > PARTITIONS_AT_ONCE:
        return respond_later(context, request, found_in_slices(context, request, search, response))
    missing = search(False)
    if not missing:
        return respond(request, response)
    return respond_later(context, request, found_cold(context, request, search, missing, response))


async def found_in_slices(context: Context, request: Request, search: "Search", response: Message) -> Message:
    wanted, slices = search.left, TimeSlices()
    for first in range(0, len(wanted), PARTITIONS_AT_ONCE):
        search.left = wanted[first : first + PARTITIONS_AT_ONCE]
        if not request.connection.closed and (missing := search(False)):
            await found_cold(context, request, search, missing, response)
        await slices.give_way()
    return response


async def found_cold(
    context: Context, request: Request, search: "Search", missing: list[Warmup | None], response: Message
) -> Message:
    """Completes the response after a thread has read the missing data into the page cache."""
    await context.cold_reads.until_found(missing, search, is_wanted=lambda: not request.connection.closed)
    return response


class Search:
    """Looks up the offsets of the partitions in `left`. A partition that needs the disk stays for the next call."""

    __slots__ = ("context", "is_from_broker", "isolation_level", "left", "replica_id", "version")

    def __init__(
        self, context: Context, *, isolation_level: int, replica_id: int, is_from_broker: bool, version: int
    ) -> None:
        self.context = context
        self.is_from_broker = is_from_broker
        self.isolation_level = isolation_level
        self.replica_id = replica_id
        self.version = version
        # (topic, the partition of the request, its answer)
        self.left: list[
            tuple[str, ListOffsetsRequest.ListOffsetsPartition, ListOffsetsResponse.ListOffsetsPartitionResponse]
        ] = []

    def __call__(self, wait: bool) -> list[Warmup | None]:
        """Looks up the remaining partitions.

        Without `wait`, returns the searches that need the disk instead of waiting for it.
        """
        cold = []
        missing = []
        for topic, part, answer in self.left:
            try:
                answer.timestamp, answer.offset, epoch = self.look_up(topic, part, wait=wait)
                if self.version >= LEADER_EPOCH_FROM:
                    answer.leader_epoch = epoch
            except NotCachedError as error:
                cold.append((topic, part, answer))
                missing.append(error.warmup)
            except OffsetNotAvailableError as error:
                answer.error_code = error.code if self.version >= 5 else LEADER_NOT_AVAILABLE
            except KafkaError as error:
                answer.error_code = error.code
        self.left = cold
        return missing

    def look_up(self, topic: str, part: ListOffsetsRequest.ListOffsetsPartition, *, wait: bool) -> tuple[int, int, int]:
        """Finds (timestamp, offset, leader epoch) in one partition; all -1 if no record is that late.

        A request for a tiered offset gets -1 too, because kstore has no tiered storage. Raises NotCachedError.
        """
        timestamp: int = part.timestamp
        if timestamp < 0 and self.version < SPECIAL_FROM.get(timestamp, 2**15):
            raise UnsupportedVersionError(f"timestamp {timestamp} has no meaning in version {self.version}")
        partition = self.context.replicas.get(topic, part.partition_index)
        if timestamp in (LATEST_TIERED_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP):
            partition.require_leader(part.current_leader_epoch)
            return NOT_FOUND
        replica_id = follower_or_consumer(partition, self.replica_id, is_from_broker=self.is_from_broker)
        if timestamp == LATEST_TIMESTAMP and replica_id == CONSUMER and not self.context.backend.may_lead:
            # Another leader may have reported a later end (rule session-expiry).
            raise NotLeaderOrFollowerError(f"{partition.topic_partition} may have another leader")
        found = partition.list_offset(
            EARLIEST_TIMESTAMP if timestamp == EARLIEST_LOCAL_TIMESTAMP else timestamp,
            isolation_level=self.isolation_level,
            current_leader_epoch=part.current_leader_epoch,
            wait=wait,
            replica_id=replica_id,
        )
        return NOT_FOUND if found is None else found
