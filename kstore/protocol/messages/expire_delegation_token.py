"""ExpireDelegationToken (40): changes the expiry time of a delegation token (KIP-48)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class ExpireDelegationTokenRequest(Message, api_key=Api.EXPIRE_DELEGATION_TOKEN, versions="0-2", flexible="2+"):
    TABLE = """
        hmac                   bytes  0+
        expiry_time_period_ms  int64  0+
    """


class ExpireDelegationTokenResponse(Message, api_key=Api.EXPIRE_DELEGATION_TOKEN, versions="0-2", flexible="2+"):
    TABLE = """
        error_code           int16  0+
        expiry_timestamp_ms  int64  0+
        throttle_time_ms     int32  0+
    """
