"""WriteShareGroupState (85): a leader stores changed record states."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class WriteShareGroupStateRequest(Message, api_key=Api.WRITE_SHARE_GROUP_STATE, versions="0-1", flexible="0+"):
    TABLE = """
        group_id                         string            0+
        topics                           []WriteStateData  0+
            topic_id                     uuid              0+
            partitions                   []PartitionData   0+
                partition                int32             0+
                state_epoch              int32             0+
                leader_epoch             int32             0+
                start_offset             int64             0+
                delivery_complete_count  int32             1+  = -1 ignorable
                state_batches            []StateBatch      0+
                    first_offset         int64             0+
                    last_offset          int64             0+
                    delivery_state       int8              0+
                    delivery_count       int16             0+
    """


class WriteShareGroupStateResponse(Message, api_key=Api.WRITE_SHARE_GROUP_STATE, versions="0-1", flexible="0+"):
    TABLE = """
        results                []WriteStateResult  0+
            topic_id           uuid                0+
            partitions         []PartitionResult   0+
                partition      int32               0+
                error_code     int16               0+
                error_message  string              0+  null 0+ = null
    """
