"""ShareGroupHeartbeat (76): heartbeat of a member of a share group (KIP-932)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class ShareGroupHeartbeatRequest(Message, api_key=Api.SHARE_GROUP_HEARTBEAT, versions="1", flexible="0+"):
    TABLE = """
        group_id                string    0+
        member_id               string    0+
        member_epoch            int32     0+
        rack_id                 string    0+  null 0+ = null
        subscribed_topic_names  []string  0+  null 0+ = null
    """


class ShareGroupHeartbeatResponse(Message, api_key=Api.SHARE_GROUP_HEARTBEAT, versions="1", flexible="0+"):
    TABLE = """
        throttle_time_ms       int32              0+
        error_code             int16              0+
        error_message          string             0+  null 0+ = null
        member_id              string             0+  null 0+ = null
        member_epoch           int32              0+
        heartbeat_interval_ms  int32              0+
        assignment             Assignment         0+  null 0+ = null
            topic_partitions   []TopicPartitions  0+
        struct TopicPartitions
            topic_id           uuid               0+
            partitions         []int32            0+
    """
