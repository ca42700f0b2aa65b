"""Fetch: records for consumers and followers.

API 1, versions 4-18. KIP-73 throttled replicas, KIP-98 isolation levels, KIP-227 sessions, KIP-320 leader epochs,
KIP-392 reading from followers, KIP-516 topic ids, KIP-595 diverging epochs, KIP-903 broker epochs of followers, KIP-951
current leader. Kafka: KafkaApis.handleFetchRequest, ReplicaManager.readFromLog, DelayedFetch, FetchRequest.json.

`fetch_core.pyx` has the path of every fetch, and calls this module for the rare steps.
"""

from functools import partial
from typing import override

from kstore._native.codec.produce_fetch import FetchPayload, FetchResult
from kstore._native.log.log import FetchData
from kstore._native.storage.file_records import FileSlice
from kstore.cluster.access.acl import CLUSTER_NAME
from kstore.errors import (
    NONE,
    CorruptRecordError,
    KafkaError,
    NotLeaderOrFollowerError,
    OffsetOutOfRangeError,
    UnknownTopicIdError,
)
from kstore.log.partition.intact_reads import intact_records
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.damaged_range import AwaitsRepairError, UnjudgedGapError
from kstore.log.segment.page_cache_warmup import Warmup
from kstore.model import BEYOND_LOG_END
from kstore.replica.partition import Partition
from kstore.replica.peer_questions import CHECK_RACK, READ_RACK, TAIL_RACK
from kstore.replica.read_replica import SELECTORS, Selector
from kstore.server.access.actions import CLUSTER_ACTION, READ_TOPIC
from kstore.server.access.grants import Grants
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.handlers.fetch_core import Fetch, FetchHandlerCore
from kstore.server.network.inter_broker_listener import may_be_from_broker
from kstore.server.replication.followed import is_followed
from kstore.server.responses.failure import fail_request
from kstore.server.responses.fetch_result import error_result, refuse_fetch
from kstore.server.responses.leader_hints import FETCH_FROM as HINTS_FROM
from kstore.server.responses.leader_hints import NodeEndpoint, hint_leaders
from kstore.server.responses.respond import run_for
from kstore.server.waiting.fetch_session_core import FetchPartition

# A check of a segment answers the questions of other brokers for this long, besides their pause.
FRESH_CHECK_MS = 5_000
# The search in so many cold partitions of a fetch also loads their first bytes. The others may find no room.
LOADED_AT_ONCE, LOADED_BYTES = 8, 2 << 20


def create_handler(context: Context) -> FetchHandler:
    may_read, may_follow = Grants(context.authorizer, READ_TOPIC), Grants(context.authorizer, CLUSTER_ACTION)
    return FetchHandler(context, may_read=may_read, may_follow=may_follow, cluster_name=CLUSTER_NAME)


