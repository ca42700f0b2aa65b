"""The partitions of a transaction: an immutable set that is always sorted, and always encoded.

The indexes of each topic are ascending big-endian int32, as messages and records contain them. A union or a difference
merges only the topics that change, and shares the others. So an addition sorts and encodes only what it adds.
"""

cimport cython
from cpython.bytes cimport PyBytes_AS_STRING, PyBytes_FromStringAndSize
from libc.stdint cimport int32_t, uint32_t

from kstore._native.buffer cimport (
    Writer, store_u32, write_count, write_int16, write_raw, write_uvarint, writer_finish, writer_free, writer_init,
)
from kstore._native.codec.wire cimport EncodedArray, Program, new_row

from kstore import model

cdef type TopicPartition = model.TopicPartition
cdef object NO_LEADER = model.NO_LEADER


@cython.final
cdef class PartitionSet:
    """A set of TopicPartition. It is equal to a `set` with the same elements."""

    def __cinit__(self, keys=()):
        cdef dict lists = {}
        for topic, index in keys:
            add_to(lists, topic, index)
        fill(self, lists)

    @staticmethod
    def of_topics(list topics not None, str field not None):
        """The partitions that a request names. Each of `topics` has a `name`, and a list of indexes in `field`."""
        cdef dict lists = {}
        for topic in topics:
            if indexes := getattr(topic, field):
                (<list>lists.setdefault(topic.name, [])).extend(indexes)
        return from_lists(lists)

    @staticmethod
    def of_results(list topics not None):
        """The partitions that have succeeded in a response, and the error codes of the others.

        Each of `topics` has a `name` and `partitions`, and these have a `partition_index` and an `error_code`.
        """
        cdef dict lists = {}, codes = {}
        for topic in topics:
            name = topic.name
            for result in topic.partitions:
                if code := result.error_code:
                    codes[key_of(name, result.partition_index)] = code
                else:
                    add_to(lists, name, result.partition_index)
        return from_lists(lists), codes

    # --- the set ---

    def __len__(self):
        return self.size

    def __iter__(self):
        return iter([key_of(topic, index) for topic, indexes in self.topics.items() for index in listed(indexes)])

    def __contains__(self, key):
        topic, index = key
        return self.has(topic, index)

    cpdef bint has(self, object topic, int32_t index) except -1:
        cdef bytes indexes = self.topics.get(topic)
        return indexes is not None and contains(indexes, index)

    def __eq__(self, other):
        if isinstance(other, PartitionSet):
            return self.topics == (<PartitionSet>other).topics
        return set(self) == other if isinstance(other, (set, frozenset)) else NotImplemented

    def __le__(self, PartitionSet other not None):
        cdef bytes ours, theirs
        cdef Py_ssize_t place
        for topic, ours in self.topics.items():
            theirs = other.topics.get(topic, b"")
            for place in range(count_of(ours)):
                if not contains(theirs, index_at(ours, place)):
                    return False
        return True

    def __or__(self, PartitionSet other not None):
        cdef dict topics = self.topics.copy()
        cdef bytes ours
        for topic, theirs in other.topics.items():
            ours = topics.get(topic)
            topics[topic] = theirs if ours is None else merge(ours, theirs, True)
        if len(topics) > len(self.topics):
            topics = {topic: topics[topic] for topic in sorted(topics)}
        return from_topics(topics)

    def __sub__(self, PartitionSet other not None):
        cdef dict topics = self.topics.copy()
        cdef bytes ours
        for topic, theirs in other.topics.items():
            ours = topics.get(topic)
            if ours is not None:
                topics[topic] = ours = merge(ours, theirs, False)
                if not ours:
                    del topics[topic]
        return from_topics(topics)

    def __repr__(self):
        return f"PartitionSet({list(self)})"

    # --- parts ---

    def topic_names(self):
        return list(self.topics)

    def by_topic(self):
        """(topic, its indexes) for each topic."""
        return [(topic, listed(indexes)) for topic, indexes in self.topics.items()]

    def split(self, Py_ssize_t size):
        """Consecutive parts of `size` partitions. The last one may be smaller."""
        cdef list parts = []
        cdef dict topics = {}
        cdef bytes indexes
        cdef Py_ssize_t start, end, room = size
        if size <= 0:
            raise ValueError(f"a part cannot have {size} partitions")
        for topic, indexes in self.topics.items():
            start = 0
            while start < count_of(indexes):
                end = start + min(room, count_of(indexes) - start)
                topics[topic] = indexes[start * INDEX_SIZE : end * INDEX_SIZE]
                room, start = room - (end - start), end
                if not room:
                    parts.append(from_topics(topics))
                    topics, room = {}, size
        if topics:
            parts.append(from_topics(topics))
        return parts

    def missing_in(self, images):
        """The partitions that do not exist. `images` is `ClusterImage.topics`."""
        cdef dict lists = {}
        for topic, indexes in self.topics.items():
            existing = partitions_of(images, topic)
            for index in listed(indexes):
                if index not in existing:
                    add_to(lists, topic, index)
        return from_lists(lists)

    def by_leader(self, images):
        """The partitions of each leader. A partition that is missing in `images` belongs to NO_LEADER."""
        cdef dict of_leaders = {}
        for topic, indexes in self.topics.items():
            existing = partitions_of(images, topic)
            for index in listed(indexes):
                state = existing.get(index)
                add_to(of_leaders.setdefault(NO_LEADER if state is None else state.leader, {}), topic, index)
        return {leader: from_lists(lists) for leader, lists in of_leaders.items()}

    # --- messages ---

    def results(self, type topic_row not None, type partition_row not None, code, dict other_codes=None):
        """Rows (topic, [(index, error code)]) for a response. Partitions have `code`, unless they are in
        `other_codes`."""
        cdef list rows = [], of_topic
        for topic, indexes in self.topics.items():
            of_topic = [
                new_row(partition_row, (index, other_codes.get((topic, index), code) if other_codes else code))
                for index in listed(indexes)
            ]
            rows.append(new_row(topic_row, (topic, of_topic)))
        return rows

    def encoded(self, Program program not None):
        """An array of the struct of `program`, which must have these fields:

            | topic string | indexes []int32 | in flexible versions: no tagged fields |
        """
        cdef EncodedArray array = EncodedArray(program, [])
        cdef bytes indexes
        cdef Writer w
        cdef unsigned char scratch[1024]
        writer_init(&w, scratch, sizeof(scratch))
        try:
            write_count(&w, program.flexible, len(self.topics))
            for topic, indexes in self.topics.items():
                write_name(&w, program.flexible, (<str?>topic).encode())
                write_count(&w, program.flexible, count_of(indexes))
                write_raw(&w, <const char *>indexes, len(indexes))
                if program.flexible:
                    write_uvarint(&w, 0)
            array.data = writer_finish(&w)
        finally:
            writer_free(&w)
        return array


