"""SaslAuthenticate (36): one step of a login (KIP-152; the end of the session, KIP-368)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class SaslAuthenticateRequest(Message, api_key=Api.SASL_AUTHENTICATE, versions="0-2", flexible="2+"):
    TABLE = """
        auth_bytes  bytes  0+
    """


class SaslAuthenticateResponse(Message, api_key=Api.SASL_AUTHENTICATE, versions="0-2", flexible="2+"):
    TABLE = """
        error_code           int16   0+
        error_message        string  0+  null 0+
        auth_bytes           bytes   0+
        session_lifetime_ms  int64   1+  ignorable
    """
