"""The AddPartitionsToTxn request of a producer. Kafka Streams sends dozens for each commit.

`add_partitions_to_txn.py` has the refusals, and the requests of brokers.
"""

from kstore._native.codec.wire cimport new_row
from kstore.coordinator.transaction.partition_set cimport PartitionSet
from kstore.server.connections.connection cimport Request
from kstore.server.context_fields cimport config_of

from collections import namedtuple

from kstore._native.codec.produce_fetch import encode_response_header
from kstore._native.codec.wire import encode
from kstore.server.connections.connection import PENDING

# Rows of AddPartitionsToTxnResponse.
PartitionResult = namedtuple("PartitionResult", ["partition_index", "partition_error_code"])
TopicResult = namedtuple("TopicResult", ["name", "results_by_partition"])
cdef type Response = namedtuple("Response", ["results_by_topic_v3_and_below"])


cdef class ProducerAdditionCore:
    """One request, which is also its ticket for the coordinator."""

    cdef readonly object context, transactional_id
    cdef readonly Request request
    cdef readonly PartitionSet partitions
    cdef object producer
    # The response, if it is known before `start` returns.
    cdef bytes frame
    cdef bint is_awaited

    def __cinit__(self, context, Request request not None, asked):
        self.context, self.request = context, request
        self.transactional_id = asked.v3_and_below_transactional_id
        self.producer = new_row(self.producer_type, (asked.v3_and_below_producer_id, asked.v3_and_below_producer_epoch))
        self.partitions = PartitionSet.of_topics(asked.v3_and_below_topics, "partitions")

    def start(self):
        """Returns the response, or PENDING."""
        if self.may_be_refused() and (refusal := self.refuse()) is not None:
            return refusal
        self.context.transactions.decide(self.transactional_id, self, self.decide)
        self.is_awaited = self.frame is None
        return PENDING if self.is_awaited else self.frame

    cdef bint may_be_refused(self) except -1:
        return (
            self.context.authorizer.is_enabled
            or not self.internal_topics.isdisjoint(self.partitions.topics)
            or len(self.partitions.missing_in(self.context.topics.image.topics)) > 0
        )

    def decide(self, shard, monotonic_ms):
        max_wait_ms = config_of(self.context).add_partitions_to_txn_retry_backoff_max_ms
        return shard.add_partitions(
            self, self.transactional_id, self.producer, self.partitions, monotonic_ms, max_wait_ms=max_wait_ms
        )

    def complete(self, error):
        """Takes the coordinator's result, which counts for all partitions."""
        self.frame = ProducerAdditionCore.response(self, 0 if error is None else self.error_code(error), None)
        if self.is_awaited:
            self.request.complete(self.frame)

    cpdef bytes response(self, object code, dict other_codes):
        """The frame. Partitions have `code`, unless they are in `other_codes`."""
        cdef Request request = self.request
        row = new_row(Response, (self.partitions.results(TopicResult, PartitionResult, code, other_codes),))
        header = encode_response_header(request.api_key, request.api_version, request.correlation_id)
        return encode(self.response_program(request.api_version), row, header)
