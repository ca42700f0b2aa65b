"""The path of a Fetch request (KafkaApis.handleFetchRequest, ReplicaManager.readFromLog, DelayedFetch.scala).

A fetch has two passes over the active partitions of its session. `read` notes offsets and the place of the records in
each, and `respond` copies them from the ring into the response. A fetch with too few bytes waits in the purgatory, and
then reads again. A partition needs an object only for an error, or for records that are not in the ring.

`Fetch` has the common steps. `ConsumerFetch` and `FollowerFetch` have those in which the two differ, and
`fetch.py` the rare ones: errors, throttles, other replicas, and records that are not in the page cache.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore._native.codec.produce_fetch cimport (
    COPIED_RECORDS,
    COPIED_RESPONSE,
    FETCH_FIELDS_SIZE,
    INITIAL_EPOCH,
    NO_SESSION,
    FetchOffsets,
    FetchPayload,
    FetchResponseWriter,
    FetchResult,
    encode_fetch_response,
    read_fetch,
)
from kstore._native.libkstore cimport ks_frame_claim
from kstore._native.lists cimport push, shorten
from kstore._native.log.log cimport FetchData, LogCore
from kstore._native.storage.file_records cimport FileSlice
from kstore._native.system_clock cimport monotonic_ms_of
from kstore.replica.leader_core cimport LeaderCore, ReplicaState
from kstore.replica.partition_core cimport PartitionCore, partition_in, start_for_clients
from kstore.replica.prefetch cimport PREFETCHED
from kstore.server.access.grants cimport Grants
from kstore.server.connections.connection cimport Handler, Request
from kstore.server.context_fields cimport config_of
from kstore.server.quotas.client_quotas_core cimport ByteCounter
from kstore.server.traffic cimport TopicTraffic, traffic_of
from kstore.server.waiting.fetch_session_core cimport FetchPartition, FetchSession, SessionTopic
from kstore.server.waiting.watchers cimport Waiter

from kstore._native.compression_types import ZSTD
from kstore._native.log.log import HIGH_WATERMARK, LOG_END, TXN_COMMITTED
from kstore.errors import (
    InconsistentTopicIdError,
    KafkaError,
    NotCachedError,
    OffsetOutOfRangeError,
    UnsupportedCompressionTypeError,
)
from kstore.model import BEYOND_LOG_END, READ_COMMITTED
from kstore.server.connections.connection import PENDING

cdef enum:
    ZSTD_FROM = 10
    # From this version on every replica may respond to a consumer, and the request has the consumer's rack.
    ANY_REPLICA_FROM = 11
    # Archived records stay in memory until they are sent, so a response gets only this many.
    MAX_ARCHIVED_BYTES = 4 << 20
    # The event loop checks the records that are not fresh, so a response gets only this many.
    MAX_CHECKED_BYTES = 16 << 20
    # A connection may always keep a session without an id that has up to so many partitions.
    UNCOUNTED_PARTITIONS = 32
    # The partitions in which a follower lags fill only so much of a response. On a slow link they get what a fast disk
    # writes during one round trip, or they would never catch up.
    LAGGING_BYTES = 1 << 20
    LAGGING_BYTES_PER_MS = 100_000
    # The lag is compared after this time. It also grows for a moment while a follower adds its partitions one by one.
    LAG_COMPARISON_MS = 1000


cdef class FetchHandlerCore(Handler):
    def __init__(self, context, *, Grants may_read not None, Grants may_follow not None, str cluster_name):
        self.context = context
        self.to_followers = context.replicas.to_followers
        self.traffic = context.traffic
        self.topics = context.replicas.topics
        self.clock = context.clock
        self.sessions = context.fetch_sessions
        self.effects = context.effects
        self.quotas = context.quotas.fetch
        self.recent = context.recent_records
        self.has_store = context.tiering is not None
        self.may_read, self.may_follow, self.cluster_name = may_read, may_follow, cluster_name

    cdef object handle(self, Request request):
        """Returns the response, or PENDING."""
        cdef FetchSession session
        cdef FetchPayload payload = read_fetch(request.data(), request.position, request.limit, request.api_version)
        cdef int64_t monotonic_ms = monotonic_ms_of(self.clock)
        config = config_of(self.context)
        if config is not self.config:
            self.max_bytes, self.config, self.checked_listener = config.fetch_max_bytes, config, None
        if payload.replica_id >= 0:
            refusal = self.refusal_of_follower(request, payload)
            if refusal is not None:
                return refusal
            if request.connection.on_unsent is not None:
                request.connection.leave_unsent_limit()
        try:
            session = self.sessions.open(payload, monotonic_ms, request.connection.fetch_session)
        except KafkaError as error:
            return encode_fetch_response(request.correlation_id, request.api_version, 0, error.code, NO_SESSION, [])
        if session.id == NO_SESSION:
            request.connection.keep_session(session)
        cdef type kind = ConsumerFetch if payload.replica_id < 0 else FollowerFetch
        cdef Fetch fetch = <Fetch>session.free_fetch if type(session.free_fetch) is kind else kind()
        fetch.handler, session.free_fetch = self, None
        return fetch.start(request, payload, session, monotonic_ms)

    cdef object refusal_of_follower(self, Request request, FetchPayload payload):
        """Asks `refuse_unless_broker`, whose answer depends on listener, configuration and the client's rights."""
        listener = request.connection.listener_name
        if listener is self.checked_listener and self.may_follow.allows(request, self.cluster_name):
            return None
        refusal = self.refuse_unless_broker(request, payload)
        if refusal is None:
            self.checked_listener = listener
        return refusal


