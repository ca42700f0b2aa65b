"""Prepared requests, and connections that keep their responses for a later check.

Decoding every response would take the client longer than the broker needs for it. Some must be decoded, because a
refusal costs little and would falsify the figures.
"""

import time
from collections.abc import Collection, Sequence
from itertools import cycle
from typing import Any, NamedTuple

from benchmarks.growth.site import PATIENCE_S
from kstore.errors import NONE
from kstore.errors.names import error_name
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.headers import has_tagged_response_header
from kstore.protocol.messages import schema
from tests.fix_broker import Client, frame
from tests.server.access.requests import build, error_codes

CLIENT_ID = "bench"
RETRY_PAUSE_S = 0.005
RETRY_PATIENCE_S = 60


class RefusedError(Exception):
    """A response has an error code that its request does not expect."""


class Frame(NamedTuple):
    """An encoded request. `expected` are the error codes that its response may have."""

    api: Api
    version: int
    data: bytes
    expected: Collection[int] = ()

    def decode(self, body: bytes) -> Any:
        """Raises RefusedError."""
        position = 5 if has_tagged_response_header(self.api, self.version) else 4
        response = schema(self.api)[1].decode(body, position, len(body), self.version)
        if codes := error_codes(response) - {NONE, *self.expected}:
            names = ", ".join(map(error_name, sorted(codes)))
            raise RefusedError(f"{api_name(self.api)} {self.version}: {names} in {repr(response)[:300]}")
        return response


def frame_of(request: Any, version: int, expected: Collection[int] = ()) -> Frame:
    return Frame(Api(type(request).api_key), version, frame(request, version, client_id=CLIENT_ID), expected)


def build_frame(api: Api, version: int, expected: Collection[int] = (), **fields: Any) -> Frame:
    """`fields` are nested dictionaries. Those of other versions are left out."""
    return frame_of(build(api_name(api), version, fields), version, expected)


class Exchange(NamedTuple):
    request: Frame
    response: bytes


class Journal:
    """The exchanges of all connections to one side, and the APIs that they have used."""

    def __init__(self) -> None:
        self.apis: set[int] = set()
        self._exchanges: list[Exchange] = []
        self._checked: set[bytes] = set()

    def add(self, request: Frame, response: bytes) -> None:
        self.apis.add(request.api)
        self._exchanges.append(Exchange(request, response))

    def take(self) -> list[Exchange]:
        """The exchanges since the last call."""
        taken, self._exchanges = self._exchanges, []
        return taken

    def check(self, exchanges: Sequence[Exchange]) -> None:
        """Raises RefusedError. Equal responses are decoded once."""
        for request, response in exchanges:
            if response not in self._checked:
                request.decode(response)
                self._checked.add(response)


class Wire(Client):
    """A connection for frames. It also is a client for the helpers of the growth check."""

    def __init__(self, port: int, journal: Journal) -> None:
        super().__init__(port, client_id=CLIENT_ID)
        self.socket.settimeout(PATIENCE_S)
        self._journal = journal

    def send(self, request: Any, version: int, *, answered: bool = True) -> None:
        self._journal.apis.add(type(request).api_key)
        super().send(request, version, answered=answered)

    def post(self, request: Frame) -> None:
        """Sends a request. `collect` waits for its response."""
        self.socket.sendall(request.data)

    def collect(self, request: Frame) -> bytes:
        response = self.receive_frame()
        self._journal.add(request, response)
        return response

    def call(self, *requests: Frame) -> None:
        """Sends one request after the other, and leaves the responses to the journal."""
        for request in requests:
            self.post(request)
            self.collect(request)

    def query(self, request: Frame) -> Any:
        """The decoded response. Raises RefusedError."""
        self.post(request)
        return request.decode(self.collect(request))

    def insist(self, request: Frame) -> Any:
        """Like `query`, but repeats a refused request, as clients do while a leader or a coordinator gets ready."""
        began = time.monotonic()
        while True:
            self.post(request)
            body = self.receive_frame()
            try:
                response = request.decode(body)
            except RefusedError:
                waited_s = time.monotonic() - began
                if waited_s > RETRY_PATIENCE_S:
                    raise
                time.sleep(RETRY_PAUSE_S + waited_s / 10)
            else:
                self._journal.add(request, body)
                return response


def together(wires: Sequence[Wire], requests: Sequence[Frame]) -> list[bytes]:
    """Sends a request on each connection, and then waits for all. Too few requests are repeated."""
    pairs = list(zip(wires, cycle(requests), strict=False))
    for wire, request in pairs:
        wire.post(request)
    return [wire.collect(request) for wire, request in pairs]
