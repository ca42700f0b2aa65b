"""DeleteShareGroupOffsets (92): removes topics from an empty share group."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DeleteShareGroupOffsetsRequest(Message, api_key=Api.DELETE_SHARE_GROUP_OFFSETS, versions="0", flexible="0+"):
    TABLE = """
        group_id        string                                 0+
        topics          []DeleteShareGroupOffsetsRequestTopic  0+
            topic_name  string                                 0+
    """


class DeleteShareGroupOffsetsResponse(Message, api_key=Api.DELETE_SHARE_GROUP_OFFSETS, versions="0", flexible="0+"):
    TABLE = """
        throttle_time_ms   int32                                   0+
        error_code         int16                                   0+
        error_message      string                                  0+  null 0+ = null
        responses          []DeleteShareGroupOffsetsResponseTopic  0+
            topic_name     string                                  0+
            topic_id       uuid                                    0+
            error_code     int16                                   0+
            error_message  string                                  0+  null 0+ = null
    """
