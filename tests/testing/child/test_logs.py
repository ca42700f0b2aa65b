"""The test's logging gets the records of the brokers, in both modes."""

import ctypes
import errno
import logging
import os
import socket
import struct
import threading
import unittest
from unittest import mock

import pytest

from kstore.client.connection import ClientConnection
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.join_group import JoinGroupRequest
from kstore.testing.child.logs import RecordSender, handle_record
from tests.judge.java import wait_until
from tests.testing.helpers import new_producer

STANDARD_AUTHORIZER = "org.apache.kafka.metadata.authorizer.StandardAuthorizer"


def join_request(group):
    protocols = [JoinGroupRequest.JoinGroupRequestProtocol(name="range", metadata=b"")]
    timeouts = {"session_timeout_ms": 200_000, "rebalance_timeout_ms": 200_000}
    return JoinGroupRequest(group_id=group, protocol_type="test", protocols=protocols, **timeouts)


def join(raw, group):
    """Makes the broker log the name of the group, without a call of the fixture."""
    raw.call(FindCoordinatorRequest(key=group), 1)
    wait_until(lambda: raw.call(join_request(group), 3).error_code == 0, timeout=60, what="the coordinator")


@pytest.mark.parametrize("logger", [None, "kstore"])
def test_caplog_has_the_records_of_its_level_when_the_client_has_its_response(raw, caplog, logger):
    for number in range(10):
        join(raw, f"quiet{number}")
        with caplog.at_level(logging.INFO, logger):
            join(raw, f"loud{number}")
        assert f"loud{number}" in caplog.text
    assert "quiet" not in caplog.text
    assert {(each.levelname, each.name.partition(".")[0]) for each in caplog.records} == {("INFO", "kstore")}


def test_assert_logs_of_unittest_gets_them_too(raw):
    with unittest.TestCase().assertLogs("kstore", "INFO") as logs:
        join(raw, "orders")
    assert "orders" in str(logs.output)


def test_disabled_logging_gets_nothing(raw, caplog):
    caplog.set_level(logging.INFO)
    logging.disable(logging.INFO)
    try:
        join(raw, "orders")
    finally:
        logging.disable(logging.NOTSET)
    assert caplog.records == []


def test_record_keeps_its_traceback_and_gets_the_fields_of_a_factory(caplog):
    def with_request_id(*arguments):
        record = logging.LogRecord(*arguments)
        record.request_id = 7
        return record

    sender = RecordSender()
    sender._late = threading.Event()  # nothing handles the record
    error = ValueError("the cause")
    sender.emit(logging.LogRecord("kstore.x", logging.ERROR, "", 1, "100%% of %s", ("t",), (ValueError, error, None)))
    logging.setLogRecordFactory(with_request_id)
    try:
        handle_record(sender._queue.get()[0])
    finally:
        logging.setLogRecordFactory(logging.LogRecord)
    assert "100% of t\nValueError: the cause" in caplog.text
    assert caplog.records[0].request_id == 7


@pytest.mark.parametrize("process", [True])
def test_client_that_holds_the_gil_gets_a_response_that_causes_records(kstore_broker, raw, caplog):
    join(raw, "first")
    caplog.set_level(logging.INFO)
    request = ClientConnection("raw").request(join_request("orders"), 3)
    library = ctypes.PyDLL(None, use_errno=True)  # its calls keep the GIL
    with socket.create_connection((kstore_broker.host, kstore_broker.port)) as connection:
        connection.setsockopt(socket.SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 60, 0))
        library.send(connection.fileno(), request, len(request), 0)
        while (received := library.recv(connection.fileno(), ctypes.create_string_buffer(4), 4, 0)) < 0:
            # Linux never restarts a call on a socket with a timeout after a signal.
            assert ctypes.get_errno() == errno.EINTR, os.strerror(ctypes.get_errno())
        assert received == 4
    wait_until(lambda: "orders" in caplog.text, timeout=60, what="the late records")


def test_record_factory_gets_real_fields_and_a_failing_handler_ends_nothing(raw, caplog):
    def factory(name, *arguments):
        (record := logging.LogRecord(name, *arguments)).package = name.split(".")[0]
        return record

    caplog.set_level(logging.INFO)
    logging.setLogRecordFactory(factory)
    try:
        join(raw, "first")
    finally:
        logging.setLogRecordFactory(logging.LogRecord)
    assert {each.package for each in caplog.records} == {"kstore"}
    with mock.patch.object(logging.Logger, "handle", side_effect=pytest.fail.Exception):
        handle_record(vars(caplog.records[0]))


def test_level_of_the_authorizers_logger_reaches_the_broker(new_kstore_broker, caplog):
    broker = new_kstore_broker(config={"authorizer.class.name": STANDARD_AUTHORIZER})
    with caplog.at_level(logging.INFO, "kafka.authorizer.logger"):
        assert new_producer(broker).list_topics("t", timeout=60).topics["t"].error
    assert "kafka.authorizer.logger" in {each.name for each in caplog.records}
