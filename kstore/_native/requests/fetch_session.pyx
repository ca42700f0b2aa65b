"""Incremental fetch sessions (KIP-227): a client names its partitions once, and then only the changed ones.

A session remembers the fields of each partition's last request and what the last response said about it. Its epoch
counts the requests, so that lost and repeated ones are noticed (FetchSession.scala).

A client has all records of most partitions most of the time. In its session such a partition is *idle* and is not read
again until something changes: the client names it, records arrive, or its leader, high watermark or log start changes.
Changes without such an event (retention, a failed disk, an ACL) are found by a check of all partitions every
FULL_CHECK_MS. That check also records that an in-sync follower has fetched (rule lag-by-time). So a client may learn of
a change late, but never learns anything wrong.

Always true: each partition of a session is active, or subscribed to the changes of its log.
`server/requests/fetch_session.py` creates and evicts sessions.
"""

cimport cython
from cpython.object cimport PyObject
from cpython.sequence cimport PySequence_Fast_ITEMS
from libc.stdint cimport int32_t, int64_t
from libc.stdlib cimport qsort

from kstore._native.codec.produce_fetch cimport (
    FINAL_EPOCH,
    INITIAL_EPOCH,
    NO_SESSION,
    FetchFields,
    FetchPayload,
    FetchResult,
    encode_fetch_response,
)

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
    NOT_COMPARED = -2
    MAX_INT32 = 0x7FFFFFFF
    # The default of replica.fetch.wait.max.ms. So a change without an event reaches a client as fast as it would if
    # every fetch read all partitions.
    FULL_CHECK_MS = 500

NO_REPLICA = (-1, -1)


@cython.final
@cython.freelist(64)
cdef class FetchPartition:
    """One partition of a fetch. Within a session it also has what the last response said about it."""

    cdef int set_topic(self, object topic) except -1:
        self.topic = topic
        if topic is not None:
            self.topic_partition = self.key if self.topic_id is None else (topic, self.key[1])
        return 0

    cdef int update(self, FetchFields fields) except -1:
        self.partition = fields.partition
        self.current_leader_epoch = fields.current_leader_epoch
        self.fetch_offset = fields.fetch_offset
        self.last_fetched_epoch = fields.last_fetched_epoch
        self.log_start_offset = fields.log_start_offset
        self.max_bytes = fields.max_bytes
        self.compared_epoch = NOT_COMPARED
        return 0

    cpdef bint remember_sent(self, FetchResult result):
        """Returns True if the response has to contain the result, and remembers what it says."""
        cdef bint is_used = result.error_code == 0 and result.diverging_epoch is None
        cdef bint has_changed = (
            not is_used
            or result.size > 0
            or result.preferred_read_replica >= 0
            or result.high_watermark != self.sent_high_watermark
            or result.log_start_offset != self.sent_log_start_offset
        )
        # After an error the partition is sent again even if nothing else changes. A follower that diverges ignores
        # everything else in the response (rule divergence-check).
        self.sent_high_watermark = result.high_watermark if is_used else -1
        self.sent_log_start_offset = result.log_start_offset if is_used else -1
        return has_changed


cdef FetchPartition new_partition(topic, topic_id, tuple key, FetchFields fields):
    cdef FetchPartition partition = FetchPartition.__new__(FetchPartition)
    partition.key = key
    partition.topic_id = topic_id
    partition.sent_high_watermark = partition.sent_log_start_offset = -1
    partition.set_topic(topic)
    partition.update(fields)
    return partition


cdef int compare_order(const void *first, const void *second) noexcept nogil:
    cdef int64_t difference = (
        (<FetchPartition>(<PyObject **>first)[0]).order - (<FetchPartition>(<PyObject **>second)[0]).order
    )
    return (difference > 0) - (difference < 0)


cpdef int32_t next_epoch(int32_t epoch) noexcept:
    return 1 if epoch == MAX_INT32 else epoch + 1


