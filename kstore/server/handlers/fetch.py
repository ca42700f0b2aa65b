"""Fetch: records for consumers and followers.

API 1, versions 4-18. KIP-73 throttled replicas, KIP-98 isolation levels, KIP-227 sessions, KIP-320 leader epochs,
KIP-392 reading from followers, KIP-516 topic ids, KIP-595 diverging epochs, KIP-903 broker epochs of followers, KIP-951
current leader. Kafka: KafkaApis.handleFetchRequest, ReplicaManager.readFromLog, DelayedFetch, FetchRequest.json.

A fetch reads its partitions and responds, if there are enough bytes. Otherwise it waits in purgatory and reads again.
Records that are not in the page cache are read by a thread first (`requests/cold_reads.py`).
"""

from typing import Any

from kstore._native.batches.batch import ZSTD
from kstore._native.codec.produce_fetch import FetchPayload, decode_fetch, encode_fetch_response
from kstore._native.network.connection import PENDING, Request
from kstore._native.requests.consumer_fetch import ConsumerFetches
from kstore._native.requests.fetch_session import (
    NO_REPLICA,
    NO_SESSION,
    TOPIC_IDS_FROM,
    FetchContext,
    FetchPartition,
)
from kstore.errors import (
    NONE,
    InconsistentTopicIdError,
    KafkaError,
    NotCachedError,
    NotLeaderOrFollowerError,
    OffsetOutOfRangeError,
    UnknownTopicIdError,
    UnsupportedCompressionTypeError,
)
from kstore.log.partition.partition_log import FetchData
from kstore.log.segment.page_cache_warmup import Warmup
from kstore.model import TopicPartition
from kstore.replica.partition import BEYOND_LOG_END, READ_COMMITTED, Partition
from kstore.replica.read_replica import SELECTORS
from kstore.replica.throttle import is_listed
from kstore.server.access.actions import CLUSTER_ACTION, READ_TOPIC
from kstore.server.context import Context
from kstore.server.network.inter_broker_listener import may_be_from_broker
from kstore.server.requests.fetch_session import FULL_CHECK_MS, FollowerSession, PartitionKey
from kstore.server.requests.purgatory import DelayedFetch
from kstore.server.responses.failure import fail_request
from kstore.server.responses.fetch_result import FetchResult, error_result, refuse_fetch, size_of
from kstore.server.responses.leader_hints import FETCH_FROM as HINTS_FROM
from kstore.server.responses.leader_hints import LeaderHints, is_hinted
from kstore.server.responses.respond import complete_request, run_for

# How late a follower's fetch may be.
FETCH_SLACK_MS = 1_000

ZSTD_FROM = 10
# From this version on every replica may respond to a consumer, and the request has the consumer's rack.
ANY_REPLICA_FROM = 11


def create_handler(context: Context) -> ConsumerFetches:
    """Creates the fast handler for ordinary consumer fetches. It leaves all others to `handle` and FetchOperation."""

    def respond_otherwise(
        request: Request, payload: FetchPayload, fetch_context: FetchContext, *, has_waited: bool
    ) -> object:
        operation = FetchOperation(context, request, payload, fetch_context)
        return operation.read_again_and_respond() if has_waited else operation.start()

    def may_read(request: Request, topic: str) -> bool:
        return context.authorizer.allows(request, READ_TOPIC, topic)

    return ConsumerFetches(
        may_read=may_read if context.authorizer.is_enabled else None,
        partitions=context.replicas.partitions,
        traffic=context.traffic,
        name_of=context.topics.name_of,
        sessions=context.fetch_sessions,
        purgatory=context.deliver.fetches,
        fail_request=fail_request,
        respond_to_follower=handle,
        respond_otherwise=respond_otherwise,
    )


