"""A follower's next request to one leader, and the appends from its response (AbstractFetcherThread.scala).

A request names only the partitions that changed. A response only counts for partitions that have not changed since the
request: the same leader epoch and the same offset (rule no-later-epoch). Its appends have three passes, as those of
a Produce request.

`fetcher.py` explains the fields, and has the rare steps: errors, truncation, throttles and waits for the disk.
"""

cimport cython
from cpython.dict cimport PyDict_GetItem
from cpython.object cimport PyObject
from cpython.ref cimport Py_DECREF, Py_INCREF
from libc.stdint cimport INT32_MAX, int32_t, int64_t, uint8_t

from kstore._native.checks.odd_batches cimport find_odd
from kstore._native.codec.follower_fetch cimport (
    FetchedFields,
    FetchedPartition,
    FollowerFetchRequest,
    FollowerFetchResponse,
    RequestedPartition,
)
from kstore._native.codec.produce_fetch cimport INITIAL_EPOCH, NO_SESSION
from kstore._native.libkstore cimport KS_BATCH_HEADER_SIZE, KS_BATCH_LEADER_EPOCH, ks_load32
from kstore._native.lists cimport keep_spare, push, shorten, take_spare
from kstore._native.log.appends cimport MAX_APPENDS, write_and_finish
from kstore._native.log.log cimport LogCore
from kstore.replica.partition_core cimport PartitionCore
from kstore.replica.prefetch cimport PREFETCHED, prefetch, prefetch_appends, prefetch_partitions

from kstore.errors import FetchSessionIdNotFoundError
from kstore.model import ZERO_UUID
from kstore.replica.leader_core import NEVER_MS

cpdef enum:
    # How often the log starts are checked: retention moves them, and the leader has to know (rule offset-order).
    LOG_START_CHECK_MS = 1000
    # The longest wait of a request while a partition waits for the disk or partitions are being added, because only the
    # next request can fetch them.
    DISK_WAIT_MS = 20


@cython.final
cdef class FollowerSession:
    """A follower's side of an incremental fetch session (KIP-227, FetchSessionHandler.java).

    The first request is full and creates the session, if the leader has room for one. After an error the next request
    is full again and closes the old session. `partitions` is what the leader has in its session once the request in
    flight has arrived. `states` finds their states by topic id and number, as a response names them.
    """

    def __cinit__(self):
        self.clear()

    cdef int clear(self) except -1:
        self.partitions, self.states = {}, {}
        return 0

    cdef int enter(self, FollowerFetchRequest request, PartitionFetchState state, bytes topic_id) except -1:
        """Gives the state its entry in the session. A new entry differs from each offset, so a request names it."""
        cdef RequestedPartition known = self.partitions.get(state.topic_partition)
        if known is None or known.topic_id != topic_id:
            self.forget(request, state.topic_partition)  # The topic may have been created again with another id.
            known = self.partitions[state.topic_partition] = RequestedPartition.__new__(RequestedPartition)
            known.topic_id, known.partition, known.offset = topic_id, state.topic_partition[1], -1
        self.states.setdefault(topic_id, {})[known.partition] = state
        state.requested = known
        return 0

    cdef int forget(self, FollowerFetchRequest request, object key) except -1:
        cdef RequestedPartition known = self.partitions.pop(key, None)
        if known is None:
            return 0
        # Topics without an id share their entries.
        cdef dict of_topic = self.states.setdefault(known.topic_id, {})
        of_topic.pop(known.partition, None)
        if not of_topic:
            del self.states[known.topic_id]
        return request.forget(known)

    def ask_again(self, key):
        """Makes the next request name a partition even if it has not changed, because its response was not used."""
        cdef RequestedPartition known = self.partitions.get(key)
        if known is not None:
            known.offset = -1

    cpdef void on_response(self, int32_t session_id):
        """Advances the session after a successful response, which had `session_id`."""
        if session_id == NO_SESSION:
            self.id, self.epoch = NO_SESSION, INITIAL_EPOCH
        elif self.epoch == INITIAL_EPOCH:
            self.id, self.epoch = session_id, 1
        else:
            self.epoch = 1 if self.epoch == INT32_MAX else self.epoch + 1

    def on_error(self, int error_code=-1):
        """Resets the session after a failed or cancelled request, or when no partition is left to fetch."""
        if error_code == FetchSessionIdNotFoundError.code:
            self.id = NO_SESSION
        self.epoch = INITIAL_EPOCH


