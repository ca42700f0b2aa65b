"""The most frequent request: a consumer has all records of its partitions, waits, and gets the next ones.

consumer_fetch.pyi has the documentation for callers. Always true: until a response is complete, nothing is changed
that the general path in `handlers/fetch.py` would change too. So `read` may return None at any point, and that path
starts again.
"""

cimport cython
from cpython.bytearray cimport PyByteArray_AS_STRING
from cpython.bytes cimport PyBytes_AS_STRING
from libc.stdint cimport int32_t, int64_t

from kstore._native.buffer cimport bytes_ptr
from kstore._native.network.connection cimport Request
from kstore._native.requests.fetch_session cimport FetchContext, FetchPartition, FetchSessions
from kstore._native.hot_fields cimport LogFields, PartitionFields, TopicTrafficFields
from kstore._native.codec.produce_fetch cimport FetchPayload, encode_fetch_response, read_fetch
from kstore._native.requests.purgatory cimport Purgatory
from kstore._native.log.recent_records cimport RecentRecords
from kstore._native.storage.file_records cimport FileSlice

from kstore._native.network.connection import PENDING
from kstore.errors import KafkaError, NotCachedError

cdef enum:
    READ_COMMITTED = 1
    # From this version on every replica may respond to a consumer, and zstd is allowed.
    ANY_REPLICA_FROM = 11
    # Records up to this size leave with the response in one system call.
    MAX_COPIED_BYTES = 16 * 1024


def complete_after_timeout(ConsumerFetch fetch):
    fetch.stop_waiting()
    fetch.complete(True)


@cython.final
cdef class ConsumerFetches:
    def __init__(
        self, *, partitions, traffic, name_of, FetchSessions sessions, Purgatory purgatory, fail_request,
        may_read, respond_to_follower, respond_otherwise,
    ):
        self.partitions = partitions
        self.traffic = traffic
        self.name_of = name_of
        self.may_read = may_read
        self.sessions = sessions
        self.purgatory = purgatory
        self.fail_request = fail_request
        self.respond_to_follower = respond_to_follower
        self.respond_otherwise = respond_otherwise

    def __call__(self, context, Request request):
        cdef FetchPayload payload = read_fetch(
            <bytes_ptr>PyByteArray_AS_STRING(request.buffer), request.position, request.limit, request.api_version
        )
        if payload.replica_id >= 0:
            return self.respond_to_follower(context, request)
        fetch_context = self.sessions.open_or_refuse(
            payload, request.correlation_id, request.api_version, context.clock.monotonic_ms()
        )
        if type(fetch_context) is not FetchContext:
            return fetch_context
        response = self.start(request, payload, fetch_context, context.config)
        if response is None:
            return self.respond_otherwise(request, payload, fetch_context, has_waited=False)
        return response

    cdef object start(self, Request request, FetchPayload payload, FetchContext context, object config):
        """Starts a fetch. Returns the response, PENDING, or None if the general path has to respond."""
        if (
            payload.min_bytes != 1
            or payload.max_wait_ms <= 0
            or request.api_version < ANY_REPLICA_FROM
            or context.may_create_session
            or not context.partitions
            or config.replica_selector_class is not None
        ):
            return None
        cdef ConsumerFetch fetch = ConsumerFetch.__new__(ConsumerFetch)
        fetch.fetches = self
        fetch.request = request
        fetch.payload = payload
        fetch.context = context
        fetch.wanted = context.partitions
        fetch.max_bytes = min(payload.max_bytes, <int32_t>config.fetch_max_bytes)
        if fetch.max_bytes < payload.min_bytes:
            # A fetch does not wait for more than it may return.
            return None
        response = fetch.read(False)
        if response is PENDING:
            fetch.wait(payload.max_wait_ms)
        return response

    cdef object records_of(
        self, LogFields log, int64_t offset, int64_t end, int64_t max_bytes, bint min_one_message, bint committed
    ):
        """Records from `offset` on, or None if the general path has to read them."""
        cdef FileSlice found
        cdef bytes copied
        cdef RecentRecords recent = log.log_dir.recent_records
        copied = recent.read(log, offset, end, max_bytes)
        if copied is not None:
            return copied
        try:
            data = log.read(
                offset,
                max_bytes=max_bytes,
                upper_bound="txn_committed" if committed else "high_watermark",
                min_one_message=min_one_message,
                wait=False,
            )
        except (KafkaError, NotCachedError):
            return None
        if data.first_entry_incomplete or data.aborted_transactions:
            return None
        records = data.records
        if type(records) is FileSlice and (<FileSlice>records).size <= MAX_COPIED_BYTES:
            found = records
            copied = found.cached_bytes()
            if copied is None:
                return records
            # Records are cached for other consumers only if `max_bytes` cannot have cut them, and if none is aborted.
            # `committed` guarantees the latter.
            if found.size < max_bytes and (committed or not log._has_aborted):
                recent.add(log, offset, end, <const unsigned char *>PyBytes_AS_STRING(copied), len(copied))
            return copied
        return records


