"""DescribeProducers (61): the producer ids that a partition remembers (KIP-664)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeProducersRequest(Message, api_key=Api.DESCRIBE_PRODUCERS, versions="0", flexible="0+"):
    TABLE = """
        topics                 []TopicRequest  0+
            name               string          0+
            partition_indexes  []int32         0+
    """


class DescribeProducersResponse(Message, api_key=Api.DESCRIBE_PRODUCERS, versions="0", flexible="0+"):
    TABLE = """
        throttle_time_ms                      int32                0+
        topics                                []TopicResponse      0+
            name                              string               0+
            partitions                        []PartitionResponse  0+
                partition_index               int32                0+
                error_code                    int16                0+
                error_message                 string               0+  null 0+ = null
                active_producers              []ProducerState      0+
                    producer_id               int64                0+
                    producer_epoch            int32                0+
                    last_sequence             int32                0+  = -1
                    last_timestamp            int64                0+  = -1
                    coordinator_epoch         int32                0+
                    current_txn_start_offset  int64                0+  = -1
    """