@cython.final
cdef class PartitionFetchState:
    """From which offset a partition is fetched, and in which leader epoch. `lag` is the number of records behind the
    leader's high watermark, -1 while unknown.

    On a full disk `leader_start` is the leader's log start at `bounds_asked_ms`, -1 before. `reports_start` is true
    from a move of that start until the leader has got a fetch with the follower's new one.

    `kept` is a response that is applied again after a wait for the disk. `requested` is the session's entry if the
    request in flight fetches the partition with this state, otherwise None.
    """

    def __cinit__(self, topic_partition, int32_t leader_epoch, int64_t offset):
        self.topic_partition = topic_partition
        self.leader_epoch = leader_epoch
        self.offset = offset
        self.is_new = True
        self.lag = self.leader_start = self.cleared_offset = -1
        self.bounds_asked_ms = NEVER_MS


cdef bint update_request(PartitionFetchState state, LogCore log) except -1:
    """Sets the fields of the session's entry. False if the leader has these already."""
    cdef RequestedPartition known = state.requested
    cdef int32_t last_fetched_epoch = log.leader_epoch_cache.latest_epoch
    if (
        known.offset == state.offset
        and known.leader_epoch == state.leader_epoch
        and known.last_fetched_epoch == last_fetched_epoch
        and known.log_start_offset == state.stored_start
    ):
        return False
    known.offset, known.leader_epoch = state.offset, state.leader_epoch
    known.last_fetched_epoch, known.log_start_offset = last_fetched_epoch, state.stored_start
    return True


