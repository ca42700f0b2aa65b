"""A follower's next request to one leader, and the appends from its response (AbstractFetcherThread.scala).

A request names only the partitions that changed. A response only counts for partitions that have not changed since the
request: the same leader epoch and the same offset (rule no-later-epoch). `replica/fetcher.py` explains the fields, and
has the rare steps: errors, truncation, throttles and waits for the disk.
"""

cimport cython
from libc.stdint cimport INT32_MAX, int32_t, int64_t

from kstore._native.codec.follower_fetch cimport (
    FetchedPartition,
    FollowerFetchRequest,
    FollowerFetchResponse,
    RequestedPartition,
)
from kstore._native.log.log cimport LogCore
from kstore._native.replica.partition cimport PartitionCore

from kstore._native.replica.leader import NEVER_MS
from kstore.errors import FetchSessionIdNotFoundError
from kstore.model import ZERO_UUID

cpdef enum:
    # How often the log starts are checked: retention moves them, and the leader has to know (rule offset-order).
    LOG_START_CHECK_MS = 1000
    # The longest wait of a request while a partition waits for the disk or partitions are being added, because only the
    # next request can fetch them.
    DISK_WAIT_MS = 20

cdef enum:
    NO_SESSION = 0
    FULL = 0


@cython.final
cdef class FetchSession:
    """A follower's side of an incremental fetch session (KIP-227, FetchSessionHandler.java).

    The first request is full and creates the session, if the leader has room for one. After an error the next request
    is full again and closes the old session. `partitions` is what the leader has in its session once the request in
    flight has arrived.
    """

    def __cinit__(self):
        self.partitions = {}

    cdef RequestedPartition request(self, FollowerFetchRequest request, object key, RequestedPartition wanted):
        """Names a partition in the request, unless the leader has these fields already. Returns the session's entry."""
        cdef RequestedPartition known = self.partitions.get(key)
        if known is not None and known.topic_id != wanted.topic_id:
            request.forget(known)  # The topic was deleted and created again with another id.
        elif (
            known is not None
            and known.offset == wanted.offset
            and known.leader_epoch == wanted.leader_epoch
            and known.last_fetched_epoch == wanted.last_fetched_epoch
            and known.log_start_offset == wanted.log_start_offset
        ):
            return known
        self.partitions[key] = wanted
        request.name(wanted)
        return wanted

    cdef int forget(self, FollowerFetchRequest request, object key) except -1:
        cdef RequestedPartition known = self.partitions.pop(key, None)
        return 0 if known is None else request.forget(known)

    def ask_again(self, key):
        """Makes the next request name a partition even if it has not changed, because its response was not used."""
        cdef RequestedPartition known = self.partitions.get(key)
        if known is not None:
            known.offset = -1

    cpdef void on_response(self, int32_t session_id):
        """Advances the session after a successful response, which had `session_id`."""
        if session_id == NO_SESSION:
            self.id, self.epoch = NO_SESSION, FULL
        elif self.epoch == FULL:
            self.id, self.epoch = session_id, 1
        else:
            self.epoch = 1 if self.epoch == INT32_MAX else self.epoch + 1

    def on_error(self, int error_code=-1):
        """Resets the session after a failed or cancelled request, or when no partition is left to fetch."""
        if error_code == FetchSessionIdNotFoundError.code:
            self.id = NO_SESSION
        self.epoch = FULL


@cython.final
cdef class PartitionFetchState:
    """From which offset a partition is fetched, and in which leader epoch. `lag` is the number of records behind the
    leader's high watermark, -1 while unknown.

    On a full disk `leader_start` is the leader's log start at `bounds_asked_ms`, -1 before. `reports_start` is true
    from a move of that start until the leader has got a fetch with the follower's new one.

    `kept` is a response that is applied again after a wait for the disk. `requested` is the session's entry if the
    request in flight fetches the partition with this state, otherwise None.
    """

    def __cinit__(self, int32_t leader_epoch, int64_t offset):
        self.leader_epoch = leader_epoch
        self.offset = offset
        self.lag = self.leader_start = -1
        self.bounds_asked_ms = NEVER_MS