def handle(context: Context, request: Request) -> object:
    payload = decode_fetch(request.buffer, request.position, request.limit, request.api_version)
    if payload.replica_id >= 0:
        is_denied = context.authorizer.denial(request, CLUSTER_ACTION) is not None
        if is_denied or not may_be_from_broker(context, request):
            return refuse_fetch(context, request, payload, is_denied=is_denied)
    fetch_context = context.fetch_sessions.open_or_refuse(
        payload, request.correlation_id, request.api_version, context.clock.monotonic_ms()
    )
    if not isinstance(fetch_context, FetchContext):
        return fetch_context
    return FetchOperation(context, request, payload, fetch_context).start()


class FetchOperation(DelayedFetch):
    """One Fetch request, from its first read to its response. It waits in the purgatory itself."""

    __slots__ = (
        "_context",
        "_fetch_context",
        "_is_first_read",
        "_leader_only",
        "_max_bytes",
        "_payload",
        "_replica_id",
        "_request",
        "_version",
        "_wanted",
        "must_respond",
        "results",
        "uncached",
    )

    def __init__(self, context: Context, request: Request, payload: FetchPayload, fetch_context: FetchContext) -> None:
        self._context = context
        self._request = request
        self._payload = payload
        self._fetch_context = fetch_context
        self._version: int = request.api_version
        # Negative for a consumer.
        self._replica_id: int = payload.replica_id
        self._leader_only = self._replica_id >= 0 or self._version < ANY_REPLICA_FROM
        self._max_bytes: int = min(payload.max_bytes, context.config.fetch_max_bytes)
        self._is_first_read = True
        # The outcome of the last read. Partitions that would have to wait for the disk are in `uncached` instead.
        self.results: list[tuple[PartitionKey, FetchPartition, FetchResult]] = []
        self.uncached: list[Warmup | None] = []
        # True after an error, a diverging epoch, or records of an old segment: these do not wait for more bytes.
        self.must_respond = False
        # A fetch does not wait for more than it may return (KafkaApis.handleFetchRequest).
        self.min_bytes: int = min(payload.min_bytes, self._max_bytes)
        session = fetch_context.session
        self.session = session if self._replica_id >= 0 and isinstance(session, FollowerSession) else None
        self.size = 0
        self.timer = None

    def start(self) -> object:
        """Starts the fetch. Returns the response, or PENDING."""
        max_wait_ms = self._payload.max_wait_ms
        self.read()
        if self.uncached:
            run_for(
                self._context,
                self._request,
                self._respond_when_cached(self._context.clock.monotonic_ms() + max_wait_ms),
            )
            return PENDING
        return self._respond_or_wait(max_wait_ms)

    async def _respond_when_cached(self, deadline_ms: int) -> None:
        """Responds when a thread has read the missing data into the page cache. Waits for more bytes until the
        deadline."""

        def attempt(wait: bool) -> list[Warmup | None]:
            self.read(wait=wait)
            return self.uncached

        connection = self._request.connection
        await self._context.cold_reads.until_found(self.uncached, attempt, is_wanted=lambda: not connection.closed)
        if connection.closed:
            return
        response = self._respond_or_wait(deadline_ms - self._context.clock.monotonic_ms())
        if response is not PENDING:
            self._request.complete(response)

    def _respond_or_wait(self, max_wait_ms: int) -> object:
        if self.must_respond or self.size >= self.min_bytes or max_wait_ms <= 0 or self._fetch_context.is_empty:
            return self._respond()
        self._wait_for_data(max_wait_ms)
        return PENDING

    # --- reading ---

    def read(self, *, wait: bool = False) -> None:
        """Reads the partitions one by one, as long as the response has room. Until one of them had data, the first
        batch is returned whole, whatever its size (KIP-74). Without `wait` nothing is read from the disk."""
        self.results, self.size, self.uncached, self.must_respond = [], 0, [], False
        context, session = self._context, self.session
        monotonic_ms = context.clock.monotonic_ms() if self._replica_id >= 0 else 0
        selector = ReplicaSelector.of(context, self._request, self._payload) if self._replica_id < 0 else None
        for key, wanted in list(self._fetch_context.partitions.items()):
            try:
                if session is not None:
                    partition = context.replicas.partitions.get((wanted.topic or "", wanted.partition))
                    if partition is not None and has_nothing_new(partition, wanted, self._payload):
                        if self._is_first_read:
                            assert partition.leader is not None
                            partition.leader.followers[self._replica_id].on_fetch_at_end(monotonic_ms)
                        session.deactivate(key, wanted)
                        continue
                if context.authorizer.is_enabled and self._replica_id < 0:
                    self._authorize(wanted)
                result = None if selector is None else selector.redirect(context, wanted)
                if result is not None:
                    self.must_respond = True
                else:
                    result = self._read_partition(wanted, wait=wait)
                    self.size += size_of(result.records)
            except NotCachedError as error:
                self.uncached.append(error.warmup)
                continue
            except KafkaError as error:
                self.must_respond = True
                result = error_result(wanted.partition, error)
            self.results.append((key, wanted, result))
        self._is_first_read = False

    def _read_partition(self, wanted: FetchPartition, *, wait: bool) -> FetchResult:
        """Reads one partition. Raises the KafkaError for the response, and NotCachedError."""
        partition = self._find(wanted)
        log = partition.log
        if self._replica_id >= 0:
            partition.require_leader(wanted.current_leader_epoch).check_replica(
                self._replica_id, self._payload.replica_epoch, current_leader_epoch=wanted.current_leader_epoch
            )
        diverging = partition.diverging_epoch(
            wanted.fetch_offset,
            wanted.last_fetched_epoch,
            current_leader_epoch=wanted.current_leader_epoch,
            leader_only=self._leader_only,
        )
        if diverging is not None:
            self.must_respond = True
            return FetchResult(
                wanted.partition,
                NONE,
                log.high_watermark,
                log.last_stable_offset,
                log.log_start_offset,
                diverging_epoch=diverging,
            )
        wanted.compared_epoch = log.latest_epoch
        if self._replica_id >= 0 and self._is_first_read:
            self._record_follower_fetch(partition, wanted)
        # These offsets are taken before the read, so that the response never claims more than was read (rule
        # fetch-counts-once). They are taken after the follower's fetch was recorded, because it may commit records.
        high_watermark, last_stable_offset = log.high_watermark, log.last_stable_offset
        try:
            max_bytes = min(max(0, self._max_bytes - self.size), wanted.max_bytes)
            data = self._read_log(partition, wanted, max_bytes, min_one_message=self.size == 0, wait=wait)
        except OffsetOutOfRangeError as error:
            if self._replica_id < 0 and wanted.fetch_offset > log.log_end_offset:
                refuse_if_replaced(self._context, partition, error)
            raise
        # Clients of version 3 and later expect no torn batch. If the first one does not fit, there are no records.
        records = b"" if data.first_entry_incomplete else data.records
        if self._replica_id >= 0 and is_throttled(self._context, partition, self._replica_id):
            records = b""
        elif data.is_old_segment:
            # A reader that is behind does not wait for more (DelayedFetch.tryComplete).
            self.must_respond = True
        aborted = None
        if data.aborted_transactions is not None and not data.first_entry_incomplete:
            aborted = [(each.producer_id, each.first_offset) for each in data.aborted_transactions]
        return FetchResult(
            wanted.partition, NONE, high_watermark, last_stable_offset, log.log_start_offset, aborted, -1, records
        )

    def _authorize(self, wanted: FetchPartition) -> None:
        """Requires Read on the topic.

        The controller needs no Read to find the last epoch of a log, because it gets no records.
        """
        if wanted.fetch_offset != BEYOND_LOG_END or not may_be_from_broker(self._context, self._request):
            self._context.authorizer.require(self._request, READ_TOPIC, self._topic_of(wanted))

    def _topic_of(self, wanted: FetchPartition) -> str:
        if wanted.topic is None:
            wanted.topic = self._context.topics.name_of(wanted.topic_id)
            if wanted.topic is None:
                raise UnknownTopicIdError("there is no topic with this id")
        return wanted.topic

    def _find(self, wanted: FetchPartition) -> Partition:
        context, topic = self._context, wanted.topic or self._topic_of(wanted)
        partition = context.replicas.partitions.get((topic, wanted.partition))
        if partition is None:
            raise context.replicas.missing_error(topic, wanted.partition)
        if wanted.topic_id is not None and wanted.topic_id != partition.log.topic_id:
            # The topic was deleted and created again during the session.
            raise InconsistentTopicIdError(f"{topic} has another id than in the request")
        if self._version < ZSTD_FROM and partition.log.config.target_compression == ZSTD:
            # As in Kafka, the topic's configuration decides, not the codec of the batches.
            raise UnsupportedCompressionTypeError(f"version {self._version} of Fetch has no zstd (KIP-110)")
        return partition

    def _record_follower_fetch(self, partition: Partition, wanted: FetchPartition) -> None:
        """Tells the leader what the follower has. A fetch without leader epoch and broker epoch may come from an
        earlier registration of the follower, and does not count. Followers of 3.9 send both."""
        if wanted.current_leader_epoch < 0 or self._payload.replica_epoch < 0:
            return
        log = partition.log
        if log.log_start_offset <= wanted.fetch_offset <= log.log_end_offset:
            effects = partition.on_follower_fetch(
                self._replica_id,
                wanted.fetch_offset,
                log_start_offset=wanted.log_start_offset,
                leader_end=log.log_end_offset,
                broker_epoch=self._payload.replica_epoch,
                monotonic_ms=self._context.clock.monotonic_ms(),
            )
            self._context.deliver(effects)

    def _read_log(
        self, partition: Partition, wanted: FetchPartition, max_bytes: int, *, min_one_message: bool, wait: bool
    ) -> FetchData:
        return partition.read(
            wanted.fetch_offset,
            max_bytes=max_bytes,
            isolation_level=self._payload.isolation_level,
            min_one_message=min_one_message,
            current_leader_epoch=wanted.current_leader_epoch,
            wait=wait,
            replica_id=self._replica_id,
            leader_only=self._leader_only,
        )

    # --- waiting ---

    def _wait_for_data(self, max_wait_ms: int) -> None:
        """Waits until `min_bytes` can be read or the time is over, then reads again and responds."""
        session = self.session
        self.partitions = {}
        self._wanted = {}
        for key, wanted, result in self.results:
            topic_partition = TopicPartition(wanted.topic or "", wanted.partition)
            self.partitions[topic_partition] = size_of(result.records)
            self._wanted[topic_partition] = wanted
            if session is not None:
                session.subscribe(key, wanted)
        self._context.deliver.fetches.watch(self, timeout_ms=max_wait_ms)
        self._request.on_gone = self._forget

    def _forget(self) -> None:
        self._context.deliver.fetches.forget(self)

    def available(self, topic_partition: TopicPartition) -> int:
        """How much can be read now; `min_bytes` if the fetch should respond for another reason."""
        session, is_follower = self.session, self._replica_id >= 0
        wanted = self._wanted[topic_partition] if session is None else session.subscribed_partition(topic_partition)
        partition = self._context.replicas.partitions.get(topic_partition)
        if partition is None or (is_follower and is_throttled(self._context, partition, self._replica_id)):
            return 0
        log = partition.log
        if is_follower:
            end = log.log_end_offset
        else:
            end = log.last_stable_offset if self._payload.isolation_level == READ_COMMITTED else log.high_watermark
        if end <= wanted.fetch_offset:
            return 0
        if self.min_bytes <= 1:
            return 1  # enough, without a read
        try:
            data = self._read_log(partition, wanted, wanted.max_bytes, min_one_message=True, wait=False)
        except NotCachedError:
            # Stop waiting, because there are records, although a thread has to read them.
            return self.min_bytes
        except KafkaError:
            # Stop waiting, so that the response reports the error.
            return self.min_bytes
        if data.is_old_segment:
            # Stop waiting, because the log has a new segment since the fetch was received.
            return self.min_bytes
        return size_of(data.records)

    def complete(self, timed_out: bool) -> None:
        complete_request(self._request, self.read_again_and_respond)

    def read_again_and_respond(self) -> object:
        self.read()
        if self.uncached:
            run_for(self._context, self._request, self._respond_when_cached(deadline_ms=0))
            return PENDING
        return self._respond()

    # --- responding ---

    def _respond(self) -> object:
        """The response. In a session it contains only the partitions that changed."""
        context, session = self._context, self._fetch_context.session
        monotonic_ms = context.clock.monotonic_ms()
        session_id = self._session_id(monotonic_ms)
        hints: LeaderHints | None = None
        topics: dict[str | bytes | None, tuple[str | None, bytes | None, list[FetchResult]]] = {}
        for key, wanted, result in self.results:
            size = size_of(result.records)
            if session_id != NO_SESSION:
                has_changed = wanted.update_sent_state(
                    error_code=result.error_code,
                    diverges=result.diverging_epoch is not None,
                    high_watermark=result.high_watermark,
                    log_start_offset=result.log_start_offset,
                    must_send=size > 0 or result.preferred_read_replica >= 0,
                )
                if session is not None:
                    if not has_changed:
                        continue
                    if size > 0:
                        session.move_to_end(key)
            self._count(wanted, result.error_code, size, monotonic_ms)
            if result.error_code and self._version >= HINTS_FROM and is_hinted(result.error_code):
                hints = hints or LeaderHints(context, self._request)
                result = result._replace(current_leader=hints.of(wanted.topic, wanted.partition))
            topic = topics.get(key[0])
            if topic is None:
                topic = topics[key[0]] = (wanted.topic, wanted.topic_id, [])
            topic[2].append(result)
        endpoints = list(hints.endpoints.values()) if hints is not None else ()
        return encode_fetch_response(
            self._request.correlation_id, self._version, 0, NONE, session_id, list(topics.values()), endpoints
        )

    def _session_id(self, monotonic_ms: int) -> int:
        """The id of the session, which is created now if the client wants one."""
        if self._fetch_context.session is not None:
            session_id: int = self._fetch_context.session.id
            return session_id
        if not self._fetch_context.may_create_session:
            return NO_SESSION
        return self._context.fetch_sessions.create(
            self._fetch_context.partitions,
            uses_topic_ids=self._version >= TOPIC_IDS_FROM,
            replica=(self._replica_id, self._payload.replica_epoch) if self._replica_id >= 0 else NO_REPLICA,
            monotonic_ms=monotonic_ms,
        )

    def _count(self, wanted: FetchPartition, error_code: int, size: int, monotonic_ms: int) -> None:
        """Updates the metrics, and the quota of a throttled follower."""
        context, key = self._context, (wanted.topic or "", wanted.partition)
        partition = context.replicas.partitions.get(key)
        if self._replica_id < 0:
            if error_code == NONE or partition is not None:
                stats = context.traffic[key[0]]
                stats.fetches += 1
                stats.failed_fetches += error_code != NONE
                stats.bytes_out += size
            return
        context.replicas.bytes_out += size
        throttled = () if partition is None else partition.log.config.leader_replication_throttled_replicas
        if throttled and is_listed(throttled, wanted.partition, context.node_id):
            context.replicas.quotas.leader.record(size, monotonic_ms)