cdef class FetcherCore:
    def __cinit__(self):
        self.changed, self.spares, self.committed, self.waiting = [], [], [], {}

    @property
    def limits(self):
        return self.fetch_limits

    @limits.setter
    def limits(self, limits):
        self.min_bytes, self.max_bytes = limits.min_bytes, limits.max_bytes
        self.response_max_bytes, self.wait_max_ms = limits.response_max_bytes, limits.wait_max_ms
        self.fetch_limits = limits

    cpdef int mark_changed(self, PartitionFetchState state) except -1:
        """Makes the next request look at the partition. The session covers all others."""
        if not state.is_changed:
            state.is_changed = True
            push(self.changed, state)
        return 0

    cdef PartitionCore find(self, PartitionFetchState state):
        """The partition, or None if it is gone. One that is removed resigns, and so knows no leader."""
        if state.partition is None or state.partition.leader_id < 0:
            state.partition = self._partitions(state.topic_partition)
        return state.partition

    def drop_state(self, topic_partition):
        """Ends the state of a partition, if it has one. The response to the request in flight does not count for it."""
        cdef PartitionFetchState state = self.fetch_states.pop(topic_partition, None)
        if state is not None:
            state.requested, state.partition, state.is_dropped = None, None, True
            self.satisfy(state, state.needs)
            self.mark_changed(state)

    @property
    def has_added_partitions(self):
        """True if a partition was added that the request in flight does not fetch."""
        cdef PartitionFetchState state
        return any([state.is_new and not state.is_dropped for state in self.changed])

    def check_invariants(self):
        """Raises AssertionError if the states and the fetcher disagree. Tests call it between two steps."""
        cdef PartitionFetchState state
        cdef set changed = set(self.changed)
        for state in {*self.fetch_states.values(), *self.waiting, *changed}:
            key = state.topic_partition
            is_held = state.needs & (BOUNDS | SYNC | FLUSH) or key in self._on_disk
            for holds, rule in (
                (state.is_dropped != (self.fetch_states.get(key) is state), "a partition has one current state"),
                (state.is_dropped or key not in self.failed_partitions, "a failed partition has no state"),
                (not state.is_dropped or (not state.needs and state.requested is None), "a dropped state is idle"),
                (bool(state.needs) == (state in self.waiting), "exactly the states with needs are queued"),
                (not state.needs & ~self.needs, "the fetcher knows every need"),
                (not state.needs & ANSWER or state.suspicion is not None, "an answer needs a question"),
                (state.is_changed == (state in changed), "exactly the changed states are listed"),
                (state.is_changed or state.requested is not None, "a partition that is left out is checked again"),
                (state.is_changed or not is_held, "the next request leaves a waiting partition out"),
                (state.kept is None or is_held or state.is_dropped, "a kept response waits for the disk"),
            ):
                if not holds:
                    raise AssertionError(f"{key}: it is not true that {rule}")

    # --- the needs of partitions ---

    cpdef int require(self, PartitionFetchState state, int need) except -1:
        """Queues work for the caller."""
        if not state.is_dropped:
            self.waiting[state] = None
            state.needs |= need
            self.needs |= need
        return 0

    def satisfy(self, PartitionFetchState state not None, int need):
        """Takes work out of the queue, because it has begun or is no longer needed."""
        self.release(state, need)

    cdef int release(self, PartitionFetchState state, int need) except -1:
        state.needs &= ~need
        if not state.needs:
            self.waiting.pop(state, None)
        return 0

    def waiting_for(self, int need, *, bint take=False):
        """The states that have this need. With `take` they no longer have it afterwards."""
        cdef PartitionFetchState state
        cdef list found = [state for state in self.waiting if state.needs & need] if self.needs & need else []
        if take or not found:
            self.needs &= ~need
            for state in found:
                self.satisfy(state, need)
        return found

    def partitions_of(self, states):
        """Leaves out the partitions that are gone."""
        found = [self.find(<PartitionFetchState?>state) for state in states]
        return [each for each in found if each is not None]

    def take(self, int need):
        """Returns the partitions that are waiting for this step, and clears their request."""
        return self.partitions_of(self.waiting_for(need, take=True)) if self.needs & need else []

    def take_disk_work(self, int need):
        """As `take`, but also leaves these partitions out of the next requests, until their step is done."""
        return self.hold(self.take(need)) if self.needs & need else []

    cpdef dict take_unflushed(self):
        """Takes and holds the partitions that need a FLUSH. Returns the log end of each."""
        cdef PartitionFetchState state
        cdef PartitionCore partition
        cdef dict end_offsets = {}
        for state in list(self.waiting) if self.needs & FLUSH else ():
            if state.needs & FLUSH:
                self.release(state, FLUSH)
                partition = self.find(state)
                if partition is not None:
                    end_offsets[partition] = partition.log.log_end_offset
                    self.hold_one(state)
        self.needs &= ~FLUSH
        return end_offsets

    def hold(self, list partitions not None):
        """Leaves each partition out of the requests until `on_disk_work_ended`. Returns the list."""
        for partition in partitions:
            self.hold_one(self.fetch_states[(<PartitionCore?>partition).topic_partition])
        return partitions

    cdef int hold_one(self, PartitionFetchState state) except -1:
        self._on_disk[state.topic_partition] = self._on_disk.get(state.topic_partition, 0) + 1
        return FetcherCore.mark_changed(self, state)

    cpdef PartitionFetchState end_hold(self, PartitionCore partition):
        """Ends one `hold`. Returns the state of the partition, or None if it is no longer fetched."""
        key = partition.topic_partition
        cdef int holds = self._on_disk.pop(key)
        if holds > 1:
            self._on_disk[key] = holds - 1
        cdef PartitionFetchState state = self.fetch_states.get(key)
        if state is None or self.find(state) is not partition:
            return None
        FetcherCore.mark_changed(self, state)
        return state

    cpdef int on_flushed(self, PartitionCore partition, object error, int64_t monotonic_ms) except -1:
        """Ends the hold of one partition of `take_unflushed`."""
        cdef PartitionFetchState state = FetcherCore.end_hold(self, partition)
        if state is not None and error is not None:
            self.on_flush_error(partition, state, error, monotonic_ms)
        elif state is not None and state.is_copying:
            self.after_copy(partition, state)
        return 0

    cpdef bint has_other_work(self) except -1:
        """True if the caller may have to meet a need before the next fetch."""
        return (self.needs & ~STORE if self._is_storing else self.needs) != 0

    # --- the request ---

    cpdef FollowerFetchRequest fetch_request(self, int64_t broker_epoch, int64_t monotonic_ms):
        """The next request, or None if no partition may be fetched now."""
        cdef PartitionFetchState state
        cdef FollowerSession session = self._session
        cdef FollowerFetchRequest request = self.new_request(broker_epoch, monotonic_ms)
        if session.epoch == INITIAL_EPOCH:
            session.clear()
            self.changed = list(self.fetch_states.values())
            for state in self.changed:
                state.requested = None
        elif monotonic_ms - self.log_starts_checked_ms >= LOG_START_CHECK_MS:
            self.check_log_starts(monotonic_ms)
        cdef list changed = self.changed
        self.changed = take_spare(self.spares)
        for state in changed:
            state.is_changed = state.is_new = False
        for state in changed:
            self.add_to_request(request, state, monotonic_ms)
        keep_spare(self.spares, changed)
        if not session.partitions:
            # Reset the empty session. The leader may still have it, and the next full request closes it.
            session.on_error()
            return None
        return request

    cdef int add_to_request(
        self, FollowerFetchRequest request, PartitionFetchState state, int64_t monotonic_ms
    ) except -1:
        if state.is_dropped:
            key = state.topic_partition
            return 0 if key in self.fetch_states else self._session.forget(request, key)
        if state.is_left_out and monotonic_ms < state.delayed_until_ms:
            return self.mark_changed(state)
        cdef PartitionCore partition = self.find(state)
        state.is_left_out = partition is None or not self.may_fetch(partition, state, monotonic_ms)
        if state.is_left_out:
            self.mark_changed(state)  # check it again for the next request
            state.requested = None
            return self._session.forget(request, state.topic_partition)
        if state.reports_start:
            self.has_start_reports = True
        topic_id = partition.log.topic_id or ZERO_UUID
        if state.requested is None or state.requested.topic_id != topic_id:
            self._session.enter(request, state, topic_id)
        self.update_start(partition, state)
        return request.name(state.requested) if update_request(state, partition.log) else 0

    cdef FollowerFetchRequest new_request(self, int64_t broker_epoch, int64_t monotonic_ms):
        cdef FollowerFetchRequest request = FollowerFetchRequest.__new__(FollowerFetchRequest)
        request.replica_id = self.broker_id
        request.replica_epoch = broker_epoch
        request.session_id = self._session.id
        request.session_epoch = self._session.epoch
        request.min_bytes = self.min_bytes
        request.max_bytes = self.response_max_bytes
        request.partition_max_bytes = self.max_bytes
        request.max_wait_ms = self.wait_max_ms
        if self._on_disk or self._is_storing or monotonic_ms < self.short_waits_until_ms:
            request.max_wait_ms = min(request.max_wait_ms, <int32_t>DISK_WAIT_MS)
        self.has_long_wait = request.max_wait_ms > DISK_WAIT_MS
        return request

    cdef bint may_fetch(self, PartitionCore partition, PartitionFetchState state, int64_t monotonic_ms) except -1:
        if state.needs & (BOUNDS | SYNC | FLUSH) or monotonic_ms < state.delayed_until_ms:
            return False
        if self._on_disk and state.topic_partition in self._on_disk:
            return False
        if partition.log.log_dir.space.is_full and not state.reports_start and self.stays_behind(partition, state):
            self.on_full_disk(state, monotonic_ms)
            return False
        if state.reports_start and not self.update_start(partition, state):
            return False
        if partition.log.has_follower_throttle and state.lag != 0:
            return not self.is_throttled(partition, state.lag, monotonic_ms)
        return True

    cdef bint update_start(self, PartitionCore partition, PartitionFetchState state) except -1:
        """Updates the log start that requests report, and has a newer one stored. True if there is no newer one
        (rule start-before-response)."""
        if state.stored_start != partition.log.log_start_offset:
            state.stored_start = partition.log.stored_start_offset
        if state.stored_start == partition.log.log_start_offset:
            return True
        FetcherCore.require(self, state, STORE)
        return False

    cdef int check_log_starts(self, int64_t monotonic_ms) except -1:
        cdef PartitionFetchState state
        cdef PartitionCore partition
        self.log_starts_checked_ms = monotonic_ms
        for state in self.fetch_states.values():
            partition = None if state.requested is None else self.find(state)
            if partition is not None and partition.log.log_start_offset != state.requested.log_start_offset:
                self.mark_changed(state)
        return 0

    # --- the response ---

    cpdef list on_fetch_response(self, FollowerFetchResponse response, int64_t now_ms, int64_t monotonic_ms):
        """Appends the records of the response, or truncates the logs.

        Returns the partitions whose high watermark has moved, because consumers may wait on a follower too (KIP-392).
        The next call empties that list.
        """
        cdef Round round
        cdef FetchedFields *fetched = <FetchedFields *>response.fetched.items
        cdef dict of_topic = None
        cdef Py_ssize_t slot
        shorten(self.committed, 0)
        self.last_response_ms = monotonic_ms
        if response.error_code:
            self.on_fetch_error(response.error_code, monotonic_ms)
            return self.committed
        self._session_errors = 0
        self._session.on_response(response.session_id)
        round.now_ms, round.monotonic_ms, round.count = now_ms, monotonic_ms, 0
        try:
            for slot in range(response.fetched.count):
                if slot % PREFETCHED == 0:
                    self.prefetch_from(response, slot)
                if slot == 0 or fetched[slot].topic != fetched[slot - 1].topic:
                    of_topic = self._session.states.get(response.topic_ids[fetched[slot].topic])
                state = None if of_topic is None else of_topic.get(fetched[slot].partition)
                if state is not None:
                    self.on_partition(&round, <PartitionFetchState>state, response, &fetched[slot])
        finally:
            self.finish_all(&round, response)
        if self.has_start_reports:
            self.end_start_reports()
        return self.committed

    cdef int end_start_reports(self) except -1:
        """Ends the reports of partitions that the response has left out, because the leader has nothing new."""
        cdef PartitionFetchState state
        self.has_start_reports = False
        for state in self.fetch_states.values():
            if state.reports_start and not state.is_changed:
                state.reports_start = False
                self.mark_changed(state)
        return 0

    def apply(
        self, PartitionCore partition not None, PartitionFetchState state not None, FetchedPartition data not None,
        int64_t now_ms, int64_t monotonic_ms,
    ):
        """Applies one partition of an earlier response. True if its high watermark has moved."""
        cdef Round round
        shorten(self.committed, 0)
        round.now_ms, round.monotonic_ms, round.count = now_ms, monotonic_ms, 0
        try:
            self.begin(&round, partition, state, data.response, &data.fields)
        finally:
            self.finish_all(&round, data.response)
        return len(self.committed) > 0

    cdef int prefetch_from(self, FollowerFetchResponse response, Py_ssize_t first_slot) except -1:
        cdef PyObject *states[PREFETCHED]
        cdef PyObject *partitions[PREFETCHED]
        cdef PyObject *appending[PREFETCHED]
        cdef FetchedFields *fetched = <FetchedFields *>response.fetched.items + first_slot
        cdef Py_ssize_t number, appends = 0, count = min(response.fetched.count - first_slot, <Py_ssize_t>PREFETCHED)
        cdef dict of_topic = None
        for number in range(count):
            if number == 0 or fetched[number].topic != fetched[number - 1].topic:
                of_topic = self._session.states.get(response.topic_ids[fetched[number].topic])
            states[number] = NULL if of_topic is None else PyDict_GetItem(of_topic, fetched[number].partition)
            prefetch(states[number], sizeof(PartitionFetchState))
        for number in range(count):
            partitions[number] = <PyObject *>None
            if states[number] != NULL:
                prefetch(<void *>(<PartitionFetchState>states[number]).requested, sizeof(RequestedPartition))
                partitions[number] = <PyObject *>(<PartitionFetchState>states[number]).partition
            if fetched[number].size:
                appending[appends], appends = partitions[number], appends + 1
        prefetch_partitions(partitions, count)
        prefetch_appends(appending, appends)
        return 0

    cdef int on_partition(
        self, Round *round, PartitionFetchState state, FollowerFetchResponse response, FetchedFields *fields
    ) except -1:
        # A faulty leader may name a partition twice.
        if round.count == MAX_APPENDS or (state.partition is not None and state.partition.log.is_planned):
            self.finish_all(round, response)
        if state.requested is None:
            state = self.fetch_states.get(state.topic_partition)
            if not (fields.size or fields.error_code) and state is not None and state.is_new:
                # The leader sends a high watermark or log start only once in a session, and this one is ignored.
                self._session.on_error()
            return 0
        cdef PartitionCore partition = self.find(state)
        if partition is None:
            return 0
        if state.offset != state.requested.offset or partition.leader_epoch != state.leader_epoch:
            return 0
        self.begin(round, partition, state, response, fields)
        if self._session.epoch == INITIAL_EPOCH and fields.size and state.topic_partition in self.fetch_states:
            # Fetch it last next time, so that the size limit of a response starves no partition. Within a session the
            # leader does this.
            self.fetch_states[state.topic_partition] = self.fetch_states.pop(state.topic_partition)
        return 0

    cdef int begin(
        self, Round *round, PartitionCore partition, PartitionFetchState state, FollowerFetchResponse response,
        FetchedFields *fields,
    ) except -1:
        """Plans the append of one partition, or does all that it needs. Its errors do not stop the others."""
        cdef Fetched fetched = Fetched(<PyObject *>state, <PyObject *>partition, fields, 0, fields.size)
        if fields.error_code:
            self.mark_changed(state)
            self.on_partition_error(partition, state, fields.error_code, round.monotonic_ms)
            return 0
        try:
            if has_uncheckable_records(partition.log, state.leader_epoch, fields, <const uint8_t *>response.view.buf):
                self.restart_at(partition, state, fields.log_start_offset, round.now_ms)
            elif has_diverged(fields):
                # Truncate, and ignore the rest of this partition's response (rule divergence-check).
                self.truncate(partition, state, response.partition_of(fields), round.now_ms)
            elif fields.size and partition.log.log_dir.space.is_full:
                return self.copy_to_full_disk(round, &fetched, response)
            else:
                return self.plan(round, &fetched, response)
        except Exception as error:
            self.on_append_error(partition, state, response.partition_of(fields), error, round.monotonic_ms)
        return self.mark_changed(state)

    cdef int plan(self, Round *round, Fetched *fetched, FollowerFetchResponse response) except -1:
        """Adds the append to the round. A partition without one is finished at once."""
        cdef PartitionFetchState state = <PartitionFetchState>fetched.state
        cdef PartitionCore partition = <PartitionCore>fetched.partition
        cdef FetchedFields *fields = fetched.fields
        cdef LogCore log = partition.log
        if state.offset != log.log_end_offset:
            raise AssertionError(f"{log} was fetched from {state.offset}, not from its end")
        fetched.start_offset = log.log_start_offset
        if state.is_copying or fetched.start_offset == state.offset < fields.high_watermark:
            state.is_copying = True
            self.before_copy(partition, response.partition_of(fields), round.now_ms)
        if fetched.size:
            # The cache of an unsynced log may have an epoch without records.
            fetched.size = find_odd(
                <const uint8_t *>response.view.buf + fields.position, fields.size, state.offset - 1,
                -1 if log._unsynced else log.leader_epoch_cache.latest_epoch, fields.high_watermark,
            )
            if not fetched.size:
                fetched.size = self.on_odd_batch(partition, state, response.partition_of(fields), round.monotonic_ms)
        if not fetched.size:
            return self.finish(fetched, round.monotonic_ms)
        partition.plan_as_follower(
            &round.appends[round.count], &response.view, fields.position, fetched.size, state.leader_epoch,
            fields.log_start_offset, round.now_ms,
        )
        Py_INCREF(state)
        Py_INCREF(partition)
        round.fetched[round.count], round.count = fetched[0], round.count + 1
        return 0

    cdef int copy_to_full_disk(self, Round *round, Fetched *fetched, FollowerFetchResponse response) except -1:
        """Appends the records during a loan from the reserve. Without one it only takes over the leader's offsets."""
        data = response.partition_of(fetched.fields)
        loan = self.loan_for_copy(<object>fetched.partition, <object>fetched.state, data)
        if loan is None:
            fetched.size = 0
            return self.plan(round, fetched, response)
        with loan:
            self.plan(round, fetched, response)
            self.finish_all(round, response)
        return 0

    cdef int finish_all(self, Round *round, FollowerFetchResponse response) except -1:
        cdef int count = round.count
        round.count, round.response = 0, <void *>response
        return write_and_finish(round.appends, count, finish_planned, self, round)

    cdef int finish(self, Fetched *fetched, int64_t monotonic_ms) except -1:
        """Takes over the leader's offsets after the append, and prepares the next fetch."""
        cdef PartitionFetchState state = <PartitionFetchState>fetched.state
        cdef PartitionCore partition = <PartitionCore>fetched.partition
        cdef FetchedFields *fields = fetched.fields
        cdef LogCore log = partition.log
        # The log may have started again below the leader's start, which then has to be stored again (rule
        # log-start-inside-batch).
        state.stored_start = min(state.stored_start, log.log_start_offset)
        if partition.take_offsets(fields.high_watermark, fields.log_start_offset):
            push(self.committed, partition)
        if fetched.size and log.log_end_offset == state.offset:
            self.on_useless_records(partition, state, monotonic_ms)
        cdef bint has_new_start = log.log_start_offset != fetched.start_offset
        # Many responses have only a new high watermark, which changes nothing for the next request.
        if fields.size or state.reports_start or log.has_follower_throttle or has_new_start:
            FetcherCore.mark_changed(self, state)
        state.offset = log.log_end_offset
        self.update_start(partition, state)
        state.reports_start &= has_new_start
        if log.has_follower_throttle and state.lag != 0:
            self.count_for_throttle(partition, state.lag, fetched.size, monotonic_ms)
        state.lag = max(0, fields.high_watermark - state.offset)
        # An offset below the leader's high watermark neither commits a record nor joins the ISR (rule durable-fetch).
        if log.needs_flush() and state.offset >= fields.high_watermark:
            FetcherCore.require(self, state, FLUSH)
            self.mark_changed(state)
        if state.is_copying:
            self.after_copy(partition, state)
        if fetched.size and log.log_dir.is_congested():
            self.on_congestion(partition, state, fetched.size)
        self.bytes_in += fetched.size
        return 0


