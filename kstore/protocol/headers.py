"""Headers of requests and responses.

Request header version 0, which only ControlledShutdown 0 uses, has no client id. Version 1 has one. Version 2 is for
flexible requests and also has tagged fields. The client id has a 16-bit length in all versions.

The header of a flexible response has tagged fields. ApiVersions is the exception, because a client must be able to read
its response before it knows any version (KIP-482, KIP-511; ApiKeys.java).
"""

from kstore._native.codec.produce_fetch import (
    RequestHeader,
    decode_request_header,
    encode_response_header,
    has_tagged_response_header,
)
from kstore.protocol.api_keys import Api, is_flexible

__all__ = [
    "RequestHeader",
    "decode_request_header",
    "encode_request_header",
    "encode_response_header",
    "has_tagged_response_header",
]


def encode_request_header(api_key: int, api_version: int, correlation_id: int, client_id: str | None) -> bytes:
    header = (
        api_key.to_bytes(2, "big", signed=True)
        + api_version.to_bytes(2, "big", signed=True)
        + correlation_id.to_bytes(4, "big", signed=True)
    )
    if api_key == Api.CONTROLLED_SHUTDOWN and api_version == 0:
        return header
    if client_id is None:
        header += b"\xff\xff"
    else:
        name = client_id.encode()
        header += len(name).to_bytes(2, "big", signed=True) + name
    return header + b"\0" if is_flexible(api_key, api_version) else header
