"""The part of a fetch session that each request uses. fetch_session.pyi has the documentation for callers."""

cimport cython
from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.produce_fetch cimport FetchPayload, encode_fetch_response

from kstore.errors import (
    FetchSessionIdNotFoundError,
    FetchSessionTopicIdError,
    InvalidFetchSessionEpochError,
    KafkaError,
)

# `cpdef` makes these constants visible to Python too.
cpdef enum:
    # From this version on requests name topics by their ids.
    TOPIC_IDS_FROM = 13
    NO_SESSION = 0
    INITIAL_EPOCH = 0
    FINAL_EPOCH = -1
    NOT_COMPARED = -2
    MAX_INT32 = 0x7FFFFFFF

NO_REPLICA = (-1, -1)


@cython.final
@cython.freelist(64)
cdef class FetchPartition:
    def __init__(self, topic, topic_id, tuple fields):
        self.topic = topic
        self.topic_id = topic_id
        self.sent_high_watermark = -1
        self.sent_log_start_offset = -1
        self.update(fields)

    cpdef int update(self, tuple fields) except -1:
        (
            self.partition, self.current_leader_epoch, self.fetch_offset, self.last_fetched_epoch,
            self.log_start_offset, self.max_bytes,
        ) = fields
        self.compared_epoch = NOT_COMPARED
        return 0

    def update_sent_state(
        self, *, int error_code, bint diverges, int64_t high_watermark, int64_t log_start_offset, bint must_send
    ):
        cdef bint is_used = error_code == 0 and not diverges
        return self.remember_sent(is_used, high_watermark, log_start_offset, must_send or not is_used)

    cdef bint remember_sent(self, bint is_used, int64_t high_watermark, int64_t log_start_offset, bint must_send):
        cdef bint has_changed = (
            must_send
            or high_watermark != self.sent_high_watermark
            or log_start_offset != self.sent_log_start_offset
        )
        # After an error the partition is sent again even if nothing else changes. A follower that diverges ignores
        # everything else in the response (rule divergence-check).
        self.sent_high_watermark = high_watermark if is_used else -1
        self.sent_log_start_offset = log_start_offset if is_used else -1
        return has_changed


cpdef int32_t next_epoch(int32_t epoch) noexcept:
    return 1 if epoch == MAX_INT32 else epoch + 1


cdef class Session:
    def __init__(self, int32_t id, dict partitions, *, bint uses_topic_ids, int64_t monotonic_ms):
        self.id = id
        self.partitions = partitions
        self.uses_topic_ids = uses_topic_ids
        self.epoch = next_epoch(INITIAL_EPOCH)
        self.created_ms = monotonic_ms
        self.used_ms = monotonic_ms

    cpdef dict partitions_to_read(self, tuple replica, int64_t monotonic_ms):
        self.used_ms = monotonic_ms
        return self.partitions

    cpdef update(self, topic, topic_id, tuple key, tuple fields):
        cdef FetchPartition known = self.partitions.get(key)
        if known is None:
            self.partitions[key] = FetchPartition(topic, topic_id, fields)
        else:
            known.update(fields)

    cpdef forget(self, tuple key):
        self.partitions.pop(key, None)

    cpdef move_to_end(self, tuple key):
        self.partitions[key] = self.partitions.pop(key)

    cpdef close(self):
        pass


@cython.final
@cython.freelist(64)
cdef class FetchContext:
    def __init__(self, dict partitions, Session session, *, bint may_create_session):
        self.partitions = partitions
        self.session = session
        self.may_create_session = may_create_session

    @property
    def is_empty(self):
        return self.session is None and not self.partitions


cdef FetchContext new_context(dict partitions, Session session, bint may_create_session):
    cdef FetchContext context = FetchContext.__new__(FetchContext)
    context.partitions = partitions
    context.session = session
    context.may_create_session = may_create_session
    return context


cdef dict requested_partitions(list topics):
    cdef dict partitions = {}
    for topic, topic_id, requested in topics:
        name = topic if topic_id is None else topic_id
        for fields in requested:
            partitions[(name, (<tuple>fields)[0])] = FetchPartition(topic, topic_id, fields)
    return partitions


cdef class FetchSessions:
    def __init__(self):
        self.sessions = {}

    cpdef open_or_refuse(self, FetchPayload payload, int32_t correlation_id, int version, int64_t monotonic_ms):
        try:
            return self.open(
                payload.session_id, payload.session_epoch, payload.topics, payload.forgotten,
                version >= TOPIC_IDS_FROM, monotonic_ms, (payload.replica_id, payload.replica_epoch),
            )
        except KafkaError as error:
            return encode_fetch_response(correlation_id, version, 0, error.code, NO_SESSION, [])

    cpdef FetchContext open(
        self, int32_t session_id, int32_t epoch, list topics, list forgotten, bint uses_topic_ids,
        int64_t monotonic_ms, tuple replica=NO_REPLICA
    ):
        cdef Session session
        if epoch == INITIAL_EPOCH or epoch == FINAL_EPOCH:
            self.close(session_id)
            return new_context(requested_partitions(topics), None, epoch == INITIAL_EPOCH)
        session = self.find(session_id, epoch, uses_topic_ids)
        for topic, topic_id, requested in topics:
            name = topic_id if uses_topic_ids else topic
            for fields in requested:
                session.update(topic, topic_id, (name, (<tuple>fields)[0]), fields)
        for topic, topic_id, indexes in forgotten:
            for index in indexes:
                session.forget((topic_id if uses_topic_ids else topic, index))
        if not session.partitions:
            self.close(session_id)
            return new_context({}, None, False)
        session.epoch = next_epoch(session.epoch)
        return new_context(session.partitions_to_read(replica, monotonic_ms), session, False)

    cpdef close(self, int32_t session_id):
        cdef Session session = self.sessions.pop(session_id, None)
        if session is not None:
            session.close()

    cdef Session find(self, int32_t session_id, int32_t epoch, bint uses_topic_ids):
        cdef Session session = self.sessions.get(session_id)
        if session is None:
            raise FetchSessionIdNotFoundError(f"there is no fetch session {session_id}")
        if session.epoch != epoch:
            raise InvalidFetchSessionEpochError(
                f"fetch session {session_id} is at epoch {session.epoch}, the request at {epoch}"
            )
        if session.uses_topic_ids != uses_topic_ids:
            raise FetchSessionTopicIdError(f"fetch session {session_id} was created with other use of topic ids")
        self.sessions[session_id] = self.sessions.pop(session_id)
        return session
