"""The steps of each OffsetCommit request: check its topics, pass its offsets to the coordinator, and respond.

`offset_commit.py` finds the errors of a client that lacks a permission.
"""

cimport cython

from kstore._native.codec.wire cimport Program, new_row
from kstore.server.access.grants cimport Grants
from kstore.server.connections.connection cimport Handler, Request
from kstore.server.responses.pending_response cimport PendingResponse

from collections import namedtuple
from itertools import repeat

from kstore._native.codec.produce_fetch import encode_response_header
from kstore._native.codec.wire import decode, encode
from kstore.coordinator.group import requests
from kstore.coordinator.group.offsets_core import commit_results, offsets_to_commit
from kstore.errors import UnknownTopicIdError, UnknownTopicOrPartitionError

# Rows of OffsetCommitResponse. TxnOffsetCommitResponse has the same topics.
TopicResult = namedtuple("TopicResult", ["name", "topic_id", "partitions"])
cdef type Response = namedtuple("Response", ["topics"])
cdef type CommitRequest = requests.CommitRequest

cdef enum:
    MEMBER_EPOCH_FROM = 9
    IDS_FROM = 10


cdef class OffsetCommitCore(Handler):
    cdef readonly object context
    cdef Grants may_read_group, may_read_topic
    # Version -> the programs of the request and of the response.
    cdef dict programs

    def __init__(self, context, *, Grants may_read_group not None, Grants may_read_topic not None):
        self.context, self.may_read_group, self.may_read_topic = context, may_read_group, may_read_topic
        self.programs = {}

    cdef object handle(self, Request request):
        cdef PendingCommit pending = PendingCommit.__new__(PendingCommit)
        version = request.api_version
        if version not in self.programs:
            self.programs[version] = self.compile(version)
        request_program, pending.response_program = self.programs[version]
        asked = decode(request_program, request.buffer, request.position, request.limit)
        if request.api_version >= IDS_FROM:
            name_topics(self.context, asked.topics)
        denials = {} if self.is_allowed(request, asked) else self.find_denials(request, asked)
        pending.request, pending.checked = request, CheckedOffsets(self.context, asked.topics, denials)
        if not pending.checked.offsets:
            return pending.frame_of([])
        pending.commit = commit_request(asked, pending.checked.offsets, request.api_version)
        self.context.groups.decide(asked.group_id, pending, pending.decide)
        return pending.response_or_pending()

    cdef bint is_allowed(self, Request request, object asked) except -1:
        """True if the client may read the group and all topics that have a name."""
        if not self.may_read_group.allows(request, asked.group_id):
            return False
        for topic in asked.topics:
            if topic.name is not None and not self.may_read_topic.allows(request, topic.name):
                return False
        return True


cpdef int name_topics(object context, object topics) except -1:
    """Sets the name of each topic of a request from its id. The name for an unknown id is None."""
    for topic in topics:
        topic.name = context.topics.name_of(topic.topic_id)
    return 0


cdef object commit_request(object asked, list offsets, int version):
    producer, supports_member_epoch, knows_group_errors = None, version >= MEMBER_EPOCH_FROM, False
    values = (
        asked.group_id, asked.member_id, asked.group_instance_id, asked.generation_id_or_member_epoch, offsets,
        asked.retention_time_ms, producer, supports_member_epoch, knows_group_errors,
    )
    return new_row(CommitRequest, values)


@cython.final
cdef class PendingCommit(PendingResponse):
    """One request, which is also its ticket for the coordinator."""

    cdef Program response_program
    cdef CheckedOffsets checked
    cdef object commit

    def decide(self, shard, monotonic_ms):
        return shard.commit_offsets(self, self.commit, monotonic_ms)

    cdef bytes frame_of(self, object result):
        cdef Request request = <Request?>self.request
        header = encode_response_header(request.api_key, request.api_version, request.correlation_id)
        return encode(self.response_program, new_row(Response, (self.checked.results(result),)), header)


@cython.final
cdef class CheckedOffsets:
    """The `offsets` of a request that the coordinator gets. The other partitions are denied or unknown."""

    cdef readonly list offsets
    cdef dict denials
    # Each topic of the request, with the partitions that may get an offset.
    cdef list topics

    def __cinit__(self, context, topics, dict denials not None):
        self.offsets, self.denials, self.topics = [], denials, []
        existing = context.topics.image.topics
        for topic in topics:
            known = None if topic.name in denials else existing.get(topic.name)
            self.topics.append((topic, () if known is None else known.partitions))
            if known is not None:
                self.offsets += offsets_to_commit(known.name, known.id, topic.partitions, known.partitions)

    cpdef list results(self, object outcome):
        """A TopicResult for each topic. `outcome` lists the error codes of the offsets, or is the error of all."""
        cdef list results = []
        codes = iter(outcome) if isinstance(outcome, list) else repeat(outcome.code)
        for topic, existing in self.topics:
            partitions = commit_results(topic.partitions, existing, codes, skipped_code(topic.name, self.denials))
            results.append(new_row(TopicResult, (topic.name or "", topic.topic_id, partitions)))
        return results


cpdef object skipped_code(object topic, dict denials):
    """The error code of a partition about which the group was not asked. A topic without a name had an unknown id."""
    if topic in denials:
        return denials[topic].code
    return UnknownTopicIdError.code if topic is None else UnknownTopicOrPartitionError.code
