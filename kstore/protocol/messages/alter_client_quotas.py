"""AlterClientQuotas (49): sets and removes quotas of users, client ids and addresses (KIP-546)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class AlterClientQuotasRequest(Message, api_key=Api.ALTER_CLIENT_QUOTAS, versions="0-1", flexible="1+"):
    TABLE = """
        entries              []EntryData   0+
            entity           []EntityData  0+
                entity_type  string        0+
                entity_name  string        0+  null 0+
            ops              []OpData      0+
                key          string        0+
                value        float64       0+
                remove       bool          0+
        validate_only        bool          0+
    """


class AlterClientQuotasResponse(Message, api_key=Api.ALTER_CLIENT_QUOTAS, versions="0-1", flexible="1+"):
    TABLE = """
        throttle_time_ms     int32         0+
        entries              []EntryData   0+
            error_code       int16         0+
            error_message    string        0+  null 0+
            entity           []EntityData  0+
                entity_type  string        0+
                entity_name  string        0+  null 0+
    """