cdef inline bint has_diverged(FetchedFields *fields) noexcept:
    return fields.diverging_epoch >= 0 and fields.diverging_end_offset >= 0


cdef inline bint has_uncheckable_records(
    LogCore log, int32_t leader_epoch, FetchedFields *fields, const uint8_t *response
) except -1:
    """True if the log would keep uncommitted records that the leader cannot check (rule no-unchecked-records)."""
    if log.high_watermark >= fields.log_start_offset:
        return False
    cdef int64_t end_offset = fields.diverging_end_offset if has_diverged(fields) else log.log_end_offset
    cdef int32_t last_epoch = log.leader_epoch_cache.latest_epoch
    if end_offset != fields.log_start_offset or last_epoch >= leader_epoch:
        return False
    if has_diverged(fields) or fields.size < KS_BATCH_HEADER_SIZE or last_epoch < 0:
        return True
    # If the leader's next batch has our last epoch, one broker has written both, so the logs are equal before it.
    return <int32_t>ks_load32(response + fields.position + KS_BATCH_LEADER_EPOCH) != last_epoch


cdef int finish_planned(object owner, void *planned, int number) except -1:
    cdef FetcherCore fetcher = <FetcherCore>owner
    cdef Round *round = <Round *>planned
    cdef Fetched *fetched = &round.fetched[number]
    cdef FollowerFetchResponse response = <FollowerFetchResponse>round.response
    cdef PartitionFetchState state = <PartitionFetchState>fetched.state
    cdef PartitionCore partition = <PartitionCore>fetched.partition
    # The two variables hold them from here on.
    Py_DECREF(state)
    Py_DECREF(partition)
    try:
        partition.log.finish_append(&round.appends[number], response.buffer, round.now_ms)
        fetcher.finish(fetched, round.monotonic_ms)
    except Exception as error:
        fetcher.on_append_error(partition, state, response.partition_of(fetched.fields), error, round.monotonic_ms)
        fetcher.mark_changed(state)
    return 0
