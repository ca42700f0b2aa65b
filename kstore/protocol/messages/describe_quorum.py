"""DescribeQuorum (55): the voters and observers of the metadata log, and their offsets (KIP-595, KIP-836, KIP-853)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeQuorumRequest(Message, api_key=Api.DESCRIBE_QUORUM, versions="0-2", flexible="0+"):
    TABLE = """
        topics                   []TopicData      0+
            topic_name           string           0+
            partitions           []PartitionData  0+
                partition_index  int32            0+
    """


class DescribeQuorumResponse(Message, api_key=Api.DESCRIBE_QUORUM, versions="0-2", flexible="0+"):
    TABLE = """
        error_code                    int16            0+
        error_message                 string           2+  null 2+ ignorable
        topics                        []TopicData      0+
            topic_name                string           0+
            partitions                []PartitionData  0+
                partition_index       int32            0+
                error_code            int16            0+
                error_message         string           2+  null 2+ ignorable
                leader_id             int32            0+
                leader_epoch          int32            0+
                high_watermark        int64            0+
                current_voters        []ReplicaState   0+
                observers             []ReplicaState   0+
        nodes                         []Node           2+
            node_id                   int32            2+
            listeners                 []Listener       2+
                name                  string           2+
                host                  string           2+
                port                  uint16           2+
        struct ReplicaState
            replica_id                int32            0+
            replica_directory_id      uuid             2+
            log_end_offset            int64            0+
            last_fetch_timestamp      int64            1+  = -1 ignorable
            last_caught_up_timestamp  int64            1+  = -1 ignorable
    """
