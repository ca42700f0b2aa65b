"""TxnOffsetCommit (28): commits a group's offsets as part of a transaction (KIP-98; members, KIP-447)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class TxnOffsetCommitRequest(Message, api_key=Api.TXN_OFFSET_COMMIT, versions="0-6", flexible="3+"):
    TABLE = """
        transactional_id                string                             0+
        group_id                        string                             0+
        producer_id                     int64                              0+
        producer_epoch                  int16                              0+
        generation_id                   int32                              3+  = -1
        member_id                       string                             3+
        group_instance_id               string                             3+  null 3+ = null
        topics                          []TxnOffsetCommitRequestTopic      0+
            name                        string                             0-5 ignorable
            topic_id                    uuid                               6+  ignorable
            partitions                  []TxnOffsetCommitRequestPartition  0+
                partition_index         int32                              0+
                committed_offset        int64                              0+
                committed_leader_epoch  int32                              2+  = -1 ignorable
                committed_metadata      string                             0+  null 0+
    """


class TxnOffsetCommitResponse(Message, api_key=Api.TXN_OFFSET_COMMIT, versions="0-6", flexible="3+"):
    TABLE = """
        throttle_time_ms         int32                               0+
        topics                   []TxnOffsetCommitResponseTopic      0+
            name                 string                              0-5 ignorable
            topic_id             uuid                                6+  ignorable
            partitions           []TxnOffsetCommitResponsePartition  0+
                partition_index  int32                               0+
                error_code       int16                               0+
    """
