"""Sends each EndTxn request again while the producer's next transaction is open, like a delayed first copy.

Before transaction version 2 the late request ends that transaction, if it has the same producer epoch (KIP-890).
"""

import asyncio
import contextlib
import struct
import time
from collections import Counter

from kstore.protocol.headers import decode_request_header
from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.produce import ProduceRequest
from tests.chaos.end_requests import REQUEST, SIZE, Frames
from tests.chaos.history import EndRequest
from tests.chaos.network import HOST, Watcher

RESPONSE = struct.Struct(">ixih")  # correlation id, no tagged fields, throttle time, error code
TIMEOUT_S = 5.0


class LateEndRequests:
    """Repeats the EndTxn requests of one producer. `found` lists them, and `error_codes` counts their responses."""

    def __init__(self, port: int) -> None:
        self.found: list[EndRequest] = []
        self.error_codes: Counter[int] = Counter()
        self._port = port
        self._latest: bytes | None = None
        self._latest_s = 0.0
        self._tasks: set[asyncio.Task[None]] = set()

    def on_end(self, frame: bytes) -> None:
        self._latest, self._latest_s = frame, time.monotonic()

    def on_produced(self) -> None:
        """The transaction is open now. Its producer does not know it yet if the network is slow."""
        if self._latest is not None:
            task = asyncio.get_running_loop().create_task(self._send(self._latest, self._latest_s))
            self._tasks.add(task)
            task.add_done_callback(self._tasks.discard)
            self._latest = None

    async def _send(self, frame: bytes, sent_s: float) -> None:
        header = decode_request_header(frame, 0, len(frame))
        body = EndTxnRequest.decode(frame, header.body_position, len(frame), header.api_version)
        request = EndRequest(body.transactional_id, (body.producer_id, body.producer_epoch), sent_s)
        self.found.append(request)
        with contextlib.suppress(OSError, asyncio.IncompleteReadError, TimeoutError):  # the broker is killed
            async with asyncio.timeout(TIMEOUT_S):
                reader, writer = await asyncio.open_connection(HOST, self._port)
                with contextlib.closing(writer):
                    writer.write(SIZE.pack(len(frame)) + frame)
                    (size,) = SIZE.unpack(await reader.readexactly(SIZE.size))
                    _, _, error_code = RESPONSE.unpack_from(await reader.readexactly(size))
                    self.error_codes[error_code] += 1
        request.handled_s = time.monotonic()


class LateEndWatcher(Watcher):
    """Reports the EndTxn requests and Produce responses of one connection to `late`."""

    def __init__(self, late: LateEndRequests) -> None:
        self._late = late
        self._requests = Frames(wanted=1024)
        self._responses = Frames(wanted=SIZE.size)
        self._produces: set[int] = set()  # correlation ids

    def on_request(self, data: bytes) -> None:
        for frame in self._requests.feed(data):
            api_key, _, correlation_id = REQUEST.unpack_from(frame)
            if api_key == EndTxnRequest.api_key:
                self._late.on_end(frame)
            elif api_key == ProduceRequest.api_key:
                self._produces.add(correlation_id)

    def on_response(self, data: bytes) -> None:
        for frame in self._responses.feed(data):
            (correlation_id,) = SIZE.unpack(frame)
            if correlation_id in self._produces:
                self._produces.discard(correlation_id)
                self._late.on_produced()
