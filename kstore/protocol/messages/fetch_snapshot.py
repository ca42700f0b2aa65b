"""FetchSnapshot (59): a piece of a snapshot of the metadata log (KIP-630)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class FetchSnapshotRequest(Message, api_key=Api.FETCH_SNAPSHOT, versions="0-1", flexible="0+"):
    TABLE = """
        cluster_id                    string               0+  null 0+ tag 0 0+ = null
        replica_id                    int32                0+  = -1
        max_bytes                     int32                0+  = 0x7fffffff
        topics                        []TopicSnapshot      0+
            name                      string               0+
            partitions                []PartitionSnapshot  0+
                partition             int32                0+
                current_leader_epoch  int32                0+
                snapshot_id           SnapshotId           0+
                    end_offset        int64                0+
                    epoch             int32                0+
                position              int64                0+
                replica_directory_id  uuid                 1+  tag 0 1+ ignorable
    """


class FetchSnapshotResponse(Message, api_key=Api.FETCH_SNAPSHOT, versions="0-1", flexible="0+"):
    TABLE = """
        throttle_time_ms           int32                0+  ignorable
        error_code                 int16                0+
        topics                     []TopicSnapshot      0+
            name                   string               0+
            partitions             []PartitionSnapshot  0+
                index              int32                0+
                error_code         int16                0+
                snapshot_id        SnapshotId           0+
                    end_offset     int64                0+
                    epoch          int32                0+
                current_leader     LeaderIdAndEpoch     0+  tag 0 0+
                    leader_id      int32                0+
                    leader_epoch   int32                0+
                size               int64                0+
                position           int64                0+
                unaligned_records  records              0+
        node_endpoints             []NodeEndpoint       1+  tag 0 1+
            node_id                int32                1+
            host                   string               1+
            port                   uint16               1+
    """
