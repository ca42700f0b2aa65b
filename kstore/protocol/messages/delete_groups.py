"""DeleteGroups (42): deletes empty groups and their offsets (KIP-229)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DeleteGroupsRequest(Message, api_key=Api.DELETE_GROUPS, versions="0-3", flexible="2+"):
    TABLE = """
        groups_names  []string  0+
    """


class DeleteGroupsResponse(Message, api_key=Api.DELETE_GROUPS, versions="0-3", flexible="2+"):
    TABLE = """
        throttle_time_ms   int32                   0+
        results            []DeletableGroupResult  0+
            group_id       string                  0+
            error_code     int16                   0+
            error_message  string                  3+  null 3+ = null ignorable
    """
