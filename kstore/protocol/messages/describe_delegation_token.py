"""DescribeDelegationToken (41): the delegation tokens of some owners, or all (KIP-48)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeDelegationTokenRequest(Message, api_key=Api.DESCRIBE_DELEGATION_TOKEN, versions="0-3", flexible="2+"):
    TABLE = """
        owners              []DescribeDelegationTokenOwner  0+  null 0+
            principal_type  string                          0+
            principal_name  string                          0+
    """


class DescribeDelegationTokenResponse(Message, api_key=Api.DESCRIBE_DELEGATION_TOKEN, versions="0-3", flexible="2+"):
    TABLE = """
        error_code                          int16                              0+
        tokens                              []DescribedDelegationToken         0+
            principal_type                  string                             0+
            principal_name                  string                             0+
            token_requester_principal_type  string                             3+
            token_requester_principal_name  string                             3+
            issue_timestamp                 int64                              0+
            expiry_timestamp                int64                              0+
            max_timestamp                   int64                              0+
            token_id                        string                             0+
            hmac                            bytes                              0+
            renewers                        []DescribedDelegationTokenRenewer  0+
                principal_type              string                             0+
                principal_name              string                             0+
        throttle_time_ms                    int32                              0+
    """
