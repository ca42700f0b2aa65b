"""EndTxn requests are found in the bytes of a connection, however the bytes are split."""

import struct

import pytest

from kstore.protocol.messages.end_txn import EndTxnRequest
from kstore.protocol.messages.metadata import MetadataRequest
from tests.chaos.end_requests import EndRequestWatcher
from tests.chaos.history import EndRequest
from tests.fix_broker import frame

END = EndTxnRequest(transactional_id="t", producer_id=7, producer_epoch=2, committed=True)


def response(correlation_id: int, size: int) -> bytes:
    return struct.pack(">ii", size, correlation_id) + bytes(size - 4)


@pytest.mark.parametrize("part", [1, 3, 7, 1000])
@pytest.mark.parametrize("version", [1, 4])
def test_an_end_request_is_found_and_its_response_too(part: int, version: int) -> None:
    found: list[EndRequest] = []
    watcher = EndRequestWatcher(found)
    requests = frame(MetadataRequest(), 4, 1) + frame(END, version, 2) + frame(MetadataRequest(), 4, 3)
    for position in range(0, len(requests), part):
        watcher.on_request(requests[position : position + part])
    (request,) = found
    assert (request.transactional_id, request.producer, request.handled_s) == ("t", (7, 2), None)
    watcher.on_response(response(1, 3000))
    assert request.handled_s is None
    answers = response(2, 10)
    for position in range(0, len(answers), part):
        watcher.on_response(answers[position : position + part])
    assert request.handled_s is not None


def test_a_broker_that_closes_the_connection_handles_no_request_later() -> None:
    found: list[EndRequest] = []
    watcher = EndRequestWatcher(found)
    watcher.on_request(frame(END, 1, 1))
    watcher.on_target_closed()
    assert found[0].handled_s is not None
