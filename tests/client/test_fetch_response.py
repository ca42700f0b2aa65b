"""Fetch responses for followers, compared with the message table."""

import random

import pytest

from kstore._native.codec.follower_fetch import FollowerFetchRequest, FollowerFetchResponse, decode_fetch_response
from kstore.client.connection import ClientConnection
from kstore.client.connection_core import BUFFER_SIZE
from kstore.errors import InvalidRequestError
from kstore.protocol.headers import decode_request_header, encode_response_header
from kstore.protocol.messages.fetch import FetchResponse


def random_response(seed: int) -> FetchResponse:
    rng = random.Random(seed)

    def partition(index: int) -> FetchResponse.PartitionData:
        data = FetchResponse.PartitionData(
            partition_index=index,
            error_code=rng.choice((0, 0, 1, 74)),
            high_watermark=rng.randrange(-1, 2**62),
            last_stable_offset=rng.randrange(-1, 2**62),
            log_start_offset=rng.randrange(-1, 2**62),
            preferred_read_replica=rng.randrange(-1, 5),
            records=rng.randbytes(rng.choice((0, 1, 127, 128, 20_000, 70_000))) if rng.random() < 0.9 else None,
            aborted_transactions=None,
        )
        if rng.random() < 0.3:
            data.diverging_epoch.epoch, data.diverging_epoch.end_offset = rng.randrange(9), rng.randrange(2**40)
        if rng.random() < 0.3:
            data.current_leader.leader_id, data.current_leader.leader_epoch = 3, rng.randrange(9)
        if rng.random() < 0.3:
            data.aborted_transactions = [
                FetchResponse.AbortedTransaction(producer_id=number, first_offset=7)
                for number in range(rng.randrange(3))
            ]
        return data

    topics = [
        FetchResponse.FetchableTopicResponse(
            topic_id=rng.randbytes(16), partitions=[partition(index) for index in range(rng.randrange(1, 4))]
        )
        for _ in range(rng.randrange(4))
    ]
    endpoints = [FetchResponse.NodeEndpoint(node_id=1, host="here", port=9, rack=None)] if rng.random() < 0.3 else []
    return FetchResponse(
        error_code=rng.choice((0, 70)), session_id=rng.randrange(2**31), responses=topics, node_endpoints=endpoints
    )


def follower_fields(answer) -> list[object]:
    """The fields that a follower uses."""
    if type(answer) is FollowerFetchResponse:
        parts = [(each.topic_id, each, each.diverging_epoch, each.diverging_end_offset) for each in answer.partitions]
    else:
        parts = [
            (topic.topic_id, each, each.diverging_epoch.epoch, each.diverging_epoch.end_offset)
            for topic in answer.responses
            for each in topic.partitions
        ]
    found: list[object] = [answer.error_code, answer.session_id]
    for topic_id, part, *diverging in parts:
        place = topic_id, part.partition_index, part.error_code
        found.append((*place, part.high_watermark, part.log_start_offset, diverging, bytes(part.records or b"")))
    return found


@pytest.mark.parametrize("seed", range(40))
def test_decoded_fields_match_the_message_table(seed: int) -> None:
    response = random_response(seed)
    data = response.encode(17)
    buffer = bytearray(b"before" + data + b"after")
    assert follower_fields(decode_fetch_response(buffer, 6, 6 + len(data))) == follower_fields(response)


def test_incomplete_or_too_long_response_is_refused() -> None:
    data = random_response(3).encode(17)
    for end in range(len(data)):
        with pytest.raises(InvalidRequestError):
            decode_fetch_response(bytearray(data[:end]), 0, end)
    with pytest.raises(InvalidRequestError, match="1 bytes after the last field"):
        decode_fetch_response(bytearray(data + b"x"), 0, len(data) + 1)


def test_too_long_varint_is_refused() -> None:
    """The varint used to be read to the end of the response, which took minutes for a megabyte."""
    data = bytes(10) + b"\xff" * 1000
    with pytest.raises(InvalidRequestError, match="5 bytes"):
        decode_fetch_response(bytearray(data), 0, len(data))


@pytest.mark.parametrize("piece", [1, 3, 1000, 70_000])
def test_responses_in_pieces_of_any_size(piece: int) -> None:
    """Records are views of the receive buffer, which later responses must not overwrite."""
    connection = ClientConnection("me")
    responses = [random_response(seed) for seed in range(30)]
    stream = b""
    for response in responses:
        frame = connection.request(FollowerFetchRequest(), 17)
        header = decode_request_header(frame, 4, len(frame))
        body = encode_response_header(1, 17, header.correlation_id) + response.encode(17)
        stream += len(body).to_bytes(4, "big") + body
    assert len(stream) > 2 * BUFFER_SIZE
    answers: list[object] = []
    position = 0
    while position < len(stream):
        buffer = connection.receive_buffer()
        taken = min(piece, len(buffer), len(stream) - position)
        buffer[:taken] = stream[position : position + taken]
        position += taken
        answers += connection.bytes_received(taken)
    assert all(type(answer) is FollowerFetchResponse for answer in answers)
    assert [follower_fields(answer) for answer in answers] == [follower_fields(response) for response in responses]
