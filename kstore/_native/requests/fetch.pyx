"""The path of a Fetch request (KafkaApis.handleFetchRequest, ReplicaManager.readFromLog, DelayedFetch.scala).

A fetch reads its partitions and responds, if there are enough bytes. Otherwise it waits in the purgatory and reads
again. `Fetch` has the common steps. `ConsumerFetch` and `FollowerFetch` have those in which the two differ, and
`server/handlers/fetch.py` the rare ones: errors, throttles, other replicas, and records that are not in the page cache.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int32_t, int64_t, uint8_t

from kstore._native.codec.produce_fetch cimport (
    COPIED_RESPONSE,
    NO_SESSION,
    FetchPayload,
    FetchResult,
    encode_fetch_response,
    read_fetch,
)
from kstore._native.libkstore cimport ks_frame_claim
from kstore._native.log.log cimport FetchData, LogCore
from kstore._native.log.recent_records cimport RecentRecords
from kstore._native.network.connection cimport Request
from kstore._native.replica.leader cimport LeaderCore, ReplicaState
from kstore._native.replica.partition cimport PartitionCore
from kstore._native.requests.fetch_session cimport FetchContext, FetchPartition
from kstore._native.requests.quotas cimport ByteCounter

from kstore._native.compression_types import ZSTD
from kstore._native.log.log import HIGH_WATERMARK, LOG_END, TXN_COMMITTED
from kstore._native.network.connection import PENDING
from kstore._native.requests.fetch_session import TOPIC_IDS_FROM
from kstore.errors import (
    InconsistentTopicIdError,
    KafkaError,
    NotCachedError,
    OffsetOutOfRangeError,
    UnsupportedCompressionTypeError,
)
from kstore.model import READ_COMMITTED

cdef enum:
    ZSTD_FROM = 10
    # From this version on every replica may respond to a consumer, and the request has the consumer's rack.
    ANY_REPLICA_FROM = 11


cdef class FetchHandlerCore:
    def __init__(self, context):
        self.context = context
        self.replicas = context.replicas
        self.partitions = context.replicas.partitions
        self.clock = context.clock
        self.sessions = context.fetch_sessions
        self.effects = context.effects
        self.quotas = context.quotas.fetch
        self.recent = RecentRecords()
        self.has_authorizer = context.authorizer.is_enabled

    def __call__(self, _context, Request request not None):
        """Returns the response, or PENDING."""
        cdef Fetch fetch
        cdef FetchPayload payload = read_fetch(request.data(), request.position, request.limit, request.api_version)
        if payload.replica_id < 0:
            fetch = ConsumerFetch.__new__(ConsumerFetch)
        else:
            refusal = self.refusal_of_follower(request, payload)
            if refusal is not None:
                return refusal
            fetch = FollowerFetch.__new__(FollowerFetch)
        fetch.monotonic_ms = self.clock.monotonic_ms()
        opened = self.sessions.open_or_refuse(payload, request.correlation_id, request.api_version, fetch.monotonic_ms)
        if type(opened) is not FetchContext:
            return opened
        return fetch.start(self, request, payload, opened)

    cdef object refusal_of_follower(self, Request request, FetchPayload payload):
        """Asks `refuse_unless_broker`. Without an authorizer it depends only on listener and configuration."""
        config, listener = self.context.config, request.connection.listener_name
        if config is self.checked_config and listener is self.checked_listener and not self.has_authorizer:
            return None
        refusal = self.refuse_unless_broker(request, payload)
        if refusal is None:
            self.checked_config, self.checked_listener = config, listener
        return refusal


cdef FetchResult new_result(FetchPartition wanted, LogCore log):
    """A result without records."""
    cdef FetchResult result = FetchResult.__new__(FetchResult)
    result.partition = wanted.partition
    result.high_watermark = log.high_watermark
    result.last_stable_offset = log.stable_offset()
    result.log_start_offset = log.log_start_offset
    result.preferred_read_replica = -1
    return result


cdef inline bint knows_offsets(FetchPartition wanted, LogCore log) except -1:
    """True if the client has got the high watermark and the log start of this log, and the log is online."""
    return (
        wanted.sent_high_watermark == log.high_watermark
        and wanted.sent_log_start_offset == log.log_start_offset
        and (wanted.topic_id is None or wanted.topic_id == log.topic_id)
        and log.log_dir.failure is None
    )


cdef class Fetch:
    """One Fetch request, from its first read to its response."""

    cdef object start(self, FetchHandlerCore handler, Request request, FetchPayload payload, FetchContext context):
        self.handler = handler
        self.request = request
        self.payload = payload
        self.fetch_context = context
        self.session = context.session
        self.max_bytes = min(<int64_t>payload.max_bytes, <int64_t>handler.context.config.fetch_max_bytes)
        self.begin()
        # A fetch does not wait for more than it may return.
        self.min_bytes = min(<int64_t>payload.min_bytes, self.max_bytes)
        self.is_first_read = True
        self.read(wait=False)
        if self.uncached:
            return handler.respond_when_cached(self, payload.max_wait_ms)
        return self.respond_or_wait(payload.max_wait_ms)

    cpdef object respond_or_wait(self, int64_t max_wait_ms):
        if self.must_respond or self.size >= self.min_bytes or max_wait_ms <= 0 or self.fetch_context.is_empty:
            return self.respond()
        if self.request.connection.is_leaving():
            return self.respond()
        self.wait_for_data(max_wait_ms)
        return PENDING

    # --- reading ---

    cpdef int read(self, bint wait) except -1:
        """Reads the partitions one by one, as long as the response has room. Until one of them had data, the first
        batch is returned whole, whatever its size (KIP-74). Without `wait` nothing is read from the disk."""
        cdef FetchPartition wanted
        cdef FetchResult result
        cdef PartitionCore partition
        self.results, self.uncached = [], []
        self.size, self.must_respond = 0, False
        for wanted in self.fetch_context.in_order():
            try:
                partition = self.find(wanted)
                result = self.result_before_read(wanted)
                if result is not None:
                    self.must_respond = True
                elif partition is None:
                    raise self.handler.missing_error(wanted)
                elif self.session is not None and self.skip_if_idle(partition, wanted):
                    self.session.deactivate(wanted)
                    continue
                else:
                    result = self.read_partition(partition, wanted, wait)
            except NotCachedError as error:
                self.uncached.append(error.warmup)
                continue
            except KafkaError as error:
                self.must_respond = True
                result = self.handler.error_result(wanted, error)
            self.size += result.size
            self.results.append((wanted, result))
        self.is_first_read = False
        return 0

    cdef PartitionCore find(self, FetchPartition wanted):
        """The partition, or None if it is not here. `wanted.topic` stays None for an unknown topic id."""
        if wanted.found is not None and wanted.found.leader is not None:
            return wanted.found  # A partition resigns when it is removed.
        if wanted.topic is None:
            if wanted.topic_id is not self.topic_id:
                self.topic_id, self.topic = wanted.topic_id, self.handler.context.topics.name_of(wanted.topic_id)
            wanted.set_topic(self.topic)
        cdef PartitionCore partition = self.handler.partitions.get(wanted.topic_partition)
        # The abandoned session of a consumer must keep no deleted partition in memory. Only a subscribed one learns of
        # the end of the leadership.
        cdef bint is_notified = wanted.subscriber is not None and partition is not None and partition.leader is not None
        wanted.found = partition if is_notified or self.payload.replica_id >= 0 else None
        if partition is not None:
            # Dictionaries find the same object faster than an equal one.
            wanted.topic_partition = partition.topic_partition
        return partition

    cdef FetchResult read_partition(self, PartitionCore partition, FetchPartition wanted, bint wait):
        """Reads one partition. Raises the KafkaError for the response, and NotCachedError."""
        cdef FetchResult result
        cdef FetchData data
        self.check_topic(partition, wanted)
        self.check_reader(partition, wanted)
        diverging = partition.diverging_epoch(wanted.fetch_offset, wanted.last_fetched_epoch)
        if diverging is not None:
            self.must_respond = True
            result = new_result(wanted, partition.log)
            result.diverging_epoch = diverging
            if self.payload.replica_id < 0 < wanted.log_start_offset:
                result.high_watermark = self.handler.confirmed_offset(self.request, partition, wanted)
            return result
        self.on_accepted(partition, wanted)
        # The offsets are taken before the read, so that the response never claims more than was read (rule
        # fetch-counts-once). They are taken after the follower's fetch was recorded, because it may commit records.
        result = new_result(wanted, partition.log)
        cdef int64_t room = min(max(0, self.max_bytes - self.size), <int64_t>wanted.max_bytes)
        try:
            data = self.read_log(partition, wanted, room, self.size == 0, wait)
        except OffsetOutOfRangeError as error:
            self.on_out_of_range(partition, wanted, error)
            raise
        if self.is_throttled(partition):
            return result
        # A reader that is behind does not wait for more (DelayedFetch.tryComplete).
        self.must_respond |= data.is_old_segment
        # Clients of version 3 and later expect no torn batch. If the first one does not fit, there are no records.
        if not data.first_entry_incomplete:
            result.records, result.size = data.records, data.size
            if data.aborted_transactions is not None:
                result.aborted_transactions = [(txn.producer_id, txn.first_offset) for txn in data.aborted_transactions]
        return result

    cdef int check_topic(self, PartitionCore partition, FetchPartition wanted) except -1:
        if wanted.topic_id is not None and wanted.topic_id != partition.log.topic_id:
            # The topic was deleted and created again during the session.
            raise InconsistentTopicIdError(f"{wanted.topic} has another id than in the request")
        if self.request.api_version < ZSTD_FROM and partition.log.config.target_compression == ZSTD:
            # As in Kafka, the topic's configuration decides, not the codec of the batches.
            raise UnsupportedCompressionTypeError(f"version {self.request.api_version} of Fetch has no zstd (KIP-110)")
        return 0

    cdef FetchData read_log(
        self, PartitionCore partition, FetchPartition wanted, int64_t max_bytes, bint min_one_message, bint wait
    ):
        recent = self.handler.recent if self.size < COPIED_RESPONSE else None
        return partition.log.read(wanted.fetch_offset, max_bytes, self.upper_bound, min_one_message, wait, recent)

    # --- waiting ---

    cdef int wait_for_data(self, int64_t max_wait_ms) except -1:
        """Waits until `min_bytes` can be read or the time is over. With a session it waits for all its partitions."""
        cdef FetchPartition wanted
        cdef FetchResult result
        self.partitions = {}
        for wanted, result in self.results:
            wanted.available = result.size
            if self.session is None:
                self.partitions[wanted.topic_partition] = wanted
            else:
                self.session.subscribe(wanted)
        self.results = None
        self.handler.effects.fetches.add_fetch(self, self.session, max_wait_ms)
        self.request.on_gone = self.on_gone
        self.request.on_leaving = self.stop_waiting
        if self.session is not None and self.session.is_closed:
            self.on_session_closed()
        return 0

    def on_session_closed(self):
        """Goes on to wait as a fetch without a session does."""
        cdef FetchPartition wanted
        for wanted in self.session.partitions.values():
            self.partitions[wanted.topic_partition] = wanted
        self.handler.effects.fetches.add(self, self.partitions)

    def on_gone(self):
        """Called when the connection closes while the fetch waits."""
        self.handler.effects.fetches.forget(self)

    def stop_waiting(self):
        """Responds now, because a client that has closed its socket must not hold the connection for `max_wait_ms`."""
        if self.timer is not None:
            self.handler.effects.fetches.complete(self, timed_out=True)

    def on_new_data(self, topic_partition):
        self.on_change(self.partitions[topic_partition])

    def on_changes(self, list partitions not None):
        cdef FetchPartition wanted
        for wanted in partitions:
            if not wanted.is_forgotten:
                self.on_change(wanted)

    cdef on_change(self, FetchPartition wanted):
        """Measures a changed partition again. Completes the fetch if all together have `min_bytes`."""
        if self.timer is None:
            return  # An earlier change has completed this fetch.
        cdef int64_t available = self.available(wanted)
        self.size += available - wanted.available
        wanted.available = available
        if self.size >= self.min_bytes:
            self.handler.effects.fetches.complete(self, timed_out=False)

    cdef int64_t available(self, FetchPartition wanted) except -1:
        """How much can be read now; `min_bytes` if the fetch should respond for another reason."""
        cdef FetchData data
        cdef PartitionCore partition = self.find(wanted)
        if partition is None or partition.log.end_for(self.upper_bound) <= wanted.fetch_offset:
            return 0
        if self.is_throttled(partition):
            return 0
        if self.min_bytes <= 1:
            return 1  # enough, without a read
        try:
            self.check_reader(partition, wanted)
            data = partition.log.read(
                wanted.fetch_offset, wanted.max_bytes, self.upper_bound, min_one_message=True, wait=False
            )
        except (NotCachedError, KafkaError):
            # Stop waiting, so that a thread reads the records or the response reports the error.
            return self.min_bytes
        # Stop waiting also if the log has a new segment since the fetch was received.
        return self.min_bytes if data.is_old_segment else data.size

    cpdef complete(self, bint timed_out):
        """Reads again and responds. Never raises, because other requests are completed after this one."""
        try:
            self.monotonic_ms = self.handler.clock.monotonic_ms()
            if timed_out:
                self.on_timeout()
            self.read(wait=False)
            if self.uncached:
                self.handler.respond_when_cached(self, 0)
            else:
                self.request.complete(self.respond())
        except Exception as error:
            self.handler.fail(self.request, error)

    # --- responding ---

    cdef object respond(self):
        """The response. In a session it contains only the partitions that changed."""
        cdef FetchPartition wanted
        cdef FetchResult result
        cdef int32_t session_id = self.session_id()
        cdef bint has_session = session_id != NO_SESSION, has_errors = False
        cdef dict topics = {}
        cdef list of_topic = None
        last_name = None
        for wanted, result in self.results:
            if has_session:
                has_changed = wanted.remember_sent(result)
                if self.session is not None and not has_changed:
                    continue
                if self.session is not None and result.size:
                    self.session.move_to_end(wanted)
            self.count(wanted, result)
            has_errors |= result.error_code != 0
            name = wanted.topic if wanted.topic_id is None else wanted.topic_id
            if name is not last_name:
                last_name = name
                if name not in topics:
                    topics[name] = (wanted.topic, wanted.topic_id, [])
                of_topic = (<tuple>topics[name])[2]
            of_topic.append(result)
        in_order = list(topics.values())
        endpoints = self.handler.add_leader_hints(self.request, in_order) if has_errors else ()
        return encode_fetch_response(
            self.request.correlation_id, self.request.api_version, throttle_time_ms=0, error_code=0,
            session_id=session_id, topics=in_order, node_endpoints=endpoints,
        )

    cdef int32_t session_id(self) except -1:
        """The id of the session, which is created now if the client wants one."""
        if self.session is not None:
            return self.session.id
        if not self.fetch_context.may_create_session:
            return NO_SESSION
        return self.handler.sessions.create(
            self.fetch_context.partitions,
            uses_topic_ids=self.request.api_version >= TOPIC_IDS_FROM,
            replica=self.payload.replica(),
            monotonic_ms=self.handler.clock.monotonic_ms(),
        )

    # --- the steps in which consumers and followers differ ---

    cdef int begin(self) except -1:
        """Sets `upper_bound`, and may lower `max_bytes`."""
        return 0

    cdef bint skip_if_idle(self, PartitionCore partition, FetchPartition wanted) except -1:
        """True if a read in a session would find nothing to send."""
        return False

    cdef FetchResult result_before_read(self, FetchPartition wanted):
        """The result if the partition is not to be read here, else None. Raises a denial."""
        return None

    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1:
        """Raises KafkaError for a wrong leader epoch, and if this replica does not serve the reader."""
        return 0

    cdef int on_accepted(self, PartitionCore partition, FetchPartition wanted) except -1:
        """Called before the read, if the reader's log has not diverged."""
        return 0

    cdef int on_out_of_range(self, PartitionCore partition, FetchPartition wanted, object error) except -1:
        """May raise another error instead."""
        return 0

    cdef bint is_throttled(self, PartitionCore partition) except -1:
        return False

    cdef int on_timeout(self) except -1:
        return 0

    cdef int count(self, FetchPartition wanted, FetchResult result) except -1:
        """Updates metrics and quotas for a result that is sent."""
        return 0