@cython.final
cdef class Session:
    """The partitions of one client. `replica` is (broker id, broker epoch) of a follower, or NO_REPLICA."""

    def __init__(
        self, int32_t id, dict partitions not None, *, tuple replica not None, dict subscriptions not None,
        bint uses_topic_ids, int64_t monotonic_ms,
    ):
        self.id = id
        self.epoch = next_epoch(INITIAL_EPOCH)
        self.partitions = partitions
        self.listed = []
        self.changes = []
        self.replica = replica
        self.is_follower = replica != NO_REPLICA
        self.subscriptions = subscriptions
        self.uses_topic_ids = uses_topic_ids
        self.created_ms = self.used_ms = self.fully_checked_ms = monotonic_ms
        for partition in partitions.values():
            self.move_to_end(partition)
        self.activate_all()

    cdef int on_request(self, tuple replica, int64_t monotonic_ms) except -1:
        self.epoch = next_epoch(self.epoch)
        self.used_ms = monotonic_ms
        if replica != self.replica:
            self.replica = replica
            self.fully_checked_ms = monotonic_ms - FULL_CHECK_MS
        return self.check_all_if_due(monotonic_ms)

    cdef int check_all_if_due(self, int64_t monotonic_ms) except -1:
        if monotonic_ms - self.fully_checked_ms >= FULL_CHECK_MS:
            self.fully_checked_ms = monotonic_ms
            self.activate_all()
        return 0

    cdef int update(self, topic, topic_id, tuple key, FetchFields fields) except -1:
        cdef FetchPartition partition = self.partitions.get(key)
        if partition is None:
            partition = self.partitions[key] = new_partition(topic, topic_id, key, fields)
            self.move_to_end(partition)
        else:
            partition.update(fields)
        return self.activate(partition)

    cdef int activate(self, FetchPartition partition) except -1:
        """Makes the next fetch read the partition, because it may have changed."""
        partition.is_active = True
        if not partition.is_listed:
            partition.is_listed = True
            self.listed.append(partition)
        return 0

    cdef int notify(self, FetchPartition partition) except -1:
        """Activates a subscribed partition. That ends the subscription of a consumer that does not wait."""
        self.activate(partition)
        if self.delayed_fetch is None and not self.is_follower:
            # A consumer's next fetch subscribes again. So the many sessions without a client are notified once.
            self.unsubscribe(partition)
            partition.found = None
        return 0

    cdef int add_change(self, FetchPartition partition) except -1:
        if not partition.is_changed:
            partition.is_changed = True
            self.changes.append(partition)
        return 0

    cdef list take_changes(self):
        cdef FetchPartition partition
        cdef list changes = self.changes
        self.changes = []
        for partition in changes:
            partition.is_changed = False
        return changes

    cdef int activate_all(self) except -1:
        for partition in self.partitions.values():
            self.activate(partition)
        return 0

    cpdef list active(self):
        """The partitions to read, in their order. All others are idle."""
        cdef FetchPartition partition
        cdef list active = []
        for partition in self.listed:
            partition.is_listed = partition.is_active and not partition.is_forgotten
            if partition.is_listed:
                active.append(partition)
        if len(active) > 1:
            qsort(PySequence_Fast_ITEMS(active), len(active), sizeof(PyObject *), compare_order)
        self.listed = active[:]
        return active

    cdef int forget(self, tuple key) except -1:
        cdef FetchPartition partition = self.partitions.pop(key, None)
        if partition is not None:
            self.unsubscribe(partition)
            partition.is_forgotten = True
        return 0

    cpdef void move_to_end(self, FetchPartition partition):
        """Reads a partition that had data last next time, so that the size limit starves no partition."""
        partition.order = self.next_order
        self.next_order += 1

    cpdef int deactivate(self, FetchPartition partition) except -1:
        """Marks the partition as idle, so that it is not read until it changes."""
        partition.available = 0  # it adds nothing to the sum of a waiting fetch
        if self.is_closed:
            return 0
        partition.is_active = False
        return self.subscribe(partition)

    cpdef int subscribe(self, FetchPartition partition) except -1:
        if partition.subscriber is not None or partition.is_forgotten or self.is_closed:
            return 0
        cdef list subscribed = self.subscriptions.get(partition.topic_partition)
        if subscribed is None:
            subscribed = self.subscriptions[partition.topic_partition] = []
        partition.subscriber, partition.slot = self, len(subscribed)
        subscribed.append(partition)
        return 0

    cdef int unsubscribe(self, FetchPartition partition) except -1:
        """The last subscription of the partition takes the place of this one."""
        if partition.subscriber is None:
            return 0
        cdef list subscribed = self.subscriptions[partition.topic_partition]
        cdef FetchPartition last = subscribed.pop()
        if last is not partition:
            last.slot = partition.slot
            subscribed[last.slot] = last
        elif not subscribed:
            del self.subscriptions[partition.topic_partition]
        partition.subscriber = None
        return 0

    cdef int close(self) except -1:
        for partition in self.partitions.values():
            self.unsubscribe(partition)
        # A fetch of this session learns of no change any more. So it has to read all partitions.
        self.is_closed = True
        self.activate_all()
        fetch, self.delayed_fetch = self.delayed_fetch, None
        if fetch is not None:
            fetch.on_session_closed()
        return 0


