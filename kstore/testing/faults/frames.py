"""Decodes the responses that handlers have encoded."""

from typing import Any

from kstore.protocol.framing import LENGTH_SIZE
from kstore.protocol.headers import encode_response_header
from kstore.protocol.messages import schema
from kstore.protocol.schema import MessageStruct
from kstore.server.connections.connection import Request

# The result of a handler: bytes, a list of bytes and file slices, or None for no response.
Frame = Any


def decode_response(request: Request, frame: Frame) -> MessageStruct:
    parts = [frame] if isinstance(frame, bytes) else frame
    data = b"".join(part if isinstance(part, bytes) else part.read() for part in parts)
    position = LENGTH_SIZE + len(encode_response_header(request.api_key, request.api_version, 0))
    return schema(request.api_key)[1].decode(data, position, len(data), request.api_version)