@cython.final
cdef class ConsumerFetch(Fetch):
    """Reads up to the high watermark or the last stable offset, from any replica (KIP-98, KIP-392)."""

    cdef int begin(self) except -1:
        cdef ByteCounter counter
        self.upper_bound = TXN_COMMITTED if self.payload.isolation_level == READ_COMMITTED else HIGH_WATERMARK
        if self.payload.rack_id:
            self.selector = self.handler.selector_for(self.request, self.payload)
        if self.handler.quotas.is_enabled and (self.selector is None or not self.selector.is_for_broker):
            counter = self.handler.quotas.find_counter(self.request.connection.principal, self.request.client_id)
            if counter is not None:
                self.has_quota = True
                self.max_bytes = min(self.max_bytes, self.handler.quotas.burst_bytes(counter.limit))
                self.max_bytes = min(self.max_bytes, counter.fetch_bytes(self.request))
        return 0

    cdef FetchData read_log(
        self, PartitionCore partition, FetchPartition wanted, int64_t max_bytes, bint min_one_message, bint wait
    ):
        cdef FetchData data = Fetch.read_log(self, partition, wanted, max_bytes, min_one_message, wait)
        if self.has_quota and data.size == max_bytes and type(data.records) is not bytes:
            # The consumer would drop a torn batch and fetch it again, which can use half of its quota.
            data.records = data.records.whole_batches(wait=wait)
            data.size = data.records.size
            # The log has more records, so waiting for the bytes that were cut off would gain nothing.
            self.must_respond |= data.size < max_bytes
        return data

    cdef object respond(self):
        cdef ByteCounter counter
        if self.handler.quotas.is_enabled and (self.selector is None or not self.selector.is_for_broker):
            counter = self.handler.quotas.find_counter(self.request.connection.principal, self.request.client_id)
            if counter is not None:
                return self.respond_within_quota(counter)
        return Fetch.respond(self)

    cdef object respond_within_quota(self, ByteCounter counter):
        """The response, or an empty one with the delay if the records would exceed the quota.

        An empty response does not count. It creates no session, and an existing one remembers nothing as sent.
        """
        cdef list parts
        # A single batch may be larger than a burst. In Kafka the consumer then never gets it.
        cdef int64_t planned_bytes = min(self.size, self.handler.quotas.burst_bytes(counter.limit))
        cdef int32_t delay_ms = counter.fetch_delay_ms(self.request, planned_bytes)
        if delay_ms == 0 or (self.size == 0 and self.handler.is_log_end_query(self.request, self.results)):
            parts = Fetch.respond(self)
            counter.add(ks_frame_claim(<const uint8_t *>PyBytes_AS_STRING(parts[0])))
            return parts
        counter.throttle(self.request, delay_ms)
        session_id = NO_SESSION if self.session is None else self.session.id
        return encode_fetch_response(self.request.correlation_id, self.request.api_version, delay_ms, 0, session_id, [])

    cdef bint skip_if_idle(self, PartitionCore partition, FetchPartition wanted) except -1:
        cdef LogCore log = partition.log
        return (
            wanted.fetch_offset == log.high_watermark == log.stable_offset()
            and wanted.current_leader_epoch in (-1, partition.leader_epoch)
            and wanted.last_fetched_epoch < 0
            and (partition.leader is not None or self.request.api_version >= ANY_REPLICA_FROM)
            and knows_offsets(wanted, log)
        )

    cdef FetchResult result_before_read(self, FetchPartition wanted):
        if self.selector is not None and self.selector.is_for_broker:
            return self.selector.redirect(wanted)
        if self.handler.has_authorizer and (wanted.topic is None or wanted.topic != self.allowed_topic):
            self.allowed_topic = self.handler.authorize(self.request, wanted)
        return None if self.selector is None else self.selector.redirect(wanted)

    cpdef int read(self, bint wait) except -1:
        self.allowed_topic = None  # ACLs may have changed during a wait.
        return Fetch.read(self, wait)

    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1:
        return partition.check_can_read(wanted.current_leader_epoch, self.request.api_version < ANY_REPLICA_FROM)

    cdef int on_out_of_range(self, PartitionCore partition, FetchPartition wanted, object error) except -1:
        if wanted.fetch_offset > partition.log.log_end_offset:
            self.handler.refuse_if_replaced(partition, error)
        return 0

    cdef int on_timeout(self) except -1:
        # A consumer may wait for long. Its response reports the changes without an event, too.
        if self.session is not None:
            self.session.check_all_if_due(self.monotonic_ms)
        return 0

    cdef int count(self, FetchPartition wanted, FetchResult result) except -1:
        if result.error_code and wanted.topic_partition not in self.handler.partitions:
            return 0
        if self.traffic is None or wanted.topic is not self.counted_topic:
            self.traffic, self.counted_topic = self.handler.context.traffic[wanted.topic], wanted.topic
        self.traffic.fetches += 1
        self.traffic.failed_fetches += result.error_code != 0
        self.traffic.bytes_out += result.size
        return 0