cdef inline FetchOffsets offsets_of(LogCore log) noexcept:
    return FetchOffsets(log.high_watermark, log.stable_offset(), log.log_start_offset, 0)


cdef FetchResult new_result(FetchPartition wanted):
    """A result with the offsets that the read has noted, and without records."""
    cdef FetchResult result = FetchResult.__new__(FetchResult)
    result.partition = wanted.asked.partition
    result.high_watermark = wanted.offsets.high_watermark
    result.last_stable_offset = wanted.offsets.last_stable_offset
    result.log_start_offset = wanted.offsets.log_start_offset
    result.preferred_read_replica = -1
    return result


cdef inline bint knows_offsets(FetchPartition wanted, LogCore log, int64_t start_offset) noexcept:
    """True if the client has got the high watermark of this log and this log start, and the log is online."""
    return (
        wanted.sent_high_watermark == log.high_watermark
        and wanted.sent_log_start_offset == start_offset
        and log.log_dir.failure is None
    )


cdef class Fetch(Waiter):
    """One Fetch request, from its first read to its response. The next request of its session uses it again."""

    cdef object start(self, Request request, FetchPayload payload, FetchSession session, int64_t monotonic_ms):
        self.request, self.payload, self.session = request, payload, session
        session.users += 1
        try:
            self.is_incremental = session.id != NO_SESSION
            self.is_first_read, self.has_unknown, self.monotonic_ms = True, False, monotonic_ms
            self.max_bytes = min(<int64_t>payload.max_bytes, self.handler.max_bytes)
            self.begin()
            # A fetch does not wait for more than it may return.
            self.min_bytes = min(<int64_t>payload.min_bytes, self.max_bytes)
            self.read(wait=False)
            if self.uncached is not None:
                return self.handler.respond_when_cached(self, payload.max_wait_ms)
            return self.respond_or_wait(payload.max_wait_ms)
        except BaseException:
            self.end()
            raise

    cpdef object respond_or_wait(self, int64_t max_wait_ms):
        """Follows a read at once, because later appends overwrite the ring."""
        if self.request is None:
            raise AssertionError("the fetch has ended")
        if self.must_respond or self.size >= self.min_bytes or max_wait_ms <= 0 or not self.session.size:
            response = self.respond()
        elif self.request.connection.is_leaving():
            response = self.respond()
        else:
            self.wait_for_data(max_wait_ms)
            return PENDING
        self.end()
        return response

    cpdef end(self):
        """Ends the request, also without a response. May be called twice."""
        cdef FetchSession session = self.session
        if session is None:
            return
        self.handler.effects.fetches.remove(self)
        self.drop_results()
        self.request = self.payload = self.session = self.uncached = None
        session.users -= 1
        session.free_fetch = self
        # A stranger can name any number of unknown partitions, so the connection does not keep them.
        if session.is_closed or (self.has_unknown and session.id == NO_SESSION):
            session.close()
        elif session.id == NO_SESSION and session.size > UNCOUNTED_PARTITIONS and not session.is_follower:
            self.handler.sessions.keep_or_close(session)

    cdef int drop_results(self) except -1:
        if self.has_results:
            for wanted in self.session.listed:
                (<FetchPartition>wanted).result = None
        self.has_results = False
        return 0

    # --- reading ---

    cpdef int read(self, bint wait) except -1:
        """Reads the partitions one by one, as long as the response has room. Until one of them had data, the first
        batch is returned whole, whatever its size (KIP-74). Without `wait` nothing is read from the disk."""
        cdef FetchPartition wanted
        cdef FetchSession session = self.session
        cdef Py_ssize_t slot = 0
        if session is None:
            raise AssertionError("the fetch has ended")
        self.number = self.handler.reads = self.handler.reads + 1
        self.size = self.archived_size = self.checked_size = 0
        self.must_respond, self.uncached = False, None
        self.drop_results()
        session.arrange()
        # A visit may run Python, which may change the list.
        while slot < len(session.listed):
            if slot % PREFETCHED == 0:
                session.prefetch_from(slot)
            wanted, slot = <FetchPartition>session.listed[slot], slot + 1
            wanted.has_result, wanted.result = False, None
            try:
                if not self.visit(wanted, wait):
                    continue
            except NotCachedError as error:
                self.uncached = self.uncached or []
                self.uncached.append(error.warmup)
                continue
            except KafkaError as error:
                self.must_respond = True
                self.set_result(wanted, self.handler.error_result(wanted, error))
            wanted.has_result, wanted.available = True, wanted.offsets.size
            self.size += wanted.offsets.size
        self.is_first_read = False
        return 0

    cdef bint visit(self, FetchPartition wanted, bint wait) except -1:
        """Notes the outcome for one partition. False if it is idle. Raises KafkaError and NotCachedError."""
        cdef PartitionCore partition = self.find(wanted)
        cdef FetchResult result = self.result_before_read(wanted)
        if result is not None:
            self.must_respond = True
            self.set_result(wanted, result)
        elif partition is None:
            raise self.handler.missing_error(wanted)
        elif self.is_incremental and wanted.found is not None and self.is_idle(partition, wanted):
            self.on_idle(partition)
            self.session.deactivate(wanted)
            return False
        else:
            self.read_partition(partition, wanted, wait)
        return True

    cdef int set_result(self, FetchPartition wanted, FetchResult result) except -1:
        self.has_results = True
        return wanted.set_result(result)

    cdef PartitionCore find(self, FetchPartition wanted):
        """The partition, which `wanted` then watches. None if it is not here."""
        cdef SessionTopic topic = wanted.of_topic
        if wanted.found is not None and wanted.found.leader_id >= 0 and topic.name is not None:
            return wanted.found
        # A session and a waiting fetch keep the name of a deleted topic, as in Kafka.
        if topic.topic_id is not None and topic.named_in != self.number:
            if topic.name is None or (self.is_first_read and not self.is_incremental):
                topic.name, topic.named_in = self.handler.context.topics.name_of(topic.topic_id), self.number
        cdef PartitionCore partition = partition_in(self.handler.topics.get(topic.name), wanted.asked.partition)
        if partition is None:
            self.has_unknown = True
            wanted.unsubscribe()
            return None
        wanted.join(self.handler.effects.readers_of(partition))
        cdef bint has_id = topic.topic_id is None or topic.topic_id == partition.log.topic_id
        wanted.found = partition if has_id and partition.leader_id >= 0 else None
        return partition

    cdef int check_topic(self, PartitionCore partition, FetchPartition wanted) except -1:
        if wanted.found is None and wanted.of_topic.topic_id not in (None, partition.log.topic_id):
            # The topic was deleted and created again during the session.
            raise InconsistentTopicIdError(f"{wanted.of_topic.name} does not have the topic id that the request names")
        if self.request.api_version < ZSTD_FROM and partition.log._rules.target_compression == ZSTD:
            # As in Kafka, the topic's configuration decides, not the codec of the batches.
            raise UnsupportedCompressionTypeError(f"Fetch v{self.request.api_version} does not support zstd (KIP-110)")
        return 0

    cdef int read_partition(self, PartitionCore partition, FetchPartition wanted, bint wait) except -1:
        cdef FetchResult result
        self.check_topic(partition, wanted)
        self.check_reader(partition, wanted)
        if self.sees_archives and self.read_archive(partition, wanted):
            return 0
        diverging = PartitionCore.diverging_epoch(partition, wanted.asked.fetch_offset, wanted.asked.last_fetched_epoch)
        if diverging is not None:
            self.must_respond = True
            wanted.offsets = offsets_of(partition.log)
            result = new_result(wanted)
            result.diverging_epoch = diverging
            if self.payload.replica_id < 0 < wanted.asked.log_start_offset:
                result.high_watermark = self.handler.confirmed_offset(self.request, partition, wanted)
            return self.set_result(wanted, result)
        self.on_accepted(partition, wanted)
        # The offsets are taken before the read, so that the response never claims more than was read (rule
        # fetch-counts-once). They are taken after the follower's fetch was recorded, because it may commit records.
        wanted.offsets = offsets_of(partition.log)
        if self.sees_archives:
            wanted.offsets.log_start_offset = start_for_clients(partition)
        try:
            partition.log.check_offset(wanted.asked.fetch_offset)
        except OffsetOutOfRangeError as error:
            self.on_out_of_range(partition, wanted, error)
            raise
        cdef int64_t room = self.room_for(partition.log, wanted)
        if self.is_throttled(partition) or self.read_recent(partition.log, wanted, room):
            return 0
        return self.read_file(partition, wanted, room, wait)

    cdef int64_t room_for(self, LogCore log, FetchPartition wanted) noexcept:
        """The bytes that this partition may add to the response."""
        return min(max(0, self.max_bytes - self.size), <int64_t>wanted.asked.max_bytes)

    cdef bint read_recent(self, LogCore log, FetchPartition wanted, int64_t room) except -1:
        """True if there are no records, or if all are in the ring and fit into the response.

        This is the shortcut for whole appends, which creates no object. `LogCore.read` also uses the ring, for reads
        that end within an append or that list aborted transactions.
        """
        cdef int64_t size, end_offset = log.end_for(self.upper_bound)
        if log.recent is None:
            log.recent = self.handler.recent
        if wanted.asked.fetch_offset >= end_offset:
            return True
        if wanted.found is None or self.size >= COPIED_RESPONSE or (self.lists_aborted and log._has_aborted):
            return False
        size = log.find_recent(wanted.asked.fetch_offset, end_offset, &wanted.first_append)
        if not 0 < size <= room:
            return False
        wanted.offsets.size = size
        return True

    cdef int read_file(self, PartitionCore partition, FetchPartition wanted, int64_t room, bint wait) except -1:
        cdef FetchResult result = new_result(wanted)
        if self.checked_size >= MAX_CHECKED_BYTES:
            room, self.must_respond = 0, True
        cdef FetchData data = partition.log.read(
            wanted.asked.fetch_offset, room, self.upper_bound, min_one_message=self.size + self.checked_size == 0,
            wait=wait, recent=self.handler.recent if self.size < COPIED_RESPONSE else None,
        )
        self.on_read(partition.log, data, room, wait)
        # A reader that is behind does not wait for more (DelayedFetch.tryComplete). Neither does one whose next batch
        # has no room behind the records of other partitions, because only its next fetch can get that batch.
        self.must_respond |= data.is_old_segment or data.first_entry_incomplete
        # Clients of version 3 and later expect no torn batch. If the first one does not fit, there are no records.
        if not data.first_entry_incomplete:
            result.records, result.size = data.records, data.size
            if data.aborted_transactions is not None:
                result.aborted_transactions = [(txn.producer_id, txn.first_offset) for txn in data.aborted_transactions]
        return self.set_result(wanted, result)

    # --- waiting ---

    cdef int wait_for_data(self, int64_t max_wait_ms) except -1:
        """Waits until `min_bytes` can be read or the time is over. The read has made all partitions watch."""
        self.drop_results()
        self.handler.effects.fetches.begin(self, max_wait_ms)
        self.session.waiting_fetch = self
        if self.on_gone is None:
            self.on_gone, self.on_leaving = self.end, self.stop_waiting
        self.request.on_gone, self.request.on_leaving = self.on_gone, self.on_leaving
        return 0

    def stop_waiting(self):
        """Responds now, because a client that has closed its socket must not hold the connection for `max_wait_ms`."""
        self.handler.effects.fetches.finish(self, timed_out=True)

    cdef int stop_watching(self) except -1:
        if self.session.waiting_fetch is self:
            self.session.waiting_fetch = None
        return 0

    cdef bint is_satisfied(self) except -1:
        """Measures the changed partitions again, until all together have `min_bytes`."""
        cdef int64_t available
        cdef FetchPartition wanted = self.session.take_change()
        while wanted is not None:
            if self.size < self.min_bytes and not wanted.is_forgotten:
                available = self.available(wanted)
                self.size += available - wanted.available
                wanted.available = available
            wanted = self.session.take_change()
        return self.size >= self.min_bytes

    cdef int64_t available(self, FetchPartition wanted) except -1:
        """How much can be read now; `min_bytes` if the fetch should respond for another reason."""
        cdef FetchData data
        cdef int64_t first_append, size
        cdef PartitionCore partition = self.find(wanted)
        if partition is None:
            return 0
        cdef int64_t end_offset = partition.log.end_for(self.upper_bound)
        if end_offset <= wanted.asked.fetch_offset or self.is_throttled(partition):
            return 0
        if self.min_bytes <= 1:
            return 1  # enough, without a read
        try:
            self.check_reader(partition, wanted)
            size = partition.log.find_recent(wanted.asked.fetch_offset, end_offset, &first_append)
            if 0 < size <= wanted.asked.max_bytes:
                return size
            data = partition.log.read(
                wanted.asked.fetch_offset, wanted.asked.max_bytes, self.upper_bound, min_one_message=True, wait=False
            )
        except (NotCachedError, KafkaError):
            # Stop waiting, so that a thread reads the records or the response reports the error.
            return self.min_bytes
        # Stop waiting also if the log has a new segment since the fetch was received.
        return self.min_bytes if data.is_old_segment else data.size

    cdef int end_wait(self, bint timed_out) except -1:
        """Reads again and responds. Never raises, because other requests are completed after this one."""
        cdef Request request = self.request
        try:
            self.monotonic_ms = monotonic_ms_of(self.handler.clock)
            if timed_out:
                self.on_timeout()
            self.read(wait=False)
            if self.uncached is None:
                request.complete(self.respond_or_wait(0))
            else:
                request.on_gone = request.on_leaving = None
                self.handler.respond_when_cached(self, 0)
        except Exception as error:
            if self.request is request:
                self.end()
            self.handler.fail(request, error)
        return 0

    # --- responding ---

    cdef object respond(self):
        """The response. An incremental one contains only the partitions that changed."""
        cdef FetchPartition wanted
        cdef SessionTopic topic
        cdef FetchSession session = self.session
        cdef list topics = session.sent_topics, failures = None
        cdef Py_ssize_t expected_size = 0
        shorten(topics, 0)
        for wanted in session.listed:
            if not self.is_sent(wanted):
                continue
            topic = wanted.of_topic
            if topic.sent_in == self.number:
                topic.last_sent.next_sent = wanted
            else:
                topic.sent_in, topic.sent_count, topic.first_sent = self.number, 0, wanted
                push(topics, topic)
            topic.last_sent, topic.sent_count, wanted.next_sent = wanted, topic.sent_count + 1, None
            expected_size += FETCH_FIELDS_SIZE + copied_size(wanted, expected_size)
            if wanted.result is not None and wanted.result.error_code:
                failures = failures or []
                failures.append((topic.name, [wanted.result]))
        endpoints = self.handler.add_leader_hints(self.request, failures) if failures else ()
        if not self.is_incremental:
            self.open_session()
        cdef FetchResponseWriter response = FetchResponseWriter.__new__(FetchResponseWriter)
        response.begin(
            self.request.correlation_id, self.request.api_version, 0, 0, session.id, len(topics), expected_size
        )
        for topic in topics:
            self.count(topic)
            self.write_topic(response, topic)
        shorten(topics, 0)
        return response.finish(endpoints)

    cdef bint is_sent(self, FetchPartition wanted) except -1:
        """True if the response has the partition. The client then knows its offsets, so it may become idle."""
        if not wanted.has_result:
            return False
        cdef bint has_changed = wanted.remember_sent()
        if not self.is_incremental:
            return True
        if wanted.offsets.size:
            self.session.move_to_end(wanted)
        elif wanted.result is None and wanted.found is not None and self.is_idle(wanted.found, wanted):
            self.session.deactivate(wanted)
        return has_changed

    cdef int open_session(self) except -1:
        """Gives the session of a full fetch an id, if the client wants one."""
        cdef FetchSession session = self.session
        if self.payload.session_epoch != INITIAL_EPOCH:
            return 0
        self.handler.sessions.add(session, monotonic_ms_of(self.handler.clock))
        if session.id != NO_SESSION:
            session.is_closed = False  # Its connection may have dropped it during a wait.
            if self.request.connection.fetch_session is session:
                self.request.connection.fetch_session = None
        return 0

    cdef int write_topic(self, FetchResponseWriter response, SessionTopic topic) except -1:
        cdef uint8_t *room
        cdef FetchPartition following, wanted = topic.first_sent
        topic.first_sent = topic.last_sent = None
        response.begin_topic(topic.key, topic.sent_count)
        while wanted is not None:
            if wanted.result is not None:
                response.add_result(wanted.result)
            else:
                room = response.add_partition(wanted.asked.partition, &wanted.offsets, self.lists_aborted)
                if wanted.offsets.size:
                    if wanted.found is None or wanted.found.log.tail is None:
                        raise AssertionError("a log has changed between a read and its response")
                    wanted.found.log.tail.copy(wanted.first_append, wanted.offsets.size, room)
            following, wanted.next_sent = wanted.next_sent, None
            wanted = following
        return response.end_topic()

    # --- the steps in which consumers and followers differ ---

    cdef int begin(self) except -1:
        """Sets `upper_bound`, `lists_aborted` and `sees_archives`, and may lower `max_bytes`."""
        return 0

    cdef FetchResult result_before_read(self, FetchPartition wanted):
        """The result if the partition is not to be read here, else None. Raises a denial."""
        return None

    cdef bint is_idle(self, PartitionCore partition, FetchPartition wanted) except -1:
        """True if a read in a session would find nothing to send."""
        return False

    cdef int on_idle(self, PartitionCore partition) except -1:
        """Called in place of the read of an idle partition."""
        return 0

    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1:
        """Raises KafkaError for a wrong leader epoch, and if this replica does not serve the reader."""
        return 0

    cdef bint read_archive(self, PartitionCore partition, FetchPartition wanted) except -1:
        """True if it has set the result, because the local log alone cannot answer."""
        return False

    cdef int on_accepted(self, PartitionCore partition, FetchPartition wanted) except -1:
        """Called before the read, if the reader's log has not diverged."""
        return 0

    cdef int on_out_of_range(self, PartitionCore partition, FetchPartition wanted, object error) except -1:
        """May raise another error instead."""
        return 0

    cdef int on_read(self, LogCore log, FetchData data, int64_t room, bint wait) except -1:
        """May shorten records of a file."""
        return 0

    cdef bint is_throttled(self, PartitionCore partition) except -1:
        return False

    cdef int on_timeout(self) except -1:
        return 0

    cdef int count(self, SessionTopic topic) except -1:
        """Updates metrics and quotas for the partitions of a topic that are sent."""
        return 0


