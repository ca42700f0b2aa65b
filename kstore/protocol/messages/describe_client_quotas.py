"""DescribeClientQuotas (48): the quotas of users, client ids and addresses (KIP-546)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeClientQuotasRequest(Message, api_key=Api.DESCRIBE_CLIENT_QUOTAS, versions="0-1", flexible="1+"):
    TABLE = """
        components       []ComponentData  0+
            entity_type  string           0+
            match_type   int8             0+
            match        string           0+  null 0+
        strict           bool             0+
    """


class DescribeClientQuotasResponse(Message, api_key=Api.DESCRIBE_CLIENT_QUOTAS, versions="0-1", flexible="1+"):
    TABLE = """
        throttle_time_ms     int32         0+
        error_code           int16         0+
        error_message        string        0+  null 0+
        entries              []EntryData   0+  null 0+
            entity           []EntityData  0+
                entity_type  string        0+
                entity_name  string        0+  null 0+
            values           []ValueData   0+
                key          string        0+
                value        float64       0+
    """