@cython.final
cdef class FollowerFetch(Fetch):
    """Reads up to the log end, and tells the leader what the follower has."""

    cdef int begin(self) except -1:
        self.upper_bound = LOG_END
        return 0

    cdef bint skip_if_idle(self, PartitionCore partition, FetchPartition wanted) except -1:
        if not has_nothing_new(partition, wanted, self.payload.replica_id, self.payload.replica_epoch):
            return False
        if self.is_first_read:
            partition.leader.follower(self.payload.replica_id).on_fetch_at_end(self.monotonic_ms)
        return True

    cdef int check_reader(self, PartitionCore partition, FetchPartition wanted) except -1:
        partition.require_leader(wanted.current_leader_epoch).check_replica(
            self.payload.replica_id, self.payload.replica_epoch, wanted.current_leader_epoch
        )
        return 0

    cdef int on_accepted(self, PartitionCore partition, FetchPartition wanted) except -1:
        cdef LogCore log = partition.log
        wanted.compared_epoch = log.leader_epoch_cache.latest_epoch
        if not self.is_first_read or not log.log_start_offset <= wanted.fetch_offset <= log.log_end_offset:
            return 0
        # A fetch without leader epoch and broker epoch may come from an earlier registration of the follower, and does
        # not count. Followers of 3.9 send both.
        if wanted.current_leader_epoch < 0 or self.payload.replica_epoch < 0:
            return 0
        effects = partition.leader.on_follower_fetch(
            self.payload.replica_id, wanted.fetch_offset, wanted.log_start_offset, log.log_end_offset,
            self.payload.replica_epoch, self.monotonic_ms,
        )
        self.handler.effects.deliver(effects)
        return 0

    cdef bint is_throttled(self, PartitionCore partition) except -1:
        return partition.log.has_leader_throttle and self.handler.is_throttled(partition, self.payload.replica_id)

    cdef int count(self, FetchPartition wanted, FetchResult result) except -1:
        if result.size and wanted.found is not None and wanted.found.log.has_leader_throttle:
            self.handler.count_for_throttle(wanted.found, result.size)
        return 0

    cdef object respond(self):
        if self.size:
            self.handler.replicas.bytes_out += self.size
        return Fetch.respond(self)


cpdef bint has_nothing_new(
    PartitionCore partition, FetchPartition wanted, int32_t replica_id, int64_t broker_epoch
) except -1:
    """True if an in-sync follower has all records and knows the high watermark and log start. This is the case for most
    partitions most of the time."""
    cdef LeaderCore leader = partition.leader
    cdef LogCore log = partition.log
    if leader is None or wanted.fetch_offset != log.log_end_offset or wanted.current_leader_epoch != leader.epoch:
        return False
    if not knows_offsets(wanted, log):
        return False
    cdef ReplicaState state = leader.follower(replica_id)
    if state is None or not state.is_in_isr or state.end_offset != wanted.fetch_offset:
        return False
    if state.broker_epoch != broker_epoch or state.log_start_offset != wanted.log_start_offset:
        return False
    # Compare the log's epoch with `compared_epoch`. The epoch of the follower's last record would not do, because it is
    # older until something is appended in the current epoch.
    return wanted.compared_epoch == log.leader_epoch_cache.latest_epoch
