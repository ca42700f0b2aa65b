"""Incremental fetch sessions (KIP-227): a client names its partitions once, and then only the changed ones.

A session remembers the fields of each partition's last request and what the last response said about it. Its epoch
counts the requests, so that lost and repeated ones are noticed (FetchSession.scala).

A client has all records of most partitions most of the time. In its session such a partition is *idle* and is not read
again until something changes: the client names it, records arrive, or its leader, high watermark or log start changes.
Changes without such an event (retention, a failed disk, an ACL) are found by a check of all partitions every
FULL_CHECK_MS. That check also records that an in-sync follower has fetched (rule lag-by-time). So a client may learn of
a change late, but never learns anything wrong.

A full fetch has a session too, without an id and with all partitions active. Its connection keeps it for the next full
fetch, which mostly names the same partitions.

Always true: each partition of a session is active, or watches its log.
`fetch_session.py` gives sessions their ids, and evicts them.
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
    FetchOffsets,
    FetchPayload,
    FetchResult,
)
from kstore._native.lists cimport push, shorten, take
from kstore.replica.prefetch cimport PREFETCHED, prefetch, prefetch_partitions
from kstore.server.waiting.watchers cimport ALTERED, APPENDED, COMMITTED, LEADER_CHANGED, Change, Waiter, Watch

from kstore.errors import FetchSessionIdNotFoundError, FetchSessionTopicIdError, InvalidFetchSessionEpochError

# `cpdef` makes these constants visible to Python too.
cpdef enum:
    NOT_COMPARED = -2
    MAX_INT32 = 0x7FFFFFFF
    # The default of replica.fetch.wait.max.ms. So a change without an event reaches a client as fast as it would if
    # every fetch read all partitions.
    FULL_CHECK_MS = 500

cdef enum:
    # Up to so many partitions are sorted by insertion. Most of them are in order already.
    FEW = 64


@cython.final
cdef class SessionTopic:
    """One topic of a session."""


@cython.final
cdef class FetchPartition(Watch):
    """One partition of a session: what the client asks for, what the last read found, and what the client knows."""

    def __init__(self):
        raise TypeError("a FetchPartition is part of a session")

    @property
    def topic(self):
        return self.of_topic.name

    @property
    def topic_id(self):
        return self.of_topic.topic_id

    @property
    def partition(self):
        return self.asked.partition

    @property
    def current_leader_epoch(self):
        return self.asked.current_leader_epoch

    @property
    def fetch_offset(self):
        return self.asked.fetch_offset

    @property
    def log_start_offset(self):
        return self.asked.log_start_offset

    cdef Waiter on_change(self, Change change, int64_t offset):
        cdef FetchSession session = self.session
        cdef bint is_unread = self.is_active and not session.users
        session.activate(self)
        if change == ALTERED or change == LEADER_CHANGED:
            self.found = None  # Its role may have ended.
            return session.waiting_fetch if change == LEADER_CHANGED else None
        if is_unread and not (session.is_follower and session.id != NO_SESSION):
            # The next fetch watches it again. So the many sessions without a client cost later appends nothing.
            self.unsubscribe()
        # A follower reads up to the log end, and a consumer sees nothing of an append before its commit.
        if session.waiting_fetch is None or change != (APPENDED if self.wants_appends else COMMITTED):
            return None
        session.add_change(self)
        return session.waiting_fetch

    cdef int unsubscribe(self) except -1:
        self.found = None
        return self.leave()

    cdef int set_result(self, FetchResult result) except -1:
        self.result = result
        self.offsets = FetchOffsets(
            result.high_watermark, result.last_stable_offset, result.log_start_offset, result.size
        )
        return 0

    cdef bint remember_sent(self) noexcept:
        """Returns True if an incremental response has to contain the result, and remembers what it says."""
        cdef bint is_used = self.result is None or (self.result.error_code == 0 and self.result.diverging_epoch is None)
        cdef bint has_changed = (
            not is_used
            or self.offsets.size > 0
            or (self.result is not None and self.result.preferred_read_replica >= 0)
            or self.offsets.high_watermark != self.sent_high_watermark
            or self.offsets.log_start_offset != self.sent_log_start_offset
        )
        # After an error the partition is sent again even if nothing else changes. A follower that diverges ignores
        # everything else in the response (rule divergence-check).
        self.sent_high_watermark = self.offsets.high_watermark if is_used else -1
        self.sent_log_start_offset = self.offsets.log_start_offset if is_used else -1
        return has_changed


cdef int compare_order(const void *first, const void *second) noexcept nogil:
    cdef int64_t difference = (
        (<FetchPartition>(<PyObject **>first)[0]).order - (<FetchPartition>(<PyObject **>second)[0]).order
    )
    return (difference > 0) - (difference < 0)


cdef void sort_by_order(PyObject **partitions, Py_ssize_t count) noexcept:
    cdef Py_ssize_t slot, place
    cdef PyObject *moved
    if count > FEW:
        qsort(partitions, count, sizeof(PyObject *), compare_order)
        return
    for slot in range(1, count):
        moved, place = partitions[slot], slot
        while place > 0 and (<FetchPartition>partitions[place - 1]).order > (<FetchPartition>moved).order:
            partitions[place], place = partitions[place - 1], place - 1
        partitions[place] = moved


cpdef int32_t next_epoch(int32_t epoch) noexcept:
    return 1 if epoch == MAX_INT32 else epoch + 1


@cython.final
cdef class FetchSession:
    """The partitions of one client."""

    def __cinit__(self, bint uses_topic_ids, bint is_follower):
        self.uses_topic_ids, self.is_follower = uses_topic_ids, is_follower
        self.topics, self.listed, self.changes, self.sent_topics = {}, [], [], []

    def begin(self, int32_t id, int64_t monotonic_ms):
        """Makes it a session that the client knows."""
        self.id, self.epoch = id, next_epoch(INITIAL_EPOCH)
        self.created_ms = self.used_ms = self.moved_ms = self.fully_checked_ms = monotonic_ms

    @property
    def partitions(self):
        cdef SessionTopic topic
        cdef FetchPartition each
        return [each for topic in self.topics.values() for each in topic.partitions.values() if not each.is_forgotten]

    def active(self):
        """The partitions that the next fetch reads. All others are idle."""
        return [each for each in self.listed if (<FetchPartition>each).is_active]

    # --- the partitions of a request ---

    cdef int take_partitions(self, FetchPayload payload) except -1:
        cdef FetchFields fields
        cdef FetchPartition partition
        cdef SessionTopic topic = None
        cdef int32_t topic_slot = -1
        self.replica_id = max(payload.replica_id, -1)
        self.replica_epoch = -1 if payload.replica_id < 0 else payload.replica_epoch
        for fields in (<FetchFields *>payload.partitions.items)[: payload.partitions.count]:
            if fields.topic != topic_slot:
                topic_slot, topic = fields.topic, self.topic_for(payload.keys[fields.topic])
            partition = topic.partitions.get(fields.partition)
            if partition is None:
                partition = topic.partitions[fields.partition] = FetchPartition.__new__(FetchPartition)
                partition.session, partition.of_topic, partition.wants_appends = self, topic, self.is_follower
                partition.is_forgotten = True
            if partition.is_forgotten:
                partition.is_forgotten = False
                partition.sent_high_watermark = partition.sent_log_start_offset = -1
                self.move_to_end(partition)
                self.size += 1
            partition.asked, partition.compared_epoch = fields, NOT_COMPARED
            self.activate(partition)
        return 0

    cdef int take_forgotten(self, FetchPayload payload) except -1:
        cdef FetchFields fields
        cdef SessionTopic topic
        for fields in (<FetchFields *>payload.forgotten_partitions.items)[: payload.forgotten_partitions.count]:
            topic = self.topics.get(payload.forgotten_keys[fields.topic])
            if topic is not None:
                self.forget(topic.partitions.get(fields.partition))
        return 0

    cdef int replace_partitions(self, FetchPayload payload) except -1:
        """Takes the partitions of a full fetch, in its order, and drops all others."""
        cdef FetchPartition partition
        for partition in self.listed:
            partition.is_listed = partition.is_active = False
        shorten(self.listed, 0)
        self.take_partitions(payload)
        if self.size > len(self.listed):
            for partition in self.partitions:
                if not partition.is_listed:
                    self.forget(partition)
            self.drop_forgotten()
        return 0

    cdef SessionTopic topic_for(self, object key):
        cdef SessionTopic topic = self.topics.get(key)
        if topic is None:
            topic = self.topics[key] = SessionTopic.__new__(SessionTopic)
            topic.key, topic.partitions = key, {}
            topic.name, topic.topic_id = (None, key) if self.uses_topic_ids else (key, None)
        return topic

    cdef int forget(self, FetchPartition partition) except -1:
        """`partition` may be None."""
        if partition is not None and not partition.is_forgotten:
            partition.is_forgotten, partition.is_active, partition.result = True, False, None
            partition.unsubscribe()
            self.size -= 1
        return 0

    cdef int drop_forgotten(self) except -1:
        cdef SessionTopic topic
        cdef FetchPartition partition
        for topic in list(self.topics.values()):
            for partition in [each for each in topic.partitions.values() if (<FetchPartition>each).is_forgotten]:
                del topic.partitions[partition.asked.partition]
            if not topic.partitions:
                del self.topics[topic.key]
        return 0

    # --- active and idle partitions ---

    cdef int check_all_if_due(self, int64_t monotonic_ms) except -1:
        if monotonic_ms - self.fully_checked_ms < FULL_CHECK_MS:
            return 0
        self.fully_checked_ms = monotonic_ms
        self.drop_forgotten()
        for partition in self.partitions:
            self.activate(partition)
        return 0

    cdef int activate(self, FetchPartition partition) except -1:
        """Makes the next fetch read the partition, because it may have changed."""
        partition.is_active = True
        if not partition.is_listed:
            push(self.listed, partition)
            partition.is_listed, partition.has_result = True, False
        return 0

    cdef void deactivate(self, FetchPartition partition) noexcept:
        """Marks a partition that was `found` as idle, so that it is not read until it changes."""
        partition.is_active = False
        partition.available = 0  # it adds nothing to the sum of a waiting fetch

    cdef void move_to_end(self, FetchPartition partition) noexcept:
        """Reads a partition that had data last next time, so that the size limit starves no partition."""
        partition.order = self.next_order
        self.next_order += 1

    cdef int add_change(self, FetchPartition partition) except -1:
        if not partition.is_changed:
            push(self.changes, partition)
            partition.is_changed = True
        return 0

    cdef FetchPartition take_change(self):
        """None if no change is left."""
        if not self.changes:
            return None
        cdef FetchPartition partition = <FetchPartition>take(self.changes, len(self.changes) - 1)
        partition.is_changed = False
        return partition

    cdef int arrange(self) except -1:
        """Leaves the active partitions in `listed`, in their order. A full fetch has that of its request."""
        cdef PyObject **listed = PySequence_Fast_ITEMS(self.listed)
        cdef Py_ssize_t slot, kept = 0
        for slot in range(len(self.listed)):
            if (<FetchPartition>listed[slot]).is_active:
                listed[kept], listed[slot] = listed[slot], listed[kept]
                kept += 1
            else:
                (<FetchPartition>listed[slot]).is_listed = False
        shorten(self.listed, kept)
        if self.id != NO_SESSION:
            sort_by_order(listed, kept)
        return 0

    cdef void prefetch_from(self, Py_ssize_t first_slot) noexcept:
        cdef PyObject *found[PREFETCHED]
        cdef PyObject **listed = PySequence_Fast_ITEMS(self.listed) + first_slot
        cdef Py_ssize_t number, count = min(len(self.listed) - first_slot, <Py_ssize_t>PREFETCHED)
        for number in range(count):
            prefetch(listed[number], sizeof(FetchPartition))
            found[number] = <PyObject *>(<FetchPartition>listed[number]).found
        prefetch_partitions(found, count)

    cpdef close(self):
        """Drops all partitions, as soon as no fetch uses them. May be called twice."""
        cdef SessionTopic topic
        self.is_closed = True
        if self.users:
            return
        for topic in self.topics.values():
            for partition in topic.partitions.values():
                self.forget(partition)
            topic.partitions.clear()
        self.topics, self.listed, self.changes, self.free_fetch = {}, [], [], None


cdef class FetchSessionCacheCore:
    """The sessions of all clients, and the decision whether a request continues one of them."""

    def __init__(self):
        self.sessions = {}

    cpdef FetchSession open(self, FetchPayload payload, int64_t monotonic_ms, FetchSession previous=None):
        """The session of a request, with its partitions. `previous` is that of the connection's last full fetch.

        Raises KafkaError if the client's session is not the one here.
        """
        cdef bint is_follower = payload.replica_id >= 0
        if payload.session_epoch != INITIAL_EPOCH and payload.session_epoch != FINAL_EPOCH:
            return self.resume(payload, monotonic_ms)
        self.close(payload.session_id)
        if previous is None or previous.users or previous.is_closed or previous.id != NO_SESSION:
            previous = FetchSession(payload.uses_topic_ids, is_follower)
        elif previous.uses_topic_ids != payload.uses_topic_ids or previous.is_follower != is_follower:
            previous = FetchSession(payload.uses_topic_ids, is_follower)
        previous.replace_partitions(payload)
        return previous

    cdef FetchSession resume(self, FetchPayload payload, int64_t monotonic_ms):
        cdef FetchSession session = self.sessions.get(payload.session_id)
        if session is None:
            raise FetchSessionIdNotFoundError(f"there is no fetch session {payload.session_id}")
        if session.epoch != payload.session_epoch:
            raise InvalidFetchSessionEpochError(
                f"fetch session {session.id} is at epoch {session.epoch}, the request at {payload.session_epoch}"
            )
        if session.uses_topic_ids != payload.uses_topic_ids:
            raise FetchSessionTopicIdError(f"fetch session {session.id} cannot switch between topic names and ids")
        cdef int32_t replica_id = session.replica_id
        cdef int64_t replica_epoch = session.replica_epoch
        session.take_partitions(payload)
        session.take_forgotten(payload)
        if not session.size:
            self.close(session.id)
            return FetchSession(session.uses_topic_ids, session.is_follower)
        session.epoch, session.used_ms = next_epoch(session.epoch), monotonic_ms
        if replica_id != session.replica_id or replica_epoch != session.replica_epoch:
            session.fully_checked_ms = monotonic_ms - FULL_CHECK_MS
        session.check_all_if_due(monotonic_ms)
        if monotonic_ms - session.moved_ms >= FULL_CHECK_MS:
            session.moved_ms = monotonic_ms
            self.sessions[session.id] = self.sessions.pop(session.id)
        return session

    cpdef close(self, int32_t session_id):
        """Closes a session, if it exists."""
        cdef FetchSession session = self.sessions.pop(session_id, None)
        if session is not None:
            session.close()
