"""Reads the body of an HTTP request, which has a Content-Length or comes in chunks (RFC 9112)."""

import re
from email.message import Message
from http.client import HTTPException, parse_headers
from io import BufferedIOBase

MAX_BODY_BYTES = 64 * 1024
MAX_LINE_BYTES = 1024
CHUNK_START = re.compile(rb"([0-9A-Fa-f]+)[ \t]*(?:;.*)?\r\n")


def read_body(headers: Message, stream: BufferedIOBase) -> bytes:
    """Raises ValueError."""
    encoding = headers.get("Transfer-Encoding")
    if encoding is None:
        return _read(stream, int(headers.get("Content-Length", 0)), MAX_BODY_BYTES)
    if encoding.strip().lower() != "chunked":
        raise ValueError(f"the Transfer-Encoding is {encoding!r}, not chunked")
    body = bytearray()
    while size := _read_chunk_size(stream):
        body += _read(stream, size, MAX_BODY_BYTES - len(body))
        if stream.read(2) != b"\r\n":
            raise ValueError("a chunk does not end after its size")
    try:
        parse_headers(stream)
    except HTTPException as error:
        raise ValueError(f"the trailer is invalid: {error}") from None
    return bytes(body)


def _read_chunk_size(stream: BufferedIOBase) -> int:
    start = CHUNK_START.fullmatch(stream.readline(MAX_LINE_BYTES))
    if start is None:
        raise ValueError("a chunk does not begin with its size")
    return int(start[1], 16)


def _read(stream: BufferedIOBase, size: int, max_size: int) -> bytes:
    if not 0 <= size <= max_size:
        raise ValueError(f"a body may have at most {MAX_BODY_BYTES} bytes")
    data = stream.read(size)
    if len(data) < size:
        raise ValueError("the body is incomplete")
    return data
