"""The way of offsets from a commit request into a group, and from there into a response.

An *entry* is (topic, partition, OffsetAndMetadata). `offsets.py` explains the state of a group.
"""

cimport cython
from cpython.ref cimport Py_INCREF, PyObject
from cpython.tuple cimport PyTuple_SET_ITEM
from libc.stdint cimport int32_t, int64_t
from libc.string cimport memset

from kstore._native.codec.wire cimport Layout, SharedRows, ks_empty_row, new_row
from kstore.coordinator.writes_core cimport is_too_long

from kstore.coordinator.group import rows
from kstore.errors import NONE, OffsetMetadataTooLargeError, UnstableOffsetCommitError
from kstore.model import ZERO_UUID

cdef type CommitResult = rows.CommitResult, FetchedOffset = rows.FetchedOffset, FetchedTopic = rows.FetchedTopic
cdef type FetchedTopicById = rows.FetchedTopicById
cdef object no_error = NONE
cdef tuple no_offset = tuple(FetchedOffset(0))

cdef enum:
    SHARED_ROWS = 10_000
    SHARED_SUCCESSES = 1024

# The results of topics without offsets, by their number of partitions. A lag exporter asks each group for all topics.
cdef dict no_offsets = {}
cdef Py_ssize_t no_offsets_size = 0
# The result of a successful commit, by partition. Each is created at its first use.
cdef list successes = [None] * SHARED_SUCCESSES


@cython.final
@cython.no_gc
@cython.auto_pickle(True)
@cython.freelist(128)
cdef class OffsetToCommit:
    cdef readonly str topic
    cdef readonly int32_t partition
    cdef readonly int64_t offset
    cdef readonly int32_t leader_epoch
    cdef readonly str metadata
    cdef readonly bytes topic_id

    def __init__(
        self, str topic not None, int32_t partition, int64_t offset, int32_t leader_epoch=-1, str metadata=None,
        bytes topic_id not None=ZERO_UUID,
    ):
        self.topic, self.partition, self.topic_id = topic, partition, topic_id
        self.offset, self.leader_epoch, self.metadata = offset, leader_epoch, metadata

    def __repr__(self):
        return f"OffsetToCommit({self.topic}-{self.partition}, offset={self.offset})"


@cython.final
@cython.no_gc
@cython.auto_pickle(True)
@cython.freelist(128)
cdef class OffsetAndMetadata:
    """A committed offset."""

    def __init__(
        self, int64_t offset, int32_t leader_epoch, str metadata not None, int64_t commit_timestamp_ms,
        int64_t expire_timestamp_ms=NO_EXPIRY, int64_t log_offset=-1, bytes topic_id not None=ZERO_UUID,
    ):
        self.offset, self.leader_epoch, self.metadata = offset, leader_epoch, metadata
        self.commit_timestamp_ms, self.expire_timestamp_ms = commit_timestamp_ms, expire_timestamp_ms
        self.log_offset, self.topic_id = log_offset, topic_id

    def _values(self):
        times = self.commit_timestamp_ms, self.expire_timestamp_ms
        return self.offset, self.leader_epoch, self.metadata, *times, self.log_offset, self.topic_id

    def __eq__(self, other):
        return self._values() == other._values() if type(other) is OffsetAndMetadata else NotImplemented

    def __repr__(self):
        return f"OffsetAndMetadata{self._values()}"


Entry = tuple[str, int, OffsetAndMetadata]


# --- committing ---


@cython.final
cdef class AskedFields:
    """The places of the fields in the partitions of a commit request. Finding them by name for each offset is slow."""

    cdef object struct_type
    cdef Py_ssize_t partition, offset, leader_epoch, metadata

    def __cinit__(self, Layout layout not None):
        self.struct_type = layout.cls
        self.partition = layout.offsets[layout.names.index("partition_index")]
        self.offset = layout.offsets[layout.names.index("committed_offset")]
        self.leader_epoch = layout.offsets[layout.names.index("committed_leader_epoch")]
        self.metadata = layout.offsets[layout.names.index("committed_metadata")]

    cdef inline object read(self, object asked, Py_ssize_t place):
        cdef PyObject *value = NULL
        if type(asked) is self.struct_type:
            value = (<PyObject **>(<char *><PyObject *>asked + place))[0]
        if value == NULL:
            raise TypeError(f"a complete {self.struct_type.__qualname__} wanted, not {asked!r:.200}")
        return <object>value


cdef dict fields_by_type = {}


cdef AskedFields fields_of(list asked):
    """None for an empty list."""
    if not asked:
        return None
    struct_type = type(asked[0])
    if struct_type not in fields_by_type:
        fields_by_type[struct_type] = AskedFields(struct_type._layout)
    return fields_by_type[struct_type]


