"""ListOffsets

API 2, versions 1-11
KIP-79 by timestamp, KIP-320 leader epochs (4), KIP-734 max timestamp (7), KIP-405 local log (8), KIP-1005 tiers (9),
KIP-1075 a time limit for tiers (10), KIP-1023 what is to be tiered next (11)
Kafka: KafkaApis.handleListOffsetRequest, ReplicaManager.fetchOffset, ListOffsetsRequest.json

The latest offset is the log end for a follower, and the end of the committed records for a consumer.
`list_offsets_core.pyx` decodes each request, and finds the starts and ends that consumers ask for.
"""

import asyncio
from collections.abc import Awaitable, Callable, Sequence
from functools import partial
from typing import NamedTuple, override

from kstore._native.codec.wire import Program
from kstore.errors import (
    InvalidRequestError,
    KafkaError,
    NotCachedError,
    NotLeaderOrFollowerError,
    OffsetNotAvailableError,
    UnsupportedVersionError,
)
from kstore.log.partition.partition_log import TimestampAndOffset
from kstore.log.segment.page_cache_warmup import Warmup
from kstore.model import (
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    LATEST_TIERED_TIMESTAMP,
    LATEST_TIMESTAMP,
    MAX_TIMESTAMP,
)
from kstore.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kstore.protocol.schema import Message, as_structs
from kstore.replica.partition import CONSUMER, DEBUGGING_CONSUMER, Partition
from kstore.replica.peer_questions import SPACE_CLIENT
from kstore.server.access.actions import DESCRIBE_TOPIC
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.handlers.list_offsets_core import LEADER_EPOCH_FROM, ListOffsetsCore
from kstore.server.network.inter_broker_listener import follower_or_consumer, may_be_from_broker
from kstore.server.replication.followed import is_followed
from kstore.server.replication.peer_space import answer_space_question
from kstore.server.responses.respond import ResponseSteps, respond_in_slices, respond_later

# The version from which a negative timestamp has its meaning.
SPECIAL_FROM = {
    LATEST_TIMESTAMP: 1,
    EARLIEST_TIMESTAMP: 1,
    MAX_TIMESTAMP: 7,
    EARLIEST_LOCAL_TIMESTAMP: 8,
    LATEST_TIERED_TIMESTAMP: 9,
    EARLIEST_PENDING_UPLOAD_TIMESTAMP: 11,
}
NOT_AVAILABLE_FROM = 5
LEADER_NOT_AVAILABLE = 5
NOT_FOUND = (-1, -1, -1)
# So many partitions are searched again in one turn, after a thread has read their data.
COLD_AT_ONCE = 64

Asked = ListOffsetsRequest.ListOffsetsPartition
type ArchiveSearch = Callable[[], Awaitable[TimestampAndOffset | None]]


class Found(NamedTuple):
    partition_index: int
    offset: int
    leader_epoch: int
    timestamp: int


class End(NamedTuple):
    partition_index: int
    offset: int
    leader_epoch: int


class Refused(NamedTuple):
    partition_index: int
    error_code: int


type Result = Found | End | Refused


class TopicResult(NamedTuple):
    name: str
    partitions: list[Result | None]  # None until the partition has its result


class Response(NamedTuple):
    topics: list[TopicResult]


class Lookup(NamedTuple):
    """A question of the request, and the place for its result."""

    topic: TopicResult
    position: int
    asked: Asked


def create_handler(context: Context) -> ListOffsetsHandler:
    may_describe = Grants(context.authorizer, DESCRIBE_TOPIC)
    return ListOffsetsHandler(
        context, may_describe=may_describe, end_type=End, topic_type=TopicResult, response_type=Response
    )