cdef class FetcherCore:
    def __cinit__(self):
        self.topic_names = {}

    @property
    def has_other_work(self):
        """True if log bounds may have to be requested, or files be synced, before the next fetch."""
        return self._wants_bounds or bool(self._blocked) or bool(self._unflushed)

    # --- the request ---

    def fetch_request(self, *, int64_t broker_epoch, int64_t monotonic_ms):
        """The next request, or None if no partition may be fetched now."""
        cdef PartitionFetchState state
        cdef PartitionCore partition
        cdef FetchSession session = self._session
        cdef FollowerFetchRequest request = self.new_request(broker_epoch, monotonic_ms)
        if session.epoch == FULL:
            session.partitions = {}
            self.topic_names = {}
            self._changed = dict.fromkeys(self.fetch_states)
        elif monotonic_ms - self.log_starts_checked_ms >= LOG_START_CHECK_MS:
            self.check_log_starts(monotonic_ms)
        cdef dict changed = self._changed
        self._changed = {}
        self._added.clear()
        for key in changed:
            state = self.fetch_states.get(key)
            partition = None if state is None else self._partitions(key)
            if partition is None or not self.may_fetch(partition, state, monotonic_ms):
                if state is not None:
                    self._changed[key] = None  # check it again for the next request
                    state.requested = None
                session.forget(request, key)
                continue
            if state.reports_start:
                self._start_reports[key] = state
            state.requested = session.request(request, key, self.wanted(partition, state))
        if not session.partitions:
            # Reset the empty session. The leader may still have it, and the next full request closes it.
            session.on_error()
            return None
        return request

    cdef FollowerFetchRequest new_request(self, int64_t broker_epoch, int64_t monotonic_ms):
        cdef FollowerFetchRequest request = FollowerFetchRequest.__new__(FollowerFetchRequest)
        request.replica_id = self.broker_id
        request.replica_epoch = broker_epoch
        request.session_id = self._session.id
        request.session_epoch = self._session.epoch
        request.min_bytes = self.limits.min_bytes
        request.max_bytes = self.limits.response_max_bytes
        request.partition_max_bytes = self.limits.max_bytes
        request.max_wait_ms = self.limits.wait_max_ms
        if (self._on_disk or monotonic_ms < self.short_waits_until_ms) and request.max_wait_ms > DISK_WAIT_MS:
            request.max_wait_ms = DISK_WAIT_MS
        self.has_long_wait = request.max_wait_ms > DISK_WAIT_MS
        return request

    cdef bint may_fetch(self, PartitionCore partition, PartitionFetchState state, int64_t monotonic_ms) except -1:
        key = partition.topic_partition
        if state.needs_bounds or monotonic_ms < state.delayed_until_ms:
            return False
        if self._unflushed or self._blocked or self._on_disk:
            if key in self._unflushed or key in self._blocked or key in self._on_disk:
                return False
        if partition.log.log_dir.space.is_full and not state.reports_start:
            self.on_full_disk(state, monotonic_ms)
            return False
        if partition.log.has_follower_throttle and state.lag != 0:
            return not self.is_throttled(partition, monotonic_ms)
        return True

    cdef RequestedPartition wanted(self, PartitionCore partition, PartitionFetchState state):
        cdef RequestedPartition wanted = RequestedPartition.__new__(RequestedPartition)
        topic, wanted.partition = <tuple>partition.topic_partition
        wanted.topic_id = partition.log.topic_id or ZERO_UUID
        wanted.leader_epoch = state.leader_epoch
        wanted.offset = state.offset
        wanted.last_fetched_epoch = partition.log.leader_epoch_cache.latest_epoch
        wanted.log_start_offset = partition.log.log_start_offset
        self.topic_names[wanted.topic_id] = topic
        return wanted

    cdef int check_log_starts(self, int64_t monotonic_ms) except -1:
        cdef RequestedPartition requested
        cdef PartitionCore partition
        self.log_starts_checked_ms = monotonic_ms
        for key, requested in self._session.partitions.items():
            partition = self._partitions(key)
            if partition is not None and partition.log.log_start_offset != requested.log_start_offset:
                self._changed[key] = None
        return 0

    # --- the response ---

    def on_fetch_response(self, FollowerFetchResponse response not None, *, int64_t now_ms, int64_t monotonic_ms):
        """Appends the records of the response, or truncates the logs. Returns the effects."""
        cdef FetchedPartition data
        cdef PartitionFetchState state
        cdef RequestedPartition requested
        cdef PartitionCore partition
        cdef list effects = []
        self.last_response_ms = monotonic_ms
        if response.error_code:
            self.on_fetch_error(response.error_code, monotonic_ms)
            return ()
        self._session_errors = 0
        self._session.on_response(response.session_id)
        for data in response.partitions:
            partition = self._partitions((self.topic_names.get(data.topic_id), data.partition_index))
            if partition is None:
                continue
            key = partition.topic_partition
            state = self.fetch_states.get(key)
            requested = None if state is None else state.requested
            if requested is None:
                continue
            if requested.topic_id != data.topic_id:
                continue  # The response is for an earlier topic of this name.
            if state.offset != requested.offset or partition.leader_epoch != state.leader_epoch:
                continue
            for effect in self.apply(partition, state, data, now_ms, monotonic_ms):
                effects.append(effect)
            if self._session.epoch == FULL and data.records and key in self.fetch_states:
                # Fetch it last next time, so that the size limit of a response starves no partition. Within a session
                # the leader does this.
                self.fetch_states[key] = self.fetch_states.pop(key)
        if self._start_reports:
            self.end_start_reports()
        return tuple(effects)

    cpdef tuple apply(
        self, PartitionCore partition, PartitionFetchState state, FetchedPartition data, int64_t now_ms,
        int64_t monotonic_ms,
    ):
        """Applies the response for one partition. Never raises, because one partition must not stop the others."""
        if data.error_code:
            self._changed[partition.topic_partition] = None
            self.on_partition_error(partition, state, data.error_code, monotonic_ms)
            return ()
        try:
            if data.diverging_epoch < 0 or data.diverging_end_offset < 0:
                return self.append(partition, state, data, now_ms, monotonic_ms)
            # Truncate to the diverging epoch and ignore the rest of this partition's response (rule divergence-check).
            self.truncate(partition, state, data, now_ms)
        except Exception as error:
            self.on_append_error(partition, state, data, error, monotonic_ms)
        self._changed[partition.topic_partition] = None
        return ()

    cdef tuple append(
        self, PartitionCore partition, PartitionFetchState state, FetchedPartition data, int64_t now_ms,
        int64_t monotonic_ms,
    ):
        cdef LogCore log = partition.log
        cdef int64_t start_offset = log.log_start_offset
        if state.offset != log.log_end_offset:
            raise AssertionError(f"{log} was fetched from {state.offset}, not from its end")
        records = b"" if not data.records or log.log_dir.space.is_full else data.records
        effects = partition.append_as_follower(
            records, state.leader_epoch, data.high_watermark, data.log_start_offset, now_ms, False
        )
        # Many responses have only a new high watermark, which changes nothing for the next request.
        if data.records or state.reports_start or log.has_follower_throttle or log.log_start_offset != start_offset:
            self._changed[partition.topic_partition] = None
        state.offset = log.log_end_offset
        state.reports_start &= log.log_start_offset != start_offset
        state.lag = max(0, data.high_watermark - state.offset)
        if log.needs_flush():
            self._unflushed[partition.topic_partition] = partition
            self._changed[partition.topic_partition] = None
        self.bytes_in += len(records)
        if log.has_follower_throttle:
            self.count_for_throttle(partition, len(records), monotonic_ms)
        return effects