@cython.final
@cython.freelist(64)
cdef class FetchContext:
    """The partitions to read for one fetch, and its session, if it has one already."""

    cpdef list in_order(self):
        return list(self.partitions.values()) if self.session is None else self.session.active()

    @property
    def is_empty(self):
        """True if the fetch names no partition at all."""
        return self.session is None and not self.partitions


cdef FetchContext new_context(dict partitions, Session session, bint may_create_session):
    cdef FetchContext context = FetchContext.__new__(FetchContext)
    context.partitions = partitions
    context.session = session
    context.may_create_session = may_create_session
    return context


cdef dict requested_partitions(list topics):
    cdef FetchFields fields
    cdef dict partitions = {}
    for topic, topic_id, requested in topics:
        name = topic if topic_id is None else topic_id
        for fields in requested:
            key = (name, fields.partition)
            partitions[key] = new_partition(topic, topic_id, key, fields)
    return partitions


cdef class FetchSessionCacheCore:
    """The sessions of all clients, and the decision whether a request continues one of them."""

    def __init__(self):
        self.sessions = {}
        self.subscriptions = {}

    cpdef open_or_refuse(self, FetchPayload payload, int32_t correlation_id, int version, int64_t monotonic_ms):
        """Opens the session of a request. Returns the response if the client's session is not the one here."""
        try:
            return self.open(
                payload.session_id, payload.session_epoch, payload.topics, payload.forgotten,
                version >= TOPIC_IDS_FROM, monotonic_ms, payload.replica(),
            )
        except KafkaError as error:
            return encode_fetch_response(
                correlation_id, version, throttle_time_ms=0, error_code=error.code, session_id=NO_SESSION, topics=[]
            )

    cpdef FetchContext open(
        self, int32_t session_id, int32_t epoch, list topics, list forgotten, bint uses_topic_ids,
        int64_t monotonic_ms, tuple replica=NO_REPLICA
    ):
        cdef FetchFields fields
        cdef Session session
        if epoch == INITIAL_EPOCH or epoch == FINAL_EPOCH:
            self.close(session_id)
            return new_context(requested_partitions(topics), session=None, may_create_session=epoch == INITIAL_EPOCH)
        session = self.find(session_id, epoch, uses_topic_ids)
        for topic, topic_id, requested in topics:
            name = topic_id if uses_topic_ids else topic
            for fields in requested:
                session.update(topic, topic_id, (name, fields.partition), fields)
        for topic, topic_id, indexes in forgotten:
            for index in indexes:
                session.forget((topic_id if uses_topic_ids else topic, index))
        if not session.partitions:
            self.close(session_id)
            return new_context({}, session=None, may_create_session=False)
        session.on_request(replica, monotonic_ms)
        return new_context(None, session, may_create_session=False)

    cpdef close(self, int32_t session_id):
        """Closes a session, if it exists."""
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