class ListOffsetsHandler(ListOffsetsCore):
    __slots__ = ()

    @override
    def compile(self, version: int) -> tuple[Program, Program]:
        return ListOffsetsRequest.program(version), ListOffsetsResponse.program(version)

    @override
    def search(
        self, request: Request, asked: ListOffsetsRequest, results: list[TopicResult], repeated: set[tuple[str, int]]
    ) -> object:
        search = Search(self, request, asked)
        if search.is_from_broker and (sender := SPACE_CLIENT.fullmatch(request.client_id or "")):
            return respond_later(self.context, request, answer_space_question(self.context, int(sender[1]), asked))
        is_question = asked.replica_id == CONSUMER or not search.is_from_broker  # Elections wait for the others.
        return respond_in_slices(self.context, request, search.answer(results, repeated), is_question=is_question)


class Search:
    """Looks up the offsets of one request."""

    __slots__ = (
        "archived",
        "asked",
        "cold",
        "context",
        "handler",
        "is_from_broker",
        "replica_id",
        "request",
        "version",
    )

    def __init__(self, handler: ListOffsetsHandler, request: Request, asked: ListOffsetsRequest) -> None:
        self.handler = handler
        self.context = handler.context
        self.request = request
        self.asked = asked
        self.is_from_broker = may_be_from_broker(handler.context, request)
        self.replica_id = asked.replica_id
        self.version = request.api_version
        # The questions that need the disk.
        self.cold: list[tuple[Lookup, Warmup | None]] = []
        # The questions that may need remote storage.
        self.archived: list[tuple[Lookup, ArchiveSearch]] = []

    def answer(self, results: list[TopicResult], repeated: set[tuple[str, int]]) -> ResponseSteps:
        """Adds the remaining topics to `results`.

        A partition named twice is an error for each mention (ListOffsetsRequest.duplicatePartitions).
        """
        for topic in self.asked.topics[len(results) :]:
            result, open_positions = self.begin_topic(topic, has_repeats=bool(repeated))
            results.append(result)
            for position in open_positions:
                asked = topic.partitions[position]
                if (topic.name, asked.partition_index) in repeated:
                    result.partitions[position] = Refused(asked.partition_index, InvalidRequestError.code)
                else:
                    self.try_lookup(Lookup(result, position, asked), wait=False)
                yield
            yield
        response = ListOffsetsResponse(topics=as_structs(ListOffsetsResponse.ListOffsetsTopicResponse, results))
        return self.after_cold_reads(response) if self.cold or self.archived else response

    def begin_topic(
        self, topic: ListOffsetsRequest.ListOffsetsTopic, *, has_repeats: bool
    ) -> tuple[TopicResult, Sequence[int]]:
        """The results that need no search, and the positions of the others."""
        context, name = self.context, topic.name
        # Skip the topic ACLs for followers, and for the controller, which compares logs (rule last-replica-standing).
        is_broker = self.is_from_broker and (self.replica_id >= 0 or self.replica_id == DEBUGGING_CONSUMER)
        if not is_broker and (denial := context.authorizer.denial(self.request, DESCRIBE_TOPIC, name)):
            return TopicResult(name, [Refused(each.partition_index, denial.code) for each in topic.partitions]), ()
        if has_repeats:
            return TopicResult(name, [None] * len(topic.partitions)), range(len(topic.partitions))
        ends, open_positions = self.handler.ends_of(self.request, self.asked, topic)
        return TopicResult(name, ends), open_positions

    async def after_cold_reads(self, response: Message) -> Message:
        """Completes the response after threads have read the missing data from the disk or from remote storage."""
        cold, connection = self.cold, self.request.connection
        for first in range(0, len(cold), COLD_AT_ONCE):
            self.cold = cold[first : first + COLD_AT_ONCE]
            missing = [warmup for _, warmup in self.cold]
            await self.context.cold_reads.until_found(missing, self.retry, is_wanted=lambda: not connection.closed)
            if connection.closed:
                return ListOffsetsResponse()
        await asyncio.gather(*(self.search_archive(*each) for each in self.archived))
        return response

    async def search_archive(self, lookup: Lookup, search: ArchiveSearch) -> None:
        try:
            self.set_result(lookup, await search())
        except KafkaError as error:
            self.refuse(lookup, error)

    def retry(self, wait: bool) -> list[Warmup | None]:
        """Looks up the cold partitions again. Without `wait`, returns the reads that are still missing."""
        cold, self.cold = self.cold, []
        for lookup, _ in cold:
            self.try_lookup(lookup, wait=wait)
        return [warmup for _, warmup in self.cold]

    def try_lookup(self, lookup: Lookup, *, wait: bool) -> None:
        """Sets the result, or adds the question to `cold` or `archived`."""
        try:
            found = self.look_up(lookup.topic.name, lookup.asked, wait=wait)
        except NotCachedError as error:
            self.cold.append((lookup, error.warmup))
        except KafkaError as error:
            self.refuse(lookup, error)
        else:
            if callable(found):
                self.archived.append((lookup, found))
            else:
                self.set_result(lookup, found)

    def set_result(self, lookup: Lookup, found: TimestampAndOffset | None) -> None:
        timestamp, offset, epoch = NOT_FOUND if found is None else found
        epoch = epoch if self.version >= LEADER_EPOCH_FROM else -1
        lookup.topic.partitions[lookup.position] = Found(lookup.asked.partition_index, offset, epoch, timestamp)

    def refuse(self, lookup: Lookup, error: KafkaError) -> None:
        is_too_new = isinstance(error, OffsetNotAvailableError) and self.version < NOT_AVAILABLE_FROM
        code = LEADER_NOT_AVAILABLE if is_too_new else error.code
        lookup.topic.partitions[lookup.position] = Refused(lookup.asked.partition_index, code)

    def may_be_replaced(self, partition: Partition) -> bool:
        """True unless the session or, for example while ZooKeeper is down, a follower confirms the leadership."""
        backend = self.context.backend
        return not backend.has_lease and not (backend.may_lead and is_followed(self.context, partition))

    def look_up(self, topic: str, part: Asked, *, wait: bool) -> TimestampAndOffset | ArchiveSearch | None:
        """Finds the offset in one partition; None if there is no such record. Raises NotCachedError."""
        timestamp: int = part.timestamp
        if timestamp < 0 and self.version < SPECIAL_FROM.get(timestamp, 2**15):
            raise UnsupportedVersionError(f"timestamp {timestamp} has no meaning in version {self.version}")
        partition = self.context.replicas.get(topic, part.partition_index)
        archive = partition.archive
        if timestamp in (LATEST_TIERED_TIMESTAMP, EARLIEST_PENDING_UPLOAD_TIMESTAMP):
            partition.require_leader(part.current_leader_epoch)
            return None if archive is None else self.context.archives.find_bound(archive, timestamp)
        replica_id = follower_or_consumer(partition, self.replica_id, is_from_broker=self.is_from_broker)
        if timestamp == LATEST_TIMESTAMP and replica_id == CONSUMER and self.may_be_replaced(partition):
            # Another leader may have reported a later end (rule session-expiry).
            raise NotLeaderOrFollowerError(f"{partition.topic_partition} may have another leader")

        def search_log(wait: bool) -> TimestampAndOffset | None:
            return partition.list_offset(
                EARLIEST_TIMESTAMP if timestamp == EARLIEST_LOCAL_TIMESTAMP else timestamp,
                isolation_level=self.asked.isolation_level,
                current_leader_epoch=part.current_leader_epoch,
                wait=wait,
                replica_id=replica_id,
            )

        if archive is None or replica_id != CONSUMER:
            return search_log(wait)
        partition.check_epoch(part.current_leader_epoch)
        if archive.holds_clients:
            raise OffsetNotAvailableError(f"{partition.topic_partition} waits for its manifest in remote storage")
        if timestamp in (LATEST_TIMESTAMP, EARLIEST_LOCAL_TIMESTAMP):
            return search_log(wait)
        if timestamp == EARLIEST_TIMESTAMP:
            return self.context.archives.find_bound(archive, timestamp)
        return partial(self.context.archives.search, archive, timestamp, search_log)