class FetchHandler(FetchHandlerCore):
    __slots__ = ()

    # --- access ---

    @override
    def refuse_unless_broker(self, request: Request, payload: FetchPayload) -> object:
        """The response to a fetch that names a replica but comes from no broker, else None."""
        if may_be_from_broker(self.context, request):
            return None
        is_denied = self.context.authorizer.denial(request, CLUSTER_ACTION) is not None
        return refuse_fetch(self.context, request, payload, is_denied=is_denied)

    @override
    def authorize(self, request: Request, wanted: FetchPartition) -> None:
        """Requires Read on the topic.

        A broker needs no Read to find the last epoch or the high watermark of a log, because it gets no records.
        """
        if wanted.fetch_offset == BEYOND_LOG_END and may_be_from_broker(self.context, request):
            return
        if wanted.topic is None:
            raise self.missing_error(wanted)
        self.context.authorizer.require(request, READ_TOPIC, wanted.topic)

    # --- errors ---

    @override
    def missing_error(self, wanted: FetchPartition) -> KafkaError:
        if wanted.topic is None:
            return UnknownTopicIdError("there is no topic with this id")
        return self.context.replicas.missing_error(wanted.topic, wanted.partition)

    @override
    def error_result(self, wanted: FetchPartition, error: KafkaError) -> FetchResult:
        return error_result(wanted.partition, error)

    @override
    def refuse_if_replaced(self, partition: Partition, error: OffsetOutOfRangeError) -> None:
        """Raises NotLeaderOrFollowerError if another broker is the leader, or may be without our knowledge.

        The consumer may have read beyond our log end there. After OFFSET_OUT_OF_RANGE it would reset its position,
        unless it compares leader epochs (KIP-320).
        """
        context = self.context
        if partition.leader is None and context.config.replica_selector_class is None:
            # No leader has sent the consumer here (KIP-392), so it takes this broker for the leader. The log may be
            # far behind, for example after its disk was replaced.
            raise NotLeaderOrFollowerError(f"{error}, and this broker is a follower") from error
        if not is_followed(context, partition):
            raise NotLeaderOrFollowerError(f"{error}, and no in-sync replica has fetched lately") from error

    @override
    def add_leader_hints(
        self, request: Request, failures: list[tuple[str | None, list[FetchResult]]]
    ) -> list[NodeEndpoint]:
        """Names the current leaders in the results that were sent to a wrong one. Returns their endpoints."""
        if request.api_version < HINTS_FROM:
            return []
        return hint_leaders(self.context, request, failures)

    @override
    def fail(self, request: Request, error: Exception) -> None:
        fail_request(request, error)

    # --- old records ---

    @override
    def intact_records(
        self, log: PartitionLog, data: FetchData, end_offset: int, is_cut: bool, is_first: bool, wait: bool
    ) -> FileSlice | bytes:
        return intact_records(
            log, data, end_offset, self.context.cold_reads.load, is_cut=is_cut, is_first=is_first, wait=wait
        )

    @override
    def respond_when_cached(self, fetch: Fetch, max_wait_ms: int) -> object:
        """Lets a thread read the missing data into the page cache (`waiting/cold_reads.py`). Returns PENDING."""
        deadline_ms = self.context.clock.monotonic_ms() + max_wait_ms
        run_for(self.context, fetch.request, self._read_cold(fetch, deadline_ms))
        return PENDING

    def _find_and_load(self, warmup: Warmup | None) -> None:
        """Runs in a thread. The records that a search finds are needed next, which would take another thread call."""
        found = None if warmup is None else warmup()
        if isinstance(found, FetchData) and isinstance(found.records, FileSlice):
            self.context.cold_reads.load(found.records.first_bytes(LOADED_BYTES))

    async def _read_cold(self, fetch: Fetch, deadline_ms: int) -> None:
        def attempt(wait: bool) -> list[Warmup | None]:
            fetch.read(wait)
            return fetch.uncached or []

        request, response = fetch.request, None
        connection, clock = request.connection, self.context.clock
        try:
            missing = list(fetch.uncached or [])
            missing[:LOADED_AT_ONCE] = [partial(self._find_and_load, each) for each in missing[:LOADED_AT_ONCE]]
            await self.context.cold_reads.until_found(missing, attempt, is_wanted=lambda: not connection.closed)
            if not connection.closed:
                response = fetch.respond_or_wait(deadline_ms - clock.monotonic_ms())
        finally:
            if response is None:
                fetch.end()
        if response is not None and response is not PENDING:
            request.complete(response)

    # --- archived records (KIP-405) ---

    @override
    def archived_result(
        self,
        request: Request,
        partition: Partition,
        wanted: FetchPartition,
        max_bytes: int,
        min_one_batch: bool,
        lists_aborted: bool,
    ) -> FetchResult:
        if partition.archive is None:
            raise NotLeaderOrFollowerError(f"only the leader of {partition.topic_partition} may have older records")
        return self.context.archives.fetch(
            partition.archive,
            wanted.fetch_offset,
            request.connection,
            max_bytes,
            min_one_batch=min_one_batch,
            lists_aborted=lists_aborted,
        )

    @override
    def has_archived_result(self, request: Request, partition: Partition, wanted: FetchPartition) -> bool:
        return partition.archive is None or self.context.archives.should_respond(
            partition.archive, wanted.fetch_offset, request.connection
        )

    # --- questions of cleaners (rule all-have-it) ---

    @override
    def confirmed_offset(self, request: Request, partition: Partition, wanted: FetchPartition) -> int:
        """Another broker learns only of flushed records, because a power cut may take a tombstone again."""
        log = partition.log
        if wanted.fetch_offset != BEYOND_LOG_END or not may_be_from_broker(self.context, request):
            return log.high_watermark
        if log.durable_offset < wanted.log_start_offset <= log.high_watermark:
            log.log_dir.unflushed_partitions.append(log.topic_partition)
        return min(log.high_watermark, log.durable_offset)

    # --- quotas of clients ---

    @override
    def is_log_end_query(self, request: Request, partitions: list[FetchPartition]) -> bool:
        """True if the controller asks for the last epochs of logs. It has no quota, because an election waits."""
        is_query = bool(partitions) and all(wanted.fetch_offset == BEYOND_LOG_END for wanted in partitions)
        return is_query and may_be_from_broker(self.context, request)

    # --- throttles (KIP-73) ---

    @override
    def is_throttled(self, partition: Partition, replica_id: int) -> bool:
        """True if the follower gets no records now, because the quota for reassigned replicas is used up."""
        quotas, monotonic_ms = self.context.replicas.quotas, self.context.clock.monotonic_ms()
        quotas.leader.rate = self.context.config.leader_replication_throttled_rate
        return quotas.limits_sending(partition, replica_id, monotonic_ms) and quotas.leader.is_exceeded(monotonic_ms)

    @override
    def count_for_throttle(self, partition: Partition, replica_id: int, size: int) -> None:
        quotas, monotonic_ms = self.context.replicas.quotas, self.context.clock.monotonic_ms()
        if quotas.limits_sending(partition, replica_id, monotonic_ms):
            quotas.leader.record(size, monotonic_ms)

    # --- reading from followers (KIP-392) ---

    @override
    def selector_for(self, request: Request, payload: FetchPayload) -> ReplicaSelector | CopyReads | TailReads | None:
        """The selector for a consumer that names its rack; None if it always reads from this broker."""
        if payload.rack_id in (READ_RACK, CHECK_RACK) and may_be_from_broker(self.context, request):
            return CopyReads(self.context, wants_check=payload.rack_id == CHECK_RACK)
        if payload.rack_id == TAIL_RACK and may_be_from_broker(self.context, request):
            return TailReads(self.context)
        name = self.context.config.replica_selector_class
        select = None if name is None else SELECTORS[name]
        if select is None:
            return None
        listener = request.connection.listener_name
        brokers = self.context.topics.image.brokers.values()
        racks = {each.id: each.rack for each in brokers if each.endpoint_of(listener) is not None}
        return ReplicaSelector(self.context, select, payload.rack_id, racks)


