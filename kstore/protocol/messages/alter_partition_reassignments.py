"""AlterPartitionReassignments (45): moves partitions to other replicas; null cancels a reassignment (KIP-455).

From version 1 on the request may forbid a change of the replication factor (KIP-860).
"""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class AlterPartitionReassignmentsRequest(
    Message, api_key=Api.ALTER_PARTITION_REASSIGNMENTS, versions="0-1", flexible="0+"
):
    TABLE = """
        timeout_ms                       int32                    0+  = 60000
        allow_replication_factor_change  bool                     1+  = true
        topics                           []ReassignableTopic      0+
            name                         string                   0+
            partitions                   []ReassignablePartition  0+
                partition_index          int32                    0+
                replicas                 []int32                  0+  null 0+ = null
    """


class AlterPartitionReassignmentsResponse(
    Message, api_key=Api.ALTER_PARTITION_REASSIGNMENTS, versions="0-1", flexible="0+"
):
    TABLE = """
        throttle_time_ms                 int32                            0+
        allow_replication_factor_change  bool                             1+  = true ignorable
        error_code                       int16                            0+
        error_message                    string                           0+  null 0+
        responses                        []ReassignableTopicResponse      0+
            name                         string                           0+
            partitions                   []ReassignablePartitionResponse  0+
                partition_index          int32                            0+
                error_code               int16                            0+
                error_message            string                           0+  null 0+
    """