def has_nothing_new(partition: Partition, wanted: FetchPartition, payload: FetchPayload) -> bool:
    """True if an in-sync follower has all records and knows the high watermark and log start. This is the case for most
    partitions most of the time."""
    leader, log = partition.leader, partition.log
    if leader is None or wanted.fetch_offset != log.log_end_offset or wanted.current_leader_epoch != leader.epoch:
        return False
    if wanted.sent_high_watermark != log.high_watermark or wanted.sent_log_start_offset != log.log_start_offset:
        return False
    replica_id = payload.replica_id
    if replica_id not in leader.isr_state.isr or leader.remote_end_offsets.get(replica_id) != wanted.fetch_offset:
        return False
    state = leader.followers[replica_id]
    if state.broker_epoch != payload.replica_epoch or state.log_start_offset != wanted.log_start_offset:
        return False
    # Compare the log's epoch with `compared_epoch`. The epoch of the follower's last record would not do, because it is
    # older until something is appended in the current epoch.
    return wanted.compared_epoch == log.latest_epoch and wanted.topic_id == log.topic_id and log.log_dir.failure is None


class ReplicaSelector:
    """Sends consumers to a replica in their own rack, according to `replica.selector.class`."""

    __slots__ = ("_rack", "_racks", "_select")

    def __init__(self, select: Any, rack: str, racks: dict[int, str | None]) -> None:
        self._select = select
        self._rack = rack
        self._racks = racks

    @classmethod
    def of(cls, context: Context, request: Request, payload: FetchPayload) -> "ReplicaSelector | None":
        """The selector for this fetch; None if the consumer always reads from this broker."""
        name = context.config.replica_selector_class
        select = None if name is None else SELECTORS[name]
        if select is None or request.api_version < ANY_REPLICA_FROM or not payload.rack_id:
            return None
        listener = request.connection.listener_name
        brokers = context.topics.image.brokers.values()
        racks = {each.id: each.rack for each in brokers if each.endpoint_of(listener) is not None}
        return cls(select, payload.rack_id, racks)

    def redirect(self, context: Context, wanted: FetchPartition) -> FetchResult | None:
        """The result that names another replica, None if the partition is read here."""
        topic = wanted.topic = wanted.topic or context.topics.name_of(wanted.topic_id)
        partition = context.replicas.partitions.get((topic or "", wanted.partition))
        if partition is None or partition.leader is None:
            return None
        replica = self._select(partition.leader, self._rack, wanted.fetch_offset, self._racks)
        if replica is None:
            return None
        partition.check_epoch(wanted.current_leader_epoch)
        log = partition.log
        return FetchResult(
            wanted.partition,
            NONE,
            log.high_watermark,
            log.last_stable_offset,
            log.log_start_offset,
            preferred_read_replica=replica,
        )


