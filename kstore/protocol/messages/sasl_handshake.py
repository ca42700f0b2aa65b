"""SaslHandshake (17): which mechanism a client wants to log in with (KIP-43, KIP-152)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class SaslHandshakeRequest(Message, api_key=Api.SASL_HANDSHAKE, versions="0-1", flexible="none"):
    TABLE = """
        mechanism  string  0+
    """


class SaslHandshakeResponse(Message, api_key=Api.SASL_HANDSHAKE, versions="0-1", flexible="none"):
    TABLE = """
        error_code  int16     0+
        mechanisms  []string  0+
    """
