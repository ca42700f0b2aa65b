"""Damages the checksum of one batch in a Fetch response."""

import struct
from collections.abc import Iterator
from typing import NamedTuple

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD
from kstore.protocol.messages.fetch import FetchResponse
from kstore.protocol.schema import MessageStruct
from kstore.server.responses.respond import respond
from kstore.testing.faults.fault import WRONG_CHECKSUM, Fault, FaultList
from kstore.testing.faults.frames import Frame, decode_response
from kstore.testing.faults.targets import DecodedRequest

#   base offset (8) | length (4) | leader epoch (4) | magic (1) | CRC (4) | attributes (2) | last offset delta (4)
BATCH_START = struct.Struct(">qi11xi")
CRC_POSITION = 17


class FetchedBatch(NamedTuple):
    topic: MessageStruct
    partition: MessageStruct
    position: int
    offsets: range

    def damage_checksum(self) -> None:
        records = bytearray(self.partition.records)
        records[self.position + CRC_POSITION] ^= 0xFF
        self.partition.records = bytes(records)


def fetched_batches(response: FetchResponse) -> Iterator[FetchedBatch]:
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


def with_wrong_checksum(request: DecodedRequest, faults: FaultList, frame: Frame) -> Frame:
    """Returns the frame unchanged unless such a fault is due."""
    candidates = [each for each in faults.faults if each.action.kind == WRONG_CHECKSUM and each.is_active]
    if not candidates:
        return frame
    response = decode_response(request.header, frame)
    batches = {each: batch for each in candidates if (batch := _selected_batch(request, response, each))}
    fault = faults.take(request, lambda each: each in batches)
    if fault is None:
        return frame
    batches[fault].damage_checksum()
    return respond(request.header, response)


def _selected_batch(request: DecodedRequest, response: FetchResponse, fault: Fault) -> FetchedBatch | None:
    for batch in fetched_batches(response):
        topic = request.topic_name(batch.topic, "topic")
        has_offset = fault.action.offset is None or fault.action.offset in batch.offsets
        if has_offset and fault.selector.has_target(topic, batch.partition.partition_index):
            return batch
    return None
