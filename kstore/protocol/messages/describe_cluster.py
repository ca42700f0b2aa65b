"""DescribeCluster (60): brokers, controller and cluster id (KIP-700; endpoint types KIP-919; fenced brokers
KIP-1073).

The tags from 10000 on are kstore's own, and Kafka ignores them. A broker lists its problems only for a client that asks
(`server/responses/problems.py`). `problems_status` is an error code, or -1 if it does not know the question.
`time_ms` is the broker's wall clock, and is sent to the same clients. `release` is the version of kstore. It comes
with the problems. So do the address of the broker's remote storage, and the sizes of the tiered partitions that it
leads. In those, -1 means unknown.
"""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeClusterRequest(Message, api_key=Api.DESCRIBE_CLUSTER, versions="0-2", flexible="0+"):
    TABLE = """
        include_cluster_authorized_operations  bool  0+
        endpoint_type                          int8  1+  = 1
        include_fenced_brokers                 bool  2+
        include_problems                       bool  0+  tag 10000 0+
    """


class DescribeClusterResponse(Message, api_key=Api.DESCRIBE_CLUSTER, versions="0-2", flexible="0+"):
    TABLE = """
        throttle_time_ms               int32                    0+
        error_code                     int16                    0+
        error_message                  string                   0+  null 0+ = null
        endpoint_type                  int8                     1+  = 1
        cluster_id                     string                   0+
        controller_id                  int32                    0+  = -1
        brokers                        []DescribeClusterBroker  0+
            broker_id                  int32                    0+
            host                       string                   0+
            port                       int32                    0+
            rack                       string                   0+  null 0+ = null
            is_fenced                  bool                     2+
        cluster_authorized_operations  int32                    0+  = -2147483648
        problems_status                int16                    0+  tag 10000 0+ = -1
        problems                       []BrokerProblem          0+  tag 10001 0+
            kind                       string                   0+
            since_ms                   int64                    0+
            log_dir                    string                   0+
            topic                      string                   0+
            partition                  int32                    0+  = -1
            first_offset               int64                    0+  = -1
            end_offset                 int64                    0+  = -1
            is_unreadable              bool                     0+
            detail                     string                   0+
            left_out                   int32                    0+
        time_ms                        int64                    0+  tag 10002 0+ = -1
        release                        string                   0+  tag 10003 0+
        store_address                  string                   0+  tag 10004 0+
        archives                       []PartitionArchive       0+  tag 10005 0+
            topic                      string                   0+
            partition                  int32                    0+
            local_bytes                int64                    0+
            archived_bytes             int64                    0+
            waiting_bytes              int64                    0+
            unarchived_bytes           int64                    0+  tag 10000 0+ = -1
            unarchived_age_ms          int64                    0+  tag 10001 0+ = -1
        backup_address                 string                   0+  tag 10006 0+
        backup_age_ms                  int64                    0+  tag 10007 0+ = -1
        restore_id                     string                   0+  tag 10008 0+
    """