class CopyReads:
    """Prepares the reads of `replica/peer_questions.py`. As a follower's, they need no Read and have no quota."""

    is_for_broker = True
    reads_tail = False

    def __init__(self, context: Context, *, wants_check: bool) -> None:
        self._context = context
        self._wants_check = wants_check
        self._has_tried = False

    def redirect(self, wanted: FetchPartition) -> None:
        """Raises KafkaError if the records are not to be read."""
        partition = self._context.replicas.partitions.get((wanted.topic or "", wanted.partition))
        if partition is None:
            return
        log, offset = partition.log, wanted.fetch_offset
        wait, self._has_tried = self._has_tried, True  # A thread has read the pages before the second attempt.
        if (damaged := log.damage_at(offset)) is not None:
            if not damaged.is_final and partition.leader is not None and log.config.remote_storage_enable:
                raise AwaitsRepairError(f"offset {offset} of {log.topic_partition} may be intact in the archive")
            raise CorruptRecordError(f"offset {offset} of {log.topic_partition} is damaged")
        try:
            segment = log.segments.starting_from(log.read(offset, 1, wait=wait).segment_base_offset)[0]
        except UnjudgedGapError as error:
            raise CorruptRecordError(str(error)) from None  # Otherwise two replicas could wait for each other.
        oldest_ms = self._context.clock.monotonic_ms() - FRESH_CHECK_MS - self._context.config.replica_fetch_backoff_ms
        health = segment.health
        if self._wants_check and (health.checked_ms is None or health.checked_ms < oldest_ms or health.is_in_doubt):
            log.request_check(segment.base_offset)
            raise AwaitsRepairError(f"offset {offset} of {log.topic_partition} is being checked")


class TailReads:
    """Prepares the reads with which a broker completes its log before it leads (rule compare-before-leading)."""

    is_for_broker = reads_tail = True

    def __init__(self, context: Context) -> None:
        self._context = context

    def redirect(self, wanted: FetchPartition) -> FetchResult | None:
        """Returns a result with only the offsets of this log, if it is empty or the other one ends below its start."""
        partition = self._context.replicas.partitions.get((wanted.topic or "", wanted.partition))
        if partition is None or wanted.topic_id != partition.log.topic_id:
            return None
        log = partition.log
        if log.log_start_offset <= wanted.fetch_offset and log.log_start_offset < log.log_end_offset:
            return None
        partition.check_epoch(wanted.current_leader_epoch)
        return FetchResult(wanted.partition, NONE, log.high_watermark, log.last_stable_offset, log.log_start_offset)


class ReplicaSelector:
    """Sends consumers to a replica in their own rack, according to `replica.selector.class`."""

    __slots__ = ("_context", "_rack", "_racks", "_select")
    is_for_broker = reads_tail = False

    def __init__(self, context: Context, select: Selector, rack: str, racks: dict[int, str | None]) -> None:
        self._context = context
        self._select = select
        self._rack = rack
        self._racks = racks

    def redirect(self, wanted: FetchPartition) -> FetchResult | None:
        """The result that names another replica, None if the partition is read here."""
        partition = self._context.replicas.partitions.get((wanted.topic or "", wanted.partition))
        if partition is None or wanted.topic_id not in (None, partition.log.topic_id):
            return None
        if wanted.fetch_offset < partition.log.log_start_offset:
            return self._back_to_leader(partition, wanted)
        if partition.leader is None:
            return None
        if partition.archive is not None and partition.archive.holds_clients:
            return None
        replica = self._select(partition.leader, self._rack, wanted.fetch_offset, self._racks)
        return None if replica is None else _redirection(partition, wanted, replica, partition.start_offset)

    def _back_to_leader(self, partition: Partition, wanted: FetchPartition) -> FetchResult | None:
        """Only the leader knows whether older records are archived.

        An error is not enough: some clients, such as librdkafka 2.0, keep asking their follower after it.
        """
        if self._context.tiering is None or partition.leader is not None or partition.leader_id not in self._racks:
            return None
        return _redirection(partition, wanted, partition.leader_id, start_offset=-1)


def _redirection(partition: Partition, wanted: FetchPartition, replica: int, start_offset: int) -> FetchResult:
    partition.check_epoch(wanted.current_leader_epoch)
    log = partition.log
    return FetchResult(
        wanted.partition, NONE, log.high_watermark, log.last_stable_offset, start_offset, preferred_read_replica=replica
    )
