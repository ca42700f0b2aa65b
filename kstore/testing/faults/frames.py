"""Reads and damages the responses that handlers have encoded."""

import struct
from collections.abc import Iterator
from typing import Any, NamedTuple

from kstore._native.batch import HEADER_SIZE, LOG_OVERHEAD
from kstore._native.connection import Request
from kstore.protocol.framing import LENGTH_SIZE
from kstore.protocol.headers import encode_response_header
from kstore.protocol.messages import schema
from kstore.protocol.schema import Message, MessageStruct

# The result of a handler: bytes, a list of bytes and file slices, or None for no response.
Frame = Any

#   base offset (8) | length (4) | leader epoch (4) | magic (1) | CRC (4) | attributes (2) | last offset delta (4)
BATCH_START = struct.Struct(">qi11xi")
CRC_POSITION = 17


def decode_response(request: Request, frame: Frame) -> Message:
    parts = [frame] if isinstance(frame, bytes) else frame
    data = b"".join(part if isinstance(part, bytes) else part.read() for part in parts)
    position = LENGTH_SIZE + len(encode_response_header(request.api_key, request.api_version, 0))
    return schema(request.api_key)[1].decode(data, position, len(data), request.api_version)


class FetchedBatch(NamedTuple):
    topic: MessageStruct
    partition: MessageStruct
    position: int
    offsets: range

    def damage_checksum(self) -> None:
        records = bytearray(self.partition.records)
        records[self.position + CRC_POSITION] ^= 0xFF
        self.partition.records = bytes(records)


def fetched_batches(response: Message) -> Iterator[FetchedBatch]:
    """The complete batches of a Fetch response."""
    for topic in response.responses:
        for partition in topic.partitions:
            records, position = partition.records or b"", 0
            while position + HEADER_SIZE <= len(records):
                base_offset, length, last_delta = BATCH_START.unpack_from(records, position)
                end = position + LOG_OVERHEAD + length
                if end <= len(records):
                    yield FetchedBatch(topic, partition, position, range(base_offset, base_offset + last_delta + 1))
                position = end
