"""DeleteShareGroupState (86): the group coordinator deletes the states of partitions."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DeleteShareGroupStateRequest(Message, api_key=Api.DELETE_SHARE_GROUP_STATE, versions="0", flexible="0+"):
    TABLE = """
        group_id           string             0+
        topics             []DeleteStateData  0+
            topic_id       uuid               0+
            partitions     []PartitionData    0+
                partition  int32              0+
    """


class DeleteShareGroupStateResponse(Message, api_key=Api.DELETE_SHARE_GROUP_STATE, versions="0", flexible="0+"):
    TABLE = """
        results                []DeleteStateResult  0+
            topic_id           uuid                 0+
            partitions         []PartitionResult    0+
                partition      int32                0+
                error_code     int16                0+
                error_message  string               0+  null 0+ = null
    """