def offsets_to_commit(str topic not None, bytes topic_id not None, list asked not None, existing):
    """The partitions of a request's topic whose numbers are in `existing`."""
    cdef OffsetToCommit offset
    cdef AskedFields fields = fields_of(asked)
    cdef list offsets = []
    for each in asked:
        partition = fields.read(each, fields.partition)
        if partition in existing:
            offset = OffsetToCommit.__new__(OffsetToCommit)
            offset.topic, offset.partition, offset.topic_id = topic, partition, topic_id
            offset.offset = fields.read(each, fields.offset)
            offset.leader_epoch = fields.read(each, fields.leader_epoch)
            offset.metadata = fields.read(each, fields.metadata)
            offsets.append(offset)
    return offsets


def commit_results(list asked not None, existing, codes, skipped_code):
    """The result of each partition of a request's topic. The iterator `codes` has those of `offsets_to_commit`."""
    cdef AskedFields fields = fields_of(asked)
    cdef list results = []
    for each in asked:
        partition = fields.read(each, fields.partition)
        results.append(commit_result(partition, next(codes) if partition in existing else skipped_code))
    return results


cdef inline object commit_result(int32_t partition, object code):
    if code is not no_error or not 0 <= partition < SHARED_SUCCESSES:
        return new_row(CommitResult, (partition, code))
    if successes[partition] is None:
        successes[partition] = new_row(CommitResult, (partition, code))
    return successes[partition]


def new_entries(offsets, int64_t commit_timestamp_ms, int64_t expire_timestamp_ms, int64_t max_metadata_length):
    """The entries of the offsets whose metadata is not too large, and the error code of each offset."""
    cdef OffsetToCommit offset
    cdef OffsetAndMetadata stored
    cdef list entries = [], codes = []
    for each in offsets:
        offset = <OffsetToCommit?>each
        if offset.metadata and (len(offset.metadata) > max_metadata_length or is_too_long(offset.metadata)):
            codes.append(OffsetMetadataTooLargeError.code)
            continue
        stored = OffsetAndMetadata.__new__(OffsetAndMetadata)
        stored.offset, stored.leader_epoch, stored.metadata = offset.offset, offset.leader_epoch, offset.metadata or ""
        stored.commit_timestamp_ms, stored.expire_timestamp_ms = commit_timestamp_ms, expire_timestamp_ms
        stored.log_offset = -1
        # A record has only one of the two.
        stored.topic_id = offset.topic_id if expire_timestamp_ms == NO_EXPIRY else ZERO_UUID
        entries.append((offset.topic, offset.partition, stored))
        codes.append(no_error)
    return entries, codes


cdef inline int put_unless_older(dict partitions, object partition, OffsetAndMetadata offset) except -1:
    cdef OffsetAndMetadata known = partitions.get(partition)
    if known is None or known.log_offset <= offset.log_offset:
        partitions[partition] = offset
    return 0


@cython.auto_pickle(True)
cdef class GroupOffsetsCore:
    cdef readonly dict committed, pending, transactional

    def __init__(self):
        self.committed, self.pending, self.transactional = {}, {}, {}

    cdef dict by_partition(self, str topic):
        cdef dict partitions = self.committed.get(topic)
        if partitions is None:
            partitions = self.committed[topic] = {}
        return partitions

    cpdef int put(self, str topic, object partition, OffsetAndMetadata committed) except -1:
        """Stores a committed offset, unless a later one is known."""
        return put_unless_older(self.by_partition(topic), partition, <OffsetAndMetadata?>committed)

    cpdef int put_transactional(self, producer_id, str topic, object partition, OffsetAndMetadata offset) except -1:
        self.transactional.setdefault(producer_id, {})[topic, partition] = offset
        return 0

    def put_written(self, list entries not None, int64_t log_offset, producer_id):
        """Stores the entries of the batch at `log_offset`. `producer_id` is None outside a transaction."""
        cdef dict partitions = None
        last_topic = None
        for topic, partition, offset in entries:
            (<OffsetAndMetadata?>offset).log_offset = log_offset
            if producer_id is not None:
                GroupOffsetsCore.put_transactional(self, producer_id, topic, partition, offset)
                continue
            if topic is not last_topic:
                last_topic, partitions = topic, self.by_partition(topic)
            put_unless_older(partitions, partition, offset)

    def end_transaction(self, producer_id, *, bint commit):
        cdef dict offsets = self.transactional.pop(producer_id, None)
        if commit and offsets is not None:
            for (topic, partition), offset in offsets.items():
                GroupOffsetsCore.put(self, topic, partition, offset)

    # --- fetching ---

    def valid(self, existing):
        """The committed offsets without those of deleted topics."""
        cdef dict found, valid = {}
        cdef GoneTopics gone = GoneTopics(existing)
        for topic, partitions in self.committed.items():
            found = {index: each for index, each in (<dict?>partitions).items() if not gone.has_offset(each)}
            if found:
                valid[topic] = found
        return valid

    def fetch_all(self, existing, unstable):
        """`fetch` for the `valid` offsets."""
        cdef OffsetAndMetadata offset
        cdef list results, found = []
        cdef GoneTopics gone = GoneTopics(existing)
        cdef bint has_unstable = len(unstable) > 0
        for topic, partitions in self.committed.items():
            results = []
            for partition, each in (<dict?>partitions).items():
                offset = <OffsetAndMetadata?>each
                if not gone.has_offset(offset):
                    is_unstable = has_unstable and (topic, partition) in unstable
                    results.append(unstable_row(partition) if is_unstable else offset_row(partition, offset))
            if results:
                found.append(new_row(FetchedTopic, (topic, results)))
        return found

    def fetch(self, topics, existing, unstable):
        """A FetchedTopic for each (name, partitions). `unstable` has the (topic, partition) that get an error.

        The result has each partition once, even if the request repeats it, because metadata can be a thousand times as
        long as the request.
        """
        cdef dict committed
        cdef list results, found = []
        cdef GoneTopics gone = GoneTopics(existing)
        cdef bint has_unstable = len(unstable) > 0
        for topic, partitions in merged(topics).items():
            committed, results = self.committed.get(topic), []
            if committed is None and not has_unstable:
                found.append(new_row(FetchedTopic, (topic, without_offsets(partitions))))
                continue
            for partition in distinct(partitions):
                if has_unstable and (topic, partition) in unstable:
                    results.append(unstable_row(partition))
                else:
                    results.append(fetched(partition, None if committed is None else committed.get(partition), gone))
            found.append(new_row(FetchedTopic, (topic, results)))
        return found


