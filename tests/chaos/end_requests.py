"""Finds the EndTxn requests in the connections between clients and brokers, and the time of each response.

A request may reach the coordinator long after its client has given it up and repeated it over another connection. That
does no harm from version 5 on, because each transaction then has an epoch of its own (KIP-890).
"""

import struct
import time
from collections.abc import Iterator

from kstore.protocol.headers import decode_request_header
from kstore.protocol.messages.end_txn import EndTxnRequest
from tests.chaos.history import EndRequest
from tests.chaos.network import Watcher

SIZE = struct.Struct(">i")
REQUEST = struct.Struct(">hhi")  # API key, version, correlation id
FIRST_SAFE_VERSION = 5
RESPONSE = struct.Struct(">i")  # correlation id


class Frames:
    """Cuts a stream into requests or responses. Only the first `wanted` bytes of each are kept."""

    def __init__(self, wanted: int) -> None:
        self._wanted = wanted
        self._begun = bytearray()
        self._left = 0  # bytes of the present frame that are still to come

    def feed(self, data: bytes) -> Iterator[bytes]:
        position = 0
        while position < len(data):
            if self._left == 0:
                missing = SIZE.size - len(self._begun)
                self._begun += data[position : position + missing]
                position += missing
                if len(self._begun) == SIZE.size:
                    (self._left,) = SIZE.unpack(self._begun)
                    self._begun.clear()
                continue
            part = min(self._left, len(data) - position)
            if len(self._begun) < self._wanted:
                self._begun += data[position : position + min(part, self._wanted - len(self._begun))]
            position += part
            self._left -= part
            if self._left == 0:
                yield bytes(self._begun)
                self._begun.clear()


class EndRequestWatcher(Watcher):
    """Adds the EndTxn requests of one connection to `found`."""

    def __init__(self, found: list[EndRequest]) -> None:
        self._found = found
        self._requests = Frames(wanted=1024)
        self._responses = Frames(wanted=RESPONSE.size)
        self._waiting: dict[int, EndRequest] = {}

    def on_request(self, data: bytes) -> None:
        for frame in self._requests.feed(data):
            api_key, version, correlation_id = REQUEST.unpack_from(frame)
            if api_key == EndTxnRequest.api_key and version < FIRST_SAFE_VERSION:
                position = decode_request_header(frame, 0, len(frame)).body_position
                body = EndTxnRequest.decode(frame, position, len(frame), version)
                producer = (body.producer_id, body.producer_epoch)
                request = EndRequest(body.transactional_id, producer, time.monotonic())
                self._waiting[correlation_id] = request
                self._found.append(request)

    def on_response(self, data: bytes) -> None:
        for frame in self._responses.feed(data):
            request = self._waiting.pop(RESPONSE.unpack_from(frame)[0], None)
            if request is not None:
                request.handled_s = time.monotonic()

    def on_target_closed(self) -> None:
        """The broker has dropped the requests without a response, or its process has ended."""
        for request in self._waiting.values():
            request.handled_s = time.monotonic()
