"""Envelope (58): a client's request that a broker forwards to the controller (KIP-590)."""

from kstore.protocol.api_keys import Api
from kstore.protocol.schema import Message


class EnvelopeRequest(Message, api_key=Api.ENVELOPE, versions="0", flexible="0+"):
    TABLE = """
        request_data         bytes  0+
        request_principal    bytes  0+  null 0+
        client_host_address  bytes  0+
    """


class EnvelopeResponse(Message, api_key=Api.ENVELOPE, versions="0", flexible="0+"):
    TABLE = """
        response_data  bytes  0+  null 0+ = null
        error_code     int16  0+
    """


class DefaultPrincipalData(Message, versions="0", flexible="0+"):
    """`request_principal` is the version as an int16, and this message."""

    TABLE = """
        type                 string  0+
        name                 string  0+
        token_authenticated  bool    0+
    """
