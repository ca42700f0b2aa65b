"""An unexpected exception in a handler gives UNKNOWN_SERVER_ERROR, and the connection stays open."""

import random

import pytest

from kstore.errors import UnknownServerError
from kstore.protocol.api_keys import Api
from kstore.protocol.error_responses.building import error_response
from kstore.protocol.error_responses.layouts import WITHOUT_ERRORS
from kstore.protocol.messages import schema
from kstore.protocol.messages.create_topics import CreateTopicsRequest
from kstore.protocol.messages.init_producer_id import InitProducerIdRequest
from kstore.protocol.messages.metadata import MetadataRequest
from kstore.protocol.messages.write_txn_markers import WriteTxnMarkersRequest
from kstore.server.apis import APIS
from kstore.server.handlers import create_topics, init_producer_id, metadata, produce, write_txn_markers
from tests.fix_broker import batch, produce_request
from tests.protocol.values import random_message

CODE = UnknownServerError.code


def fail(*_arguments, **_options):
    raise ZeroDivisionError("a fault of the broker")


async def fail_later(*_arguments):
    fail()


@pytest.mark.parametrize("api_key", sorted(APIS.keys() - WITHOUT_ERRORS), ids=lambda api_key: APIS[api_key].handler)
def test_every_api_has_a_place_for_the_error(api_key):
    _, _, version = APIS[api_key]
    bodies = (random_message(schema(api_key)[0], version, random.Random(seed)).encode(version) for seed in range(20))
    responses = [found for body in bodies if (found := error_response(api_key, version, body, CODE)) is not None]
    assert responses
    for response in responses:
        encoded = response.encode(version)
        assert f"error_code={CODE}" in repr(schema(api_key)[1].decode(encoded, 0, len(encoded), version))


def test_each_partition_gets_the_error(client, monkeypatch, caplog):
    monkeypatch.setattr(produce.ProduceOperation, "on_refusal", fail)
    response = client.ask(produce_request({("t", 0): batch(b"x"), ("t", 4): batch(b"y")}), 9)
    assert [(each.index, each.error_code) for each in response.responses[0].partition_responses] == [
        (0, CODE),
        (4, CODE),
    ]
    assert "ZeroDivisionError" in caplog.text
    assert client.ask(MetadataRequest(topics=[]), 12).brokers


def test_request_that_waits_gets_the_error(client, monkeypatch):
    monkeypatch.setattr(create_topics, "create", fail_later)
    (result,) = client.ask(CreateTopicsRequest(topics=[CreateTopicsRequest.CreatableTopic(name="t")]), 7).topics
    assert (result.name, result.error_code) == ("t", CODE)


def test_response_of_a_coordinator_gets_the_error(client, monkeypatch):
    monkeypatch.setattr(init_producer_id, "initialized", fail)
    assert client.ask(InitProducerIdRequest(transactional_id="t", transaction_timeout_ms=9), 4).error_code == CODE


def test_connection_of_a_coordinator_is_closed_so_that_it_repeats_its_markers(start_broker, monkeypatch):
    monkeypatch.setattr(write_txn_markers, "handle", fail)
    client = start_broker().connect()
    topic = WriteTxnMarkersRequest.WritableTxnMarkerTopic(name="t", partition_indexes=[0])
    client.send(WriteTxnMarkersRequest(markers=[WriteTxnMarkersRequest.WritableTxnMarker(topics=[topic])]), 1)
    assert client.is_closed_by_the_broker()


@pytest.mark.parametrize("api_key", [Api.METADATA, Api.PRODUCE])
def test_connection_is_closed_if_the_response_has_no_place_for_the_error(start_broker, monkeypatch, api_key):
    monkeypatch.setattr(metadata, "handle", fail)
    monkeypatch.setattr(produce.ProduceOperation, "on_refusal", fail)
    client = start_broker().connect()
    request = MetadataRequest(topics=None) if api_key == Api.METADATA else produce_request({("t", 0): b""}, acks=0)
    client.send(request, 9)
    assert client.is_closed_by_the_broker()
