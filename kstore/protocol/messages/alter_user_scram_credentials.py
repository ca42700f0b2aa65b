"""AlterUserScramCredentials (51): sets and removes SCRAM credentials of users (KIP-554)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class AlterUserScramCredentialsRequest(Message, api_key=Api.ALTER_USER_SCRAM_CREDENTIALS, versions="0", flexible="0+"):
    TABLE = """
        deletions            []ScramCredentialDeletion   0+
            name             string                      0+
            mechanism        int8                        0+
        upsertions           []ScramCredentialUpsertion  0+
            name             string                      0+
            mechanism        int8                        0+
            iterations       int32                       0+
            salt             bytes                       0+
            salted_password  bytes                       0+
    """


class AlterUserScramCredentialsResponse(Message, api_key=Api.ALTER_USER_SCRAM_CREDENTIALS, versions="0", flexible="0+"):
    TABLE = """
        throttle_time_ms   int32                              0+
        results            []AlterUserScramCredentialsResult  0+
            user           string                             0+
            error_code     int16                              0+
            error_message  string                             0+  null 0+
    """