@cython.final
@cython.freelist(64)
cdef class ConsumerFetch:
    @property
    def session(self):
        """Always None, because only the sessions of followers are notified of changes."""
        return None

    def on_new_data(self, purgatory, topic_partition):
        if topic_partition in self.partitions and self.is_behind(topic_partition):
            self.stop_waiting()
            self.complete(False)

    cdef bint is_behind(self, object topic_partition) except -1:
        cdef FetchPartition wanted = self.partitions[topic_partition]
        cdef PartitionFields partition = self.fetches.partitions.get(topic_partition)
        if partition is None:
            return False
        cdef LogFields log = partition.log
        if log.first_unstable_offset >= 0 and self.payload.isolation_level == READ_COMMITTED:
            return <int64_t>log.last_stable_offset > wanted.fetch_offset
        return log.high_watermark > wanted.fetch_offset

    cpdef complete(self, timed_out):
        """Responds to the waiting fetch. Never raises, because other requests are completed after this one."""
        try:
            response = self.respond()
            if response is not PENDING:
                self.request.complete(response)
        except Exception as error:
            self.fetches.fail_request(self.request, error)

    cdef object respond(self):
        response = self.read(True)
        if response is None:
            return self.fetches.respond_otherwise(self.request, self.payload, self.context, has_waited=True)
        return response

    def __call__(self):
        """Called when the connection closes while the fetch waits."""
        self.stop_waiting()

    cdef int stop_waiting(self) except -1:
        if self.timer is not None:
            self.timer.cancel()
            self.timer = None
        return self.fetches.purgatory.remove(self, self.partitions)

    cdef int wait(self, int32_t max_wait_ms) except -1:
        cdef Request request = self.request
        request.on_gone = self  # calls `__call__` if the connection closes
        self.timer = self.fetches.purgatory.timers.start(max_wait_ms, complete_after_timeout, self)
        return self.fetches.purgatory.add(self, self.partitions)

    cdef object read(self, bint is_over):
        """Reads the partitions.

        Returns the response, PENDING if there is nothing yet (unless the wait `is_over`), None for the general path.
        """
        cdef FetchPartition wanted
        cdef PartitionFields partition
        cdef LogFields log
        cdef FetchPayload payload = self.payload
        cdef int64_t high_watermark, log_start_offset, size = 0, room
        cdef bint committed = payload.isolation_level == READ_COMMITTED
        cdef list results = []
        cdef dict waits = {}
        allowed_topic = None
        for key, wanted in self.wanted.items():
            if wanted.topic is None:
                wanted.topic = self.fetches.name_of(wanted.topic_id)
            partition = self.fetches.partitions.get((wanted.topic, wanted.partition))
            if partition is None or partition.leader is None or wanted.last_fetched_epoch >= 0:
                return None
            if self.fetches.may_read is not None and wanted.topic != allowed_topic:
                if not self.fetches.may_read(self.request, wanted.topic):
                    return None
                allowed_topic = wanted.topic
            if wanted.current_leader_epoch != -1 and wanted.current_leader_epoch != partition.leader_epoch:
                return None
            log = partition.log
            if log.log_dir.failure is not None or log.first_unstable_offset >= 0:
                return None
            if wanted.fetch_offset < log._active.base_offset:
                # Older segments may not be in the page cache.
                return None
            if wanted.topic_id is not None and wanted.topic_id != log.topic_id:
                return None
            high_watermark = log.high_watermark
            log_start_offset = log.log_start_offset
            records = b""
            if wanted.fetch_offset != high_watermark:
                if not log_start_offset <= wanted.fetch_offset < high_watermark:
                    return None
                room = min(self.max_bytes - size, wanted.max_bytes)
                if room > 0 or size == 0:
                    records = self.fetches.records_of(
                        log, wanted.fetch_offset, high_watermark, max(room, 0), size == 0, committed
                    )
                    if records is None:
                        return None
                    size += len(records)
            if size == 0 and not is_over:
                waits[partition.topic_partition] = wanted
            results.append((key, wanted, high_watermark, log_start_offset, records))
        if size == 0 and not is_over:
            self.partitions = waits
            return PENDING
        return self.encode(results)

    cdef object encode(self, list results):
        cdef FetchPartition wanted
        cdef Request request = self.request
        cdef FetchPayload payload = self.payload
        cdef int64_t high_watermark, log_start_offset, size
        cdef dict topics = {}
        cdef TopicTrafficFields stats
        session = self.context.session
        aborted = () if payload.isolation_level == READ_COMMITTED else None
        for key, wanted, high_watermark, log_start_offset, records in results:
            size = len(records)
            if session is not None:
                if not wanted.remember_sent(True, high_watermark, log_start_offset, size > 0):
                    continue
                if size > 0:
                    session.move_to_end(key)
            stats = self.fetches.traffic[wanted.topic]
            stats.fetches += 1
            stats.bytes_out += size
            result = (
                wanted.partition, 0, high_watermark, high_watermark, log_start_offset, aborted, -1, records, None, None,
                None,
            )
            topic = topics.get((<tuple>key)[0])
            if topic is None:
                topics[(<tuple>key)[0]] = (wanted.topic, wanted.topic_id, [result])
            else:
                (<list>(<tuple>topic)[2]).append(result)
        return encode_fetch_response(
            request.correlation_id, request.api_version, 0, 0, 0 if session is None else session.id,
            list(topics.values()),
        )
