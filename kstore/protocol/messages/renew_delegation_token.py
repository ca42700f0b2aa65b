"""RenewDelegationToken (39): a delegation token stays valid for longer (KIP-48)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class RenewDelegationTokenRequest(Message, api_key=Api.RENEW_DELEGATION_TOKEN, versions="0-2", flexible="2+"):
    TABLE = """
        hmac             bytes  0+
        renew_period_ms  int64  0+
    """


class RenewDelegationTokenResponse(Message, api_key=Api.RENEW_DELEGATION_TOKEN, versions="0-2", flexible="2+"):
    TABLE = """
        error_code           int16  0+
        expiry_timestamp_ms  int64  0+
        throttle_time_ms     int32  0+
    """
