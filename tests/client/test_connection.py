"""Requests and responses of one connection, without a socket."""

from typing import Any

import pytest

from kstore._native.codec.follower_fetch import FollowerFetchRequest
from kstore.client.connection import ClientConnection
from kstore.client.connection_core import BUFFER_SIZE, MAX_OTHER
from kstore.errors import InvalidRequestError
from kstore.protocol.headers import decode_request_header, encode_response_header
from kstore.protocol.messages.controlled_shutdown import ControlledShutdownRequest, ControlledShutdownResponse
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse

REQUEST = ControlledShutdownRequest(broker_id=1, broker_epoch=7)


def response(correlation_id: int) -> bytes:
    body = encode_response_header(7, 3, correlation_id) + ControlledShutdownResponse(error_code=11).encode(3)
    return len(body).to_bytes(4, "big") + body


def test_response_in_pieces() -> None:
    connection = ClientConnection("me")
    frame = connection.request(REQUEST, 3)
    header = decode_request_header(frame, 4, len(frame))
    assert (header.api_key, header.api_version, header.client_id) == (7, 3, "me")
    data = response(header.correlation_id)
    assert connection.feed(data[:5]) == []
    (got,) = connection.feed(data[5:])
    assert got.error_code == 11


def test_response_without_its_request_is_refused() -> None:
    connection = ClientConnection("me")
    with pytest.raises(InvalidRequestError):
        connection.feed(response(1))
    connection = ClientConnection("me")
    connection.request(REQUEST, 3)
    with pytest.raises(InvalidRequestError, match="request 2 arrived, expected 1"):
        connection.feed(response(2))


def test_oversized_response_allocates_no_buffer() -> None:
    """Four bytes from a foreign server used to allocate half a gigabyte."""
    connection = ClientConnection("me")
    with pytest.raises(InvalidRequestError, match="without a request"):
        connection.feed((1 << 20).to_bytes(4, "big"))
    connection = ClientConnection("me")
    connection.request(REQUEST, 3)
    with pytest.raises(InvalidRequestError, match="is not in"):
        connection.feed((MAX_OTHER + 1).to_bytes(4, "big"))
    connection = ClientConnection("me")
    connection.request(FetchRequest(), 17)
    assert connection.feed((MAX_OTHER + 1).to_bytes(4, "big")) == []


def fetch_response(connection: ClientConnection, records: bytes) -> bytes:
    """Sends a fetch request and returns its response."""
    frame = connection.request(FollowerFetchRequest(), 17)
    header = decode_request_header(frame, 4, len(frame))
    response = FetchResponse(
        responses=[
            FetchResponse.FetchableTopicResponse(
                partitions=[FetchResponse.PartitionData(partition_index=0, high_watermark=0, records=records)]
            )
        ]
    )
    body = encode_response_header(1, 17, header.correlation_id) + response.encode(17)
    return len(body).to_bytes(4, "big") + body


def records_of(responses: list[Any]) -> memoryview:
    (response,) = responses
    records: memoryview = response.partitions[0].records
    return records


def owner(view: memoryview) -> int:
    """The buffer that a view belongs to."""
    return id(view.obj)


def test_large_response_reuses_the_buffer() -> None:
    """Each response used to get new memory, which took a third of the time of a follower that catches up."""
    connection = ClientConnection("me")
    first = records_of(connection.feed(fetch_response(connection, b"a" * 1_000_000)))
    used = owner(first)
    del first
    assert owner(connection.receive_buffer()) == used
    again = records_of(connection.feed(fetch_response(connection, b"b" * 1_000_300)))
    assert (owner(again), bytes(again)) == (used, b"b" * 1_000_300)


def test_response_with_views_is_not_overwritten() -> None:
    connection = ClientConnection("me")
    kept = [records_of(connection.feed(fetch_response(connection, bytes([n]) * 200_000))) for n in range(5)]
    assert [bytes(each) for each in kept] == [bytes([n]) * 200_000 for n in range(5)]


@pytest.mark.parametrize(
    ("size", "buffer_size"), [(0, BUFFER_SIZE), (100_000, BUFFER_SIZE), (300_000, 16 * BUFFER_SIZE)]
)
def test_large_buffer_is_dropped_after_a_small_response(size: int, buffer_size: int) -> None:
    """The largest buffer used to be kept for each leader, although a follower that has caught up does not need it."""
    connection = ClientConnection("me")
    connection.feed(fetch_response(connection, b"a" * 1_000_000))
    assert len(connection.receive_buffer()) == 16 * BUFFER_SIZE
    connection.feed(fetch_response(connection, b"b" * size))
    assert len(connection.receive_buffer()) == buffer_size


@pytest.mark.parametrize("size", range(5))
def test_response_without_a_complete_header_is_refused(size: int) -> None:
    connection = ClientConnection("me")
    connection.request(REQUEST, 3)
    with pytest.raises(InvalidRequestError, match=f"response of {size} bytes"):
        connection.feed(size.to_bytes(4, "big") + bytes(size))
