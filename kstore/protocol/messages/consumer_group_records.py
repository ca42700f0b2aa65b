"""Records of a group of the consumer protocol in `__consumer_offsets` (KIP-848).

group_records.py has the layout of keys and values, and the record types.
"""

from kstore.protocol.schema import Message


class ConsumerGroupKey(Message, versions="3-6", flexible="none"):
    TABLE = """
        group_id  string  3+
    """


class ConsumerGroupMemberKey(Message, versions="5-8", flexible="none"):
    TABLE = """
        group_id   string  5+
        member_id  string  5+
    """


class ConsumerGroupRegularExpressionKey(Message, versions="16", flexible="none"):
    TABLE = """
        group_id            string  16
        regular_expression  string  16
    """


class ConsumerGroupMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        epoch          int32  0+
        metadata_hash  int64  0+  tag 0 0+
    """


class ConsumerGroupPartitionMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        topics                  []TopicMetadata      0+
            topic_id            uuid                 0+
            topic_name          string               0+
            num_partitions      int32                0+
            partition_metadata  []PartitionMetadata  0+
                partition       int32                0+
                racks           []string             0+
    """


class ConsumerGroupMemberMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        instance_id              string                 0+  null 0+
        rack_id                  string                 0+  null 0+
        client_id                string                 0+
        client_host              string                 0+
        subscribed_topic_names   []string               0+
        subscribed_topic_regex   string                 0+  null 0+
        rebalance_timeout_ms     int32                  0+  = -1
        server_assignor          string                 0+  null 0+
        classic_member_metadata  ClassicMemberMetadata  0+  null 0+ tag 0 0+
            session_timeout_ms   int32                  0+
            supported_protocols  []ClassicProtocol      0+
                name             string                 0+
                metadata         bytes                  0+
    """


class ConsumerGroupTargetAssignmentMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        assignment_epoch      int32  0+
        assignment_timestamp  int64  0+  tag 0 0+ ignorable
    """


class ConsumerGroupTargetAssignmentMemberValue(Message, versions="0", flexible="0+"):
    TABLE = """
        topic_partitions  []TopicPartition  0+
            topic_id      uuid              0+
            partitions    []int32           0+
    """


class ConsumerGroupCurrentMemberAssignmentValue(Message, versions="0", flexible="0+"):
    TABLE = """
        member_epoch                   int32              0+
        previous_member_epoch          int32              0+
        state                          int8               0+
        assigned_partitions            []TopicPartitions  0+
        partitions_pending_revocation  []TopicPartitions  0+
        struct TopicPartitions
            topic_id                   uuid               0+
            partitions                 []int32            0+
            assignment_epochs          []int32            0+  null 0+ = null tag 0 0+
    """


class ConsumerGroupRegularExpressionValue(Message, versions="0", flexible="0+"):
    TABLE = """
        topics     []string  0+
        version    int64     0+
        timestamp  int64     0+
    """


# Record type, which is the version of the key -> key and value.
RECORDS: dict[int, tuple[type[Message], type[Message]]] = {
    3: (ConsumerGroupKey, ConsumerGroupMetadataValue),
    4: (ConsumerGroupKey, ConsumerGroupPartitionMetadataValue),
    5: (ConsumerGroupMemberKey, ConsumerGroupMemberMetadataValue),
    6: (ConsumerGroupKey, ConsumerGroupTargetAssignmentMetadataValue),
    7: (ConsumerGroupMemberKey, ConsumerGroupTargetAssignmentMemberValue),
    8: (ConsumerGroupMemberKey, ConsumerGroupCurrentMemberAssignmentValue),
    16: (ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue),
}
