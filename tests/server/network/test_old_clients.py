"""A client that uses an unsupported old protocol version is logged once, with advice on what to change."""

import logging
import struct

import pytest

from kstore.protocol.api_keys import Api
from kstore.protocol.headers import encode_request_header
from kstore.server.network import old_clients
from kstore.server.network.old_clients import ADVICE


def ask_and_be_cut_off(broker, api_key, version, client_id):
    """A request of which nothing but the header matters."""
    header = encode_request_header(api_key, version, 1, client_id)
    with broker.connect() as client:
        client.socket.sendall(struct.pack(">i", len(header)) + header)
        assert client.is_closed_by_the_broker()
    broker.call(lambda app: None)  # the turn of the loop that closed the connection has ended, and has logged it


def test_each_client_is_logged_once(start_broker, caplog):
    broker = start_broker()
    with caplog.at_level(logging.WARNING, "kstore.server.network.listener"):
        for client_id in ("burrow", "burrow", "other", "burrow"):
            ask_and_be_cut_off(broker, Api.FETCH, 3, client_id)
    lines = [record.getMessage() for record in caplog.records]
    assert [line.partition("'")[2].partition("'")[0] for line in lines] == ["burrow", "other"]
    assert all("Fetch version 3 is not in [4, " in line and line.endswith(ADVICE) for line in lines)


def test_other_versions_are_logged_without_the_advice(start_broker, caplog):
    broker = start_broker()
    for _ in range(2):
        ask_and_be_cut_off(broker, Api.LEAVE_GROUP, 99, "new")
    assert caplog.text.count("LeaveGroup version 99 is not in [0, 5]") == 2
    assert ADVICE not in caplog.text


def test_the_number_of_remembered_clients_is_limited(start_broker, caplog, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(old_clients, "MOST_CLIENTS", 2)
    broker = start_broker()
    for client_id in ("a", "b", "c", "a"):
        ask_and_be_cut_off(broker, Api.FETCH, 3, client_id)
    assert caplog.text.count(ADVICE) == 4


def test_only_the_beginning_of_a_client_id_is_logged_and_remembered(start_broker, caplog):
    broker = start_broker()
    for end in ("x", "y"):
        ask_and_be_cut_off(broker, Api.FETCH, 3, "a" * 30_000 + end)
    (line,) = [record.getMessage() for record in caplog.records if ADVICE in record.getMessage()]
    assert f"(client '{'a' * 100}')" in line
