"""ListOffsets requests for the start or the end of logs. Monitors send them for all partitions, often one at a time.

`list_offsets.py` has the other questions, and all refusals.
"""

from libc.stdint cimport int32_t, int64_t

from kstore._native.codec.wire cimport new_row
from kstore.replica.partition_core cimport PartitionCore, partition_in
from kstore.server.access.grants cimport Grants
from kstore.server.connections.connection cimport Handler, Request

from kstore import model
from kstore._native.codec.produce_fetch import encode_response_header
from kstore._native.codec.wire import decode, encode

cdef int64_t EARLIEST_TIMESTAMP = model.EARLIEST_TIMESTAMP, LATEST_TIMESTAMP = model.LATEST_TIMESTAMP

LEADER_EPOCH_FROM = 4

cdef enum:
    # The replica id in the request of a consumer.
    CONSUMER = -1
    # After so many partitions, the further topics of a request are left to the search, which runs in slices.
    PARTITIONS_AT_ONCE = 1000


cdef class ListOffsetsCore(Handler):
    """Responds to a request that asks only for ends. `search` continues any other one.

    The types are those of the rows for a partition, a topic and the response.
    """

    cdef readonly object context
    cdef Grants may_describe
    cdef type end_type, topic_type, response_type
    # Version -> the programs of the request and of the response.
    cdef dict programs

    def __init__(
        self, context, *, Grants may_describe not None, type end_type not None, type topic_type not None,
        type response_type not None,
    ):
        self.context, self.may_describe = context, may_describe
        self.end_type, self.topic_type, self.response_type = end_type, topic_type, response_type
        self.programs = {}

    cdef object handle(self, Request request):
        cdef list rows, others, results = []
        cdef Py_ssize_t count = 0
        version = request.api_version
        if version not in self.programs:
            self.programs[version] = self.compile(version)
        request_program, response_program = self.programs[version]
        asked = decode(request_program, request.buffer, request.position, request.limit)
        cdef list topics = asked.topics
        cdef set repeated = repeated_partitions(topics)
        for topic in topics:
            if repeated or count >= PARTITIONS_AT_ONCE:
                break
            rows, others = ListOffsetsCore.ends_of(self, request, asked, topic)
            if others or not rows:
                break
            results.append(new_row(self.topic_type, (topic.name, rows)))
            count += len(rows)
        if len(results) < len(topics):
            return self.search(request, asked, results, repeated)
        header = encode_response_header(request.api_key, version, request.correlation_id)
        return encode(response_program, new_row(self.response_type, (results,)), header)

    cpdef tuple ends_of(self, Request request, asked, topic):
        """`find_ends` for one topic of a request. It finds none unless the sender is a consumer that may have them."""
        cdef dict of_topic = None
        name = topic.name
        if request is None:
            raise TypeError("a Request wanted, not None")
        if asked.replica_id == CONSUMER and self.context.backend.has_lease and self.may_describe.allows(request, name):
            of_topic = self.context.replicas.topics.get(name)
        has_epochs = request.api_version >= LEADER_EPOCH_FROM
        return find_ends(of_topic, topic.partitions, asked.isolation_level, has_epochs, self.end_type)


cpdef set repeated_partitions(list topics):
    """The (topic, partition) that a request names more than once."""
    cdef dict seen = {}
    cdef set numbers, repeated = set()
    for topic in topics:
        numbers = seen.setdefault(topic.name, set())
        for asked in <list?>topic.partitions:
            number = asked.partition_index
            if number in numbers:
                repeated.add((topic.name, number))
            numbers.add(number)
    return repeated


cpdef tuple find_ends(dict of_topic, list partitions, int isolation_level, bint has_epochs, type row_type):
    """A row (partition, offset, leader epoch) for each partition whose start or end a consumer may get, else None.

    Also returns the positions of the None.
    """
    cdef PartitionCore partition
    cdef int64_t timestamp, offset
    cdef int32_t epoch
    cdef list rows = [], others = []
    if row_type is None:
        raise TypeError("a type of rows wanted, not None")
    for asked in partitions:
        number, timestamp = asked.partition_index, asked.timestamp
        partition = partition_in(of_topic, number)
        if not EARLIEST_TIMESTAMP <= timestamp < 0 or not is_ordinary(partition, asked.current_leader_epoch, timestamp):
            others.append(len(rows))
            rows.append(None)
            continue
        if timestamp == LATEST_TIMESTAMP:
            offset, epoch = PartitionCore.last_fetchable_offset(partition, isolation_level), partition.leader_epoch
        elif partition.archive is not None and partition.archive.start_offset < partition.log.log_start_offset:
            offset, epoch = partition.archive.start_offset, partition.archive.start_epoch
        else:
            offset = partition.log.log_start_offset
            epoch = partition.log.leader_epoch_cache.epoch_at_log_start(offset)
        rows.append(new_row(row_type, (number, offset, epoch if has_epochs else -1)))
    return rows, others


cdef inline bint is_ordinary(PartitionCore partition, int32_t current_leader_epoch, int64_t timestamp) except -1:
    """True if there is no reason for a refusal."""
    return (
        partition is not None
        and partition.leader is not None
        and current_leader_epoch in (-1, partition.leader_epoch)
        and partition.log.log_dir.failure is None
        and partition.is_end_known()
        and (partition.archive is None or knows_bound(partition, timestamp))
    )


cdef inline bint knows_bound(PartitionCore partition, int64_t timestamp) noexcept:
    return not partition.archive.holds_clients and (
        timestamp == LATEST_TIMESTAMP or 0 <= partition.archive.start_offset <= partition.log.log_start_offset
    )
