"""Records of a share group in `__consumer_offsets` (KIP-932).

group_records.py has the layout of keys and values, and the record types.
"""

from kstore.protocol.schema import Message


class ShareGroupKey(Message, versions="11-15", flexible="none"):
    TABLE = """
        group_id  string  11+
    """


class ShareGroupMemberKey(Message, versions="10-14", flexible="none"):
    TABLE = """
        group_id   string  10+
        member_id  string  10+
    """


class ShareGroupMemberMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        rack_id                 string    0+  null 0+
        client_id               string    0+
        client_host             string    0+
        subscribed_topic_names  []string  0+
    """


class ShareGroupMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        epoch          int32  0+
        metadata_hash  int64  0+
    """


class ShareGroupTargetAssignmentMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        assignment_epoch      int32  0+
        assignment_timestamp  int64  0+  tag 0 0+ ignorable
    """


class ShareGroupTargetAssignmentMemberValue(Message, versions="0", flexible="0+"):
    TABLE = """
        topic_partitions  []TopicPartition  0+
            topic_id      uuid              0+
            partitions    []int32           0+
    """


class ShareGroupCurrentMemberAssignmentValue(Message, versions="0", flexible="0+"):
    TABLE = """
        member_epoch           int32              0+
        previous_member_epoch  int32              0+
        state                  int8               0+
        assigned_partitions    []TopicPartitions  0+
        struct TopicPartitions
            topic_id           uuid               0+
            partitions         []int32            0+
    """


class ShareGroupStatePartitionMetadataValue(Message, versions="0", flexible="0+"):
    TABLE = """
        initializing_topics  []TopicPartitionsInfo  0+
        initialized_topics   []TopicPartitionsInfo  0+
        deleting_topics      []TopicInfo            0+
        struct TopicPartitionsInfo
            topic_id         uuid                   0+
            topic_name       string                 0+
            partitions       []int32                0+
        struct TopicInfo
            topic_id         uuid                   0+
            topic_name       string                 0+
    """


# Record type, which is the version of the key -> key and value.
RECORDS: dict[int, tuple[type[Message], type[Message]]] = {
    10: (ShareGroupMemberKey, ShareGroupMemberMetadataValue),
    11: (ShareGroupKey, ShareGroupMetadataValue),
    12: (ShareGroupKey, ShareGroupTargetAssignmentMetadataValue),
    13: (ShareGroupMemberKey, ShareGroupTargetAssignmentMemberValue),
    14: (ShareGroupMemberKey, ShareGroupCurrentMemberAssignmentValue),
    15: (ShareGroupKey, ShareGroupStatePartitionMetadataValue),
}
