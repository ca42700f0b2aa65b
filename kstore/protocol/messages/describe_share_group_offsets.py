"""DescribeShareGroupOffsets (90): start offsets and lags of share groups (KIP-932, KIP-1226)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeShareGroupOffsetsRequest(
    Message, api_key=Api.DESCRIBE_SHARE_GROUP_OFFSETS, versions="0-1", flexible="0+"
):
    TABLE = """
        groups              []DescribeShareGroupOffsetsRequestGroup  0+
            group_id        string                                   0+
            topics          []DescribeShareGroupOffsetsRequestTopic  0+  null 0+
                topic_name  string                                   0+
                partitions  []int32                                  0+
    """


class DescribeShareGroupOffsetsResponse(
    Message, api_key=Api.DESCRIBE_SHARE_GROUP_OFFSETS, versions="0-1", flexible="0+"
):
    TABLE = """
        throttle_time_ms             int32                                         0+
        groups                       []DescribeShareGroupOffsetsResponseGroup      0+
            group_id                 string                                        0+
            topics                   []DescribeShareGroupOffsetsResponseTopic      0+
                topic_name           string                                        0+
                topic_id             uuid                                          0+
                partitions           []DescribeShareGroupOffsetsResponsePartition  0+
                    partition_index  int32                                         0+
                    start_offset     int64                                         0+
                    leader_epoch     int32                                         0+
                    lag              int64                                         1+  = -1 ignorable
                    error_code       int16                                         0+
                    error_message    string                                        0+  null 0+ = null
            error_code               int16                                         0+
            error_message            string                                        0+  null 0+ = null
    """
