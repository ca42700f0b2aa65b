"""DescribeUserScramCredentials (50): which SCRAM credentials users have (KIP-554)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class DescribeUserScramCredentialsRequest(
    Message, api_key=Api.DESCRIBE_USER_SCRAM_CREDENTIALS, versions="0", flexible="0+"
):
    TABLE = """
        users     []UserName  0+  null 0+
            name  string      0+
    """


class DescribeUserScramCredentialsResponse(
    Message, api_key=Api.DESCRIBE_USER_SCRAM_CREDENTIALS, versions="0", flexible="0+"
):
    TABLE = """
        throttle_time_ms      int32                                 0+
        error_code            int16                                 0+
        error_message         string                                0+  null 0+
        results               []DescribeUserScramCredentialsResult  0+
            user              string                                0+
            error_code        int16                                 0+
            error_message     string                                0+  null 0+
            credential_infos  []CredentialInfo                      0+
                mechanism     int8                                  0+
                iterations    int32                                 0+
    """