cdef inline Py_ssize_t copied_size(FetchPartition wanted, Py_ssize_t response_size) noexcept:
    """About the bytes of its records that are copied into a response of this size."""
    if wanted.result is None:
        return wanted.offsets.size
    if wanted.offsets.size <= COPIED_RECORDS or type(wanted.result.records) is bytes:
        return max(0, min(wanted.offsets.size, COPIED_RESPONSE - response_size))
    return 0


@cython.final
cdef class ConsumerFetch(Fetch):
    """Reads up to the high watermark or the last stable offset, from any replica (KIP-98, KIP-392)."""

    cdef int begin(self) except -1:
        self.lists_aborted = self.payload.isolation_level == READ_COMMITTED
        self.upper_bound = TXN_COMMITTED if self.lists_aborted else HIGH_WATERMARK
        self.selector = self.handler.selector_for(self.request, self.payload) if self.payload.rack_id else None
        if self.selector is not None and self.selector.reads_tail:
            self.upper_bound = LOG_END
        self.sees_archives = self.handler.has_store and (self.selector is None or not self.selector.is_for_broker)
        cdef ByteCounter counter = self.counter()
        self.has_quota = counter is not None
        if self.has_quota:
            self.max_bytes = min(self.max_bytes, self.handler.quotas.burst_bytes(counter.limit))
            self.max_bytes = min(self.max_bytes, counter.fetch_bytes(self.request))
        return 0

    cdef ByteCounter counter(self):
        """None if the client has no quota."""
        if not self.handler.quotas.is_enabled or (self.selector is not None and self.selector.is_for_broker):
            return None
        return self.handler.quotas.find_counter(self.request.connection.principal, self.request.client_id)

    cdef int on_read(self, LogCore log, FetchData data, int64_t room, bint wait) except -1:
        """Lets only intact batches pass (rule check-before-send). Other brokers check the batches themselves."""
        cdef int64_t size = data.size
        if type(data.records) is not FileSlice or data.first_entry_incomplete:
            return 0
        if self.selector is not None and self.selector.is_for_broker:
            return 0
        if self.has_quota and size == room and (<FileSlice>data.records)._fresh_in is not None:
            # The consumer would drop a torn batch and fetch it again, which can use half of its quota.
            if data.records.is_cached():
                data.records = data.records.whole_batches(wait=wait)
        if not (<FileSlice>data.records).is_fresh():
            self.checked_size += size
            data.records = self.handler.intact_records(
                log, data, log.end_for(self.upper_bound), size >= room, self.size == 0, wait
            )
        data.size = len(data.records)
        # The log has more records, so waiting for the bytes that were cut off would gain nothing.
        self.must_respond |= data.size < size
        return 0

    cdef object respond(self):
        cdef ByteCounter counter = self.counter()
        return Fetch.respond(self) if counter is None else self.respond_within_quota(counter)

    cdef object respond_within_quota(self, ByteCounter counter):
        """The response, or an empty one with the delay if the records would exceed the quota.

        An empty response does not count. It creates no session, and an existing one remembers nothing as sent.
        """
        cdef list parts
        cdef Request request = self.request
        # A single batch may be larger than a burst. In Kafka the consumer then never gets it.
        cdef int64_t planned_bytes = min(self.size, self.handler.quotas.burst_bytes(counter.limit))
        cdef int32_t delay_ms = counter.fetch_delay_ms(request, planned_bytes)
        if delay_ms == 0 or (self.size == 0 and self.handler.is_log_end_query(request, self.session.active())):
            parts = Fetch.respond(self)
            counter.add(ks_frame_claim(<const uint8_t *>PyBytes_AS_STRING(parts[0])))
            return parts
        counter.throttle(request, delay_ms)
        return encode_fetch_response(request.correlation_id, request.api_version, delay_ms, 0, self.session.id, [])

    cdef FetchResult result_before_read(self, FetchPartition wanted):
        cdef SessionTopic topic = wanted.of_topic
        if self.selector is not None and self.selector.is_for_broker:
            return self.selector.redirect(wanted)
        # Each read asks again, because ACLs may have changed during a wait.
        if self.handler.may_read.rules is not None and topic.allowed_in != self.number:
            if topic.name is not None and self.handler.may_read.allows(self.request, topic.name):
                topic.allowed_in = self.number
            else:
                self.handler.authorize(self.request, wanted)
        return None if self.selector is None else self.selector.redirect(wanted)

    cdef bint is_idle(self, PartitionCore partition, FetchPartition wanted) except -1:
        cdef LogCore log = partition.log
        return (
            wanted.asked.fetch_offset == log.high_watermark == log.stable_offset()
            and wanted.asked.current_leader_epoch in (-1, partition.leader_epoch)
            and wanted.asked.last_fetched_epoch < 0
            and (partition.leader is not None or self.request.api_version >= ANY_REPLICA_FROM)
            and knows_offsets(wanted, log, start_for_clients(partition))
        )

    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1:
        cdef bint leader_only = self.request.api_version < ANY_REPLICA_FROM
        return PartitionCore.check_can_read(partition, wanted.asked.current_leader_epoch, leader_only)

    cdef bint needs_archive(self, PartitionCore partition, FetchPartition wanted) except -1:
        cdef int64_t offset = wanted.asked.fetch_offset
        if partition.archive is None:
            return partition.leader is None and offset < partition.log.log_start_offset
        if partition.archive.holds_clients:
            return offset != BEYOND_LOG_END
        return offset < max(partition.log.log_start_offset, partition.archive.start_offset)

    cdef bint read_archive(self, PartitionCore partition, FetchPartition wanted) except -1:
        if not self.needs_archive(partition, wanted):
            return False
        cdef int64_t room = min(self.max_bytes - self.size, <int64_t>MAX_ARCHIVED_BYTES - self.archived_size)
        cdef FetchResult result = self.handler.archived_result(
            self.request, partition, wanted, min(room, <int64_t>wanted.asked.max_bytes), self.size == 0,
            self.lists_aborted,
        )
        self.archived_size += result.size
        self.must_respond |= result.size > 0
        self.set_result(wanted, result)
        return True

    cdef int64_t available(self, FetchPartition wanted) except -1:
        cdef PartitionCore partition = self.find(wanted) if self.sees_archives else None
        if partition is None or not self.needs_archive(partition, wanted):
            return Fetch.available(self, wanted)
        return self.min_bytes if self.handler.has_archived_result(self.request, partition, wanted) else 0

    cdef int on_out_of_range(self, PartitionCore partition, FetchPartition wanted, object error) except -1:
        if wanted.asked.fetch_offset > partition.log.log_end_offset and self.upper_bound != LOG_END:
            self.handler.refuse_if_replaced(partition, error)
        return 0

    cdef int on_timeout(self) except -1:
        # A consumer may wait for long. Its response reports the changes without an event, too.
        return self.session.check_all_if_due(self.monotonic_ms) if self.is_incremental else 0

    cdef int count(self, SessionTopic topic) except -1:
        cdef TopicTraffic traffic = None
        cdef bint has_failed
        cdef dict of_topic = self.handler.topics.get(topic.name)
        cdef FetchPartition wanted = topic.first_sent
        while wanted is not None and of_topic is not None:
            has_failed = wanted.result is not None and wanted.result.error_code != 0
            if not has_failed or wanted.asked.partition in of_topic:
                if traffic is None:
                    traffic = traffic_of(self.handler.traffic, topic.name)
                traffic.fetches += 1
                traffic.failed_fetches += has_failed
                traffic.bytes_out += wanted.offsets.size
            wanted = wanted.next_sent
        return 0


