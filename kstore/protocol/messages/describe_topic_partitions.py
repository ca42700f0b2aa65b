"""DescribeTopicPartitions (75): partitions of topics, page by page (KIP-966)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeTopicPartitionsRequest(Message, api_key=Api.DESCRIBE_TOPIC_PARTITIONS, versions="0", flexible="0+"):
    TABLE = """
        topics                    []TopicRequest  0+
            name                  string          0+
        response_partition_limit  int32           0+  = 2000
        cursor                    Cursor          0+  null 0+ = null
            topic_name            string          0+
            partition_index       int32           0+
    """


class DescribeTopicPartitionsResponse(Message, api_key=Api.DESCRIBE_TOPIC_PARTITIONS, versions="0", flexible="0+"):
    TABLE = """
        throttle_time_ms                  int32                                       0+  ignorable
        topics                            []DescribeTopicPartitionsResponseTopic      0+
            error_code                    int16                                       0+
            name                          string                                      0+  null 0+
            topic_id                      uuid                                        0+  ignorable
            is_internal                   bool                                        0+  ignorable
            partitions                    []DescribeTopicPartitionsResponsePartition  0+
                error_code                int16                                       0+
                partition_index           int32                                       0+
                leader_id                 int32                                       0+
                leader_epoch              int32                                       0+  = -1 ignorable
                replica_nodes             []int32                                     0+
                isr_nodes                 []int32                                     0+
                eligible_leader_replicas  []int32                                     0+  null 0+ = null
                last_known_elr            []int32                                     0+  null 0+ = null
                offline_replicas          []int32                                     0+  ignorable
            topic_authorized_operations   int32                                       0+  = -2147483648
        next_cursor                       Cursor                                      0+  null 0+ = null
            topic_name                    string                                      0+
            partition_index               int32                                       0+
    """