def is_throttled(context: Context, partition: Partition, replica_id: int) -> bool:
    """True if the follower gets no records now, because the quota for reassigned replicas is used up (KIP-73)."""
    throttled = partition.log.config.leader_replication_throttled_replicas
    if not throttled or partition.leader is None or replica_id in partition.leader.isr:
        return False
    quotas = context.replicas.quotas
    quotas.leader.rate = context.config.leader_replication_throttled_rate
    return quotas.is_leader_throttled(partition.topic_partition, throttled, context.clock.monotonic_ms())


def refuse_if_replaced(context: Context, partition: Partition, error: OffsetOutOfRangeError) -> None:
    """Raises NotLeaderOrFollowerError if another broker may be the leader without our knowledge. The consumer may have
    read beyond our log end there. After OFFSET_OUT_OF_RANGE it would reset its position, unless it compares leader
    epochs (KIP-320)."""
    # Allow time for two fetches. An idle follower fetches once per wait time. Its fetch is recorded for an idle
    # partition only when the session checks all its partitions, which it does every FULL_CHECK_MS.
    fetch_ms = context.config.replica_fetch_wait_max_ms + FULL_CHECK_MS
    earliest_ms = context.clock.monotonic_ms() - 2 * fetch_ms - FETCH_SLACK_MS
    if partition.leader is not None and not partition.leader.is_followed(earliest_ms):
        raise NotLeaderOrFollowerError(f"{error}, and no in-sync replica has fetched lately") from error