cdef int write_name(Writer *w, bint flexible, bytes name) except -1:
    if len(name) > 0x7FFF:
        raise OverflowError(f"a string of {len(name)} bytes is longer than 32767")
    if flexible:
        write_count(w, True, len(name))
    else:
        write_int16(w, <int>len(name))
    return write_raw(w, <const char *>name, len(name))


cdef inline object key_of(object topic, object index):
    return new_row(TopicPartition, (topic, index))


cdef object partitions_of(object images, object topic):
    image = images.get(topic)
    return {} if image is None else image.partitions


# --- new sets ---

cdef int add_to(dict lists, object topic, object index) except -1:
    cdef list indexes = lists.get(topic)
    if indexes is None:
        indexes = lists[topic] = []
    indexes.append(index)
    return 0


cdef int fill(PartitionSet new, dict lists) except -1:
    """`lists` has the indexes of each topic, in any order."""
    new.topics = {}
    if lists:
        for topic in sorted(lists):
            indexes = new.topics[topic] = packed(lists[topic])
            new.size += count_of(indexes)
    return 0


cdef PartitionSet from_lists(dict lists):
    cdef PartitionSet new = PartitionSet.__new__(PartitionSet)
    fill(new, lists)
    return new


cdef PartitionSet from_topics(dict topics):
    cdef PartitionSet new = PartitionSet.__new__(PartitionSet)
    new.topics = topics
    for indexes in topics.values():
        new.size += count_of(<bytes>indexes)
    return new


# --- the indexes of one topic ---

cdef inline void put(bytes new, Py_ssize_t place, int32_t index) noexcept:
    store_u32(<unsigned char *>PyBytes_AS_STRING(new) + place * INDEX_SIZE, <uint32_t>index)


cdef bytes packed(list indexes):
    """Sorts the list, and leaves out its duplicates."""
    cdef bytes new = PyBytes_FromStringAndSize(NULL, len(indexes) * INDEX_SIZE)
    cdef Py_ssize_t count = 0
    cdef int32_t index
    indexes.sort()
    for index in indexes:
        if not count or index != index_at(new, count - 1):
            put(new, count, index)
            count += 1
    return new[: count * INDEX_SIZE]


cdef list listed(bytes indexes):
    cdef Py_ssize_t place
    return [index_at(indexes, place) for place in range(count_of(indexes))]


cdef bint contains(bytes indexes, int32_t index) noexcept:
    cdef Py_ssize_t middle, low = 0, high = count_of(indexes)
    while low < high:
        middle = (low + high) // 2
        if index_at(indexes, middle) < index:
            low = middle + 1
        else:
            high = middle
    return low < count_of(indexes) and index_at(indexes, low) == index


cdef bytes merge(bytes ours, bytes theirs, bint keeps_theirs):
    """The union if `keeps_theirs`, else the difference."""
    cdef bytes new = PyBytes_FromStringAndSize(NULL, len(ours) + len(theirs))
    cdef Py_ssize_t place, at = 0, count = 0, end = count_of(ours)
    cdef int32_t index
    for place in range(count_of(theirs)):
        index = index_at(theirs, place)
        while at < end and index_at(ours, at) < index:
            put(new, count, index_at(ours, at))
            at, count = at + 1, count + 1
        if at < end and index_at(ours, at) == index:
            at += 1
        if keeps_theirs:
            put(new, count, index)
            count += 1
    return new[: count * INDEX_SIZE] + ours[at * INDEX_SIZE :]