@cython.final
cdef class FollowerFetch(Fetch):
    """Reads up to the log end, and tells the leader what the follower has.

    Producers wait for the follower's in-sync partitions. These would wait behind a large response for the partitions in
    which it catches up, and would often find no room in it. So those get only a small part of each response.
    """

    cdef int begin(self) except -1:
        cdef FetchSession session = self.session
        cdef int64_t round_trip_ms = max(1, self.monotonic_ms - session.responded_ms)
        if session.responded_ms:
            session.round_trip_ms = min(round_trip_ms, session.round_trip_ms or round_trip_ms)
        self.upper_bound = LOG_END
        return 0

    cpdef int read(self, bint wait) except -1:
        self.lagging = self.lagging_size = self.lag = 0
        Fetch.read(self, wait)
        self.session.lags_in_all = self.lagging >= self.session.size
        return 0

    cdef int read_partition(self, PartitionCore partition, FetchPartition wanted, bint wait) except -1:
        cdef bint is_lagging = wanted.asked.fetch_offset < partition.log.high_watermark
        self.lagging += is_lagging
        Fetch.read_partition(self, partition, wanted, wait)
        if is_lagging:
            self.lagging_size += wanted.offsets.size
            self.lag += partition.log.high_watermark - wanted.asked.fetch_offset
        return 0

    cdef int64_t room_for(self, LogCore log, FetchPartition wanted) noexcept:
        """A larger batch still gets its turn, because the partitions that were served move to the end."""
        cdef int64_t room = Fetch.room_for(self, log, wanted)
        if wanted.asked.fetch_offset >= log.high_watermark or self.session.lags_in_all or not self.is_incremental:
            return room
        cdef int64_t limit = max(<int64_t>LAGGING_BYTES, self.session.round_trip_ms * LAGGING_BYTES_PER_MS)
        return min(room, max(0, max(limit + self.session.extra_bytes, self.min_bytes) - self.lagging_size))

    cdef void adapt_extra_bytes(self) noexcept:
        """Raises the limit while producers write faster than it lets the follower catch up, and else lowers it."""
        cdef FetchSession session = self.session
        if self.monotonic_ms - session.lag_ms < LAG_COMPARISON_MS:
            return
        if self.lag >= session.lag > 0:
            session.extra_bytes = min(2 * session.extra_bytes + LAGGING_BYTES, <int64_t>self.max_bytes)
        else:
            session.extra_bytes -= session.extra_bytes // 4
        session.lag, session.lag_ms = self.lag, self.monotonic_ms

    cdef bint is_idle(self, PartitionCore partition, FetchPartition wanted) except -1:
        """True if an in-sync follower has all records and knows the high watermark and log start. This is the case for
        most partitions most of the time."""
        cdef LeaderCore leader = partition.leader
        cdef LogCore log = partition.log
        if leader is None or wanted.asked.fetch_offset != log.log_end_offset:
            return False
        if not knows_offsets(wanted, log, log.log_start_offset):
            return False
        cdef ReplicaState state = leader.follower(self.payload.replica_id)
        if state is None or not state.is_in_isr or state.end_offset != wanted.asked.fetch_offset:
            return False
        if state.broker_epoch != self.payload.replica_epoch or wanted.asked.current_leader_epoch != leader.epoch:
            return False
        if state.log_start_offset != wanted.asked.log_start_offset:
            return False
        # Compare the log's epoch with `compared_epoch`. The epoch of the follower's last record would not do, because
        # it is older until something is appended in the current epoch.
        return wanted.compared_epoch == log.leader_epoch_cache.latest_epoch

    cdef int on_idle(self, PartitionCore partition) except -1:
        if self.is_first_read:
            partition.leader.follower(self.payload.replica_id).on_fetch_at_end(self.monotonic_ms)
        return 0

    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1:
        cdef int32_t epoch = wanted.asked.current_leader_epoch
        cdef LeaderCore leader = PartitionCore.require_leader(partition, epoch)
        LeaderCore.check_replica(leader, self.payload.replica_id, self.payload.replica_epoch, epoch)
        return 0

    cdef int on_accepted(self, PartitionCore partition, FetchPartition wanted) except -1:
        cdef LogCore log = partition.log
        cdef int64_t high_watermark = log.high_watermark
        wanted.compared_epoch = log.leader_epoch_cache.latest_epoch
        if not self.is_first_read or not log.log_start_offset <= wanted.asked.fetch_offset <= log.log_end_offset:
            return 0
        # A fetch without leader epoch and broker epoch may come from an earlier registration of the follower, and does
        # not count. Followers of 3.9 send both.
        if wanted.asked.current_leader_epoch < 0 or self.payload.replica_epoch < 0:
            return 0
        cdef tuple effects = LeaderCore.on_follower_fetch(
            partition.leader, self.payload.replica_id, wanted.asked.fetch_offset, wanted.asked.log_start_offset,
            log.log_end_offset, self.payload.replica_epoch, self.monotonic_ms,
        )
        if effects:
            self.handler.effects.deliver(effects)
        return self.handler.effects.on_commit(partition) if log.high_watermark != high_watermark else 0

    cdef bint is_throttled(self, PartitionCore partition) except -1:
        return may_throttle(partition, self.payload.replica_id) and self.handler.is_throttled(
            partition, self.payload.replica_id
        )

    cdef int count(self, SessionTopic topic) except -1:
        cdef FetchPartition wanted = topic.first_sent
        while wanted is not None:
            if wanted.offsets.size and wanted.found is not None and may_throttle(wanted.found, self.payload.replica_id):
                self.handler.count_for_throttle(wanted.found, self.payload.replica_id, wanted.offsets.size)
            wanted = wanted.next_sent
        return 0

    cdef object respond(self):
        self.handler.to_followers.bytes_out += self.size
        self.session.responded_ms = self.monotonic_ms
        self.adapt_extra_bytes()
        return Fetch.respond(self)


cdef inline bint may_throttle(PartitionCore partition, int32_t replica_id) except -1:
    """False for the fetches of in-sync followers, which therefore need no Python during a move."""
    if not partition.log.has_leader_throttle or partition.leader is None:
        return False
    cdef ReplicaState state = partition.leader.follower(replica_id)
    return state is None or not state.is_in_isr
