"""InitializeShareGroupState (83): the group coordinator creates or resets the states of partitions."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class InitializeShareGroupStateRequest(Message, api_key=Api.INITIALIZE_SHARE_GROUP_STATE, versions="0", flexible="0+"):
    TABLE = """
        group_id              string                 0+
        topics                []InitializeStateData  0+
            topic_id          uuid                   0+
            partitions        []PartitionData        0+
                partition     int32                  0+
                state_epoch   int32                  0+
                start_offset  int64                  0+
    """


class InitializeShareGroupStateResponse(Message, api_key=Api.INITIALIZE_SHARE_GROUP_STATE, versions="0", flexible="0+"):
    TABLE = """
        results                []InitializeStateResult  0+
            topic_id           uuid                     0+
            partitions         []PartitionResult        0+
                partition      int32                    0+
                error_code     int16                    0+
                error_message  string                   0+  null 0+ = null
    """