def with_topic_ids(list found not None, topics):
    """The results of `fetch` for the names in `topics`, each with the `id` that it has there."""
    cdef list results = []
    get = topics.get
    for each in found:
        if (topic := get(each.name)) is not None:
            results.append(new_row(FetchedTopicById, (topic.id, each.partitions)))
    return results


@cython.final
cdef class GoneTopics:
    """Asks `Topics.is_gone` only about unknown topic ids, and once for a run of offsets with the same id."""

    cdef object existing, names
    cdef bytes last_id
    cdef bint is_gone

    def __cinit__(self, existing):
        self.existing, self.names = existing, existing.names

    cdef bint has_offset(self, object each) except -1:
        cdef OffsetAndMetadata offset = <OffsetAndMetadata?>each
        if offset.topic_id != self.last_id:
            self.last_id = offset.topic_id
            self.is_gone = offset.topic_id not in self.names and self.existing.is_gone(offset.topic_id)
        return self.is_gone


cdef dict merged(topics):
    """Topic -> the partitions of all its mentions."""
    cdef dict wanted = {}, copies = {}
    for topic, partitions in topics:
        if topic not in wanted:
            wanted[topic] = partitions
            continue
        if topic not in copies:
            wanted[topic] = copies[topic] = list(wanted[topic])
        copies[topic].extend(partitions)
    return wanted


cdef list distinct(partitions):
    cdef int64_t number, last = -1
    cdef list numbers = partitions if type(partitions) is list else list(partitions)
    for number in numbers:
        if number <= last:
            return list(dict.fromkeys(numbers))
        last = number
    return numbers


cdef object fetched(object partition, OffsetAndMetadata known, GoneTopics gone):
    if known is not None and not gone.has_offset(known):
        return offset_row(partition, known)
    return new_row(FetchedOffset, (partition, no_offset[1], no_offset[2], no_offset[3], no_offset[4]))


cdef inline object offset_row(object partition, OffsetAndMetadata known):
    """Fills the row in place. The temporary tuple of `new_row` would cost as much again for each offset."""
    cdef object offset = known.offset, leader_epoch = known.leader_epoch
    row = ks_empty_row(FetchedOffset, 5)
    set_column(row, 0, partition)
    set_column(row, 1, offset)
    set_column(row, 2, leader_epoch)
    set_column(row, 3, known.metadata)
    set_column(row, 4, no_error)
    return row


cdef inline void set_column(object row, Py_ssize_t index, object value) noexcept:
    Py_INCREF(value)
    PyTuple_SET_ITEM(row, index, value)


cdef object unstable_row(object partition):
    return FetchedOffset(partition, error_code=UnstableOffsetCommitError.code)


cdef object without_offsets(partitions):
    """The results of a whole topic are shared and in order, whatever the order of the request."""
    cdef list numbers = partitions if type(partitions) is list else list(partitions)
    if not is_whole_topic(numbers):
        return [fetched(partition, None, None) for partition in distinct(numbers)]
    return shared_rows(len(numbers))


cdef bint is_whole_topic(list numbers) except -1:
    """True if the list has each number from 0 on once, and is short enough to be shared."""
    cdef char is_seen[SHARED_ROWS]
    cdef Py_ssize_t number, count = len(numbers)
    if count > SHARED_ROWS:
        return False
    memset(is_seen, 0, count)
    for number in numbers:
        if not 0 <= number < count or is_seen[number]:
            return False
        is_seen[number] = True
    return True


cdef object shared_rows(Py_ssize_t count):
    global no_offsets_size
    results = no_offsets.get(count)
    if results is None:
        if no_offsets_size + count > SHARED_ROWS:
            no_offsets.clear()
            no_offsets_size = 0
        results = no_offsets[count] = SharedRows([fetched(partition, None, None) for partition in range(count)])
        no_offsets_size += count
    return results
