"""ReadShareGroupStateSummary (87): start offsets and finished counts, for the lag."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class ReadShareGroupStateSummaryRequest(
    Message, api_key=Api.READ_SHARE_GROUP_STATE_SUMMARY, versions="0-1", flexible="0+"
):
    TABLE = """
        group_id              string                  0+
        topics                []ReadStateSummaryData  0+
            topic_id          uuid                    0+
            partitions        []PartitionData         0+
                partition     int32                   0+
                leader_epoch  int32                   0+
    """


class ReadShareGroupStateSummaryResponse(
    Message, api_key=Api.READ_SHARE_GROUP_STATE_SUMMARY, versions="0-1", flexible="0+"
):
    TABLE = """
        results                          []ReadStateSummaryResult  0+
            topic_id                     uuid                      0+
            partitions                   []PartitionResult         0+
                partition                int32                     0+
                error_code               int16                     0+
                error_message            string                    0+  null 0+ = null
                state_epoch              int32                     0+
                leader_epoch             int32                     0+
                start_offset             int64                     0+
                delivery_complete_count  int32                     1+  = -1 ignorable
    """
