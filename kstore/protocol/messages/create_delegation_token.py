"""CreateDelegationToken (38): a token that others may log in with (KIP-48; for another owner, KIP-373)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class CreateDelegationTokenRequest(Message, api_key=Api.CREATE_DELEGATION_TOKEN, versions="0-3", flexible="2+"):
    TABLE = """
        owner_principal_type  string               3+  null 3+
        owner_principal_name  string               3+  null 3+
        renewers              []CreatableRenewers  0+
            principal_type    string               0+
            principal_name    string               0+
        max_lifetime_ms       int64                0+
    """


class CreateDelegationTokenResponse(Message, api_key=Api.CREATE_DELEGATION_TOKEN, versions="0-3", flexible="2+"):
    TABLE = """
        error_code                      int16   0+
        principal_type                  string  0+
        principal_name                  string  0+
        token_requester_principal_type  string  3+
        token_requester_principal_name  string  3+
        issue_timestamp_ms              int64   0+
        expiry_timestamp_ms             int64   0+
        max_timestamp_ms                int64   0+
        token_id                        string  0+
        hmac                            bytes   0+
        throttle_time_ms                int32   0+
    """
