"""AssignReplicasToDirs (73): a broker tells the KRaft controller the log directories of its replicas (KIP-858)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class AssignReplicasToDirsRequest(Message, api_key=Api.ASSIGN_REPLICAS_TO_DIRS, versions="0", flexible="0+"):
    TABLE = """
        broker_id                    int32            0+
        broker_epoch                 int64            0+  = -1
        directories                  []DirectoryData  0+
            id                       uuid             0+
            topics                   []TopicData      0+
                topic_id             uuid             0+
                partitions           []PartitionData  0+
                    partition_index  int32            0+
    """


class AssignReplicasToDirsResponse(Message, api_key=Api.ASSIGN_REPLICAS_TO_DIRS, versions="0", flexible="0+"):
    TABLE = """
        throttle_time_ms             int32            0+
        error_code                   int16            0+
        directories                  []DirectoryData  0+
            id                       uuid             0+
            topics                   []TopicData      0+
                topic_id             uuid             0+
                partitions           []PartitionData  0+
                    partition_index  int32            0+
                    error_code       int16            0+
    """
