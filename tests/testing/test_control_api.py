"""`kstore-server --ephemeral` as a program in another language uses it."""

import contextlib
import http.client
import json
import os
import signal
import subprocess
import sys
import tempfile
from pathlib import Path
from types import SimpleNamespace

import pytest

from kstore.protocol.messages.metadata import MetadataRequest
from tests.testing.helpers import RawClient, member, new_producer, send, values

COMMAND = [str(Path(sys.executable).with_name("kstore-server")), "--ephemeral", "--port", "0"]
CHUNKED = {"Transfer-Encoding": "chunked"}
LARGE_CHUNK = "10001\r\n" + "{}".ljust(0x10001) + "\r\n0\r\n\r\n"


@pytest.fixture(scope="module")
def server():
    with subprocess.Popen([*COMMAND, "--brokers", "3", "--as-version", "3.9"], stdout=subprocess.PIPE) as process:
        try:
            yield SimpleNamespace(**json.loads(process.stdout.readline()))
        finally:
            process.terminate()
        assert (process.wait(60), process.stdout.read()) == (0, b"")


def request(server, route, body=None, headers=()):
    with contextlib.closing(http.client.HTTPConnection(server.control_url.removeprefix("http://"))) as connection:
        connection.request(*route.split(), body, dict(headers))
        response = connection.getresponse()
        return response.status, json.load(response)


def call(server, path, **arguments):
    status, content = request(server, f"POST {path}", json.dumps(arguments))
    assert status == 200, content
    return content["result"]


def test_faults_time_snapshots_and_the_address(server):
    fault = call(server, "/faults/error", error="INVALID_RECORD", api="Produce", times=None)
    assert request(server, "POST /faults/verify")[0] == 409
    assert send(new_producer(server), "t", b"refused") == "INVALID_RECORD"
    call(server, "/faults/verify")
    call(server, "/faults/remove", id=fault)
    assert request(server, "GET /faults") == (200, {"result": {"counts": {"error": 1}, "by_id": [1]}})
    assert send(new_producer(server), "t", b"v") is None
    call(server, "/snapshot", name="filled")
    assert call(server, "/time/pass_retention", topic="t", seconds=10**7) == 1
    call(server, "/restore", name="filled")
    assert str(call(server, "/faults/move_leader", topic="t")) in server.brokers
    with member(server, "t") as consumer:
        assert values(consumer, 1) == [b"v"]
    call(server, "/advertise", host="localhost", port=1234, broker=2)
    call(server, "/reset")
    with RawClient(server.brokers["1"]) as client:
        found = client.call(MetadataRequest(topics=None), 9)
    assert (found.topics, [each.port for each in found.brokers if each.node_id == 2]) == ([], [1234])


@pytest.mark.parametrize(
    ("route", "body", "headers", "status", "message"),
    [
        ("GET /reset", None, {}, 404, "there is no GET /reset"),
        ("POST /reset", "{", {}, 400, "not JSON"),
        ("POST /reset", "[]", {}, 400, "not a JSON object"),
        ("POST /reset", None, {"Content-Length": "99999999"}, 400, "at most 65536"),
        ("POST /reset", None, {"Origin": "http://localhost"}, 403, "Origin"),
        ("POST /reset", None, {"Host": "other.invalid"}, 403, "Host"),
        ("POST /reset", "2\r\n[]\r\n0\r\n\r\n", CHUNKED, 400, "not a JSON object"),
        pytest.param("POST /reset", LARGE_CHUNK, CHUNKED, 400, "at most 65536", id="large-chunk"),
        ("POST /reset", "-1\r\n", CHUNKED, 400, "its chunks are invalid"),
        ("POST /reset", "1\r\n{}\r\n", CHUNKED, 400, "its chunks are invalid"),
        ("POST /reset", None, {"Transfer-Encoding": "gzip"}, 400, "not chunked"),
        ("POST /faults/delay", "{}", {}, 400, "'seconds'"),
        ("POST /faults/delay", '{"seconds": 1, "partition": "0"}', {}, 400, 'partition: "0" is not of type int'),
        ("POST /faults/no_answer", '{"topics": 1}', {}, 400, "'topics' is not one of"),
        ("POST /restore", '{"name": "x"}', {}, 400, "no snapshot 'x'"),
        ("POST /advertise", '{"host": "a b", "port": 1, "broker": 1}', {}, 409, "a b"),
        ("POST /time/pass_retention", '{"topic": "x"}', {}, 409, "no topic 'x'"),
    ],
)
def test_bad_request_is_explained(server, route, body, headers, status, message):
    found, content = request(server, route, body, headers)
    assert found == status
    assert message in content["error"]


def test_server_ends_with_its_killed_parent_and_leaves_no_files():
    with subprocess.Popen(["sh", "-c", '"$@" 2>&1; true', "sh", *COMMAND], stdout=subprocess.PIPE) as parent:
        pattern = f"kstore-memory-*-{json.loads(parent.stdout.readline())['pid']}-*"
        (directory,) = [each for base in ("/dev/shm", tempfile.gettempdir()) for each in Path(base).glob(pattern)]
        parent.kill()
        assert b"the parent process has ended; --outlive-parent" in parent.stdout.read()
    assert not directory.exists()


@pytest.mark.parametrize("size", [[], ["--brokers", "2"]])
def test_server_outlives_its_parent_and_resets_to_its_first_topics(size):
    command = [*COMMAND, *size, "--outlive-parent", "--create-topic", "orders:3"]
    with subprocess.Popen(["sh", "-c", '"$@"; true', "sh", *command], stdout=subprocess.PIPE) as parent:
        server = SimpleNamespace(**json.loads(parent.stdout.readline()))
        try:
            parent.kill()
            parent.wait()
            os.kill(server.pid, signal.SIGHUP)
            assert [send(new_producer(server), topic, b"v") for topic in ("orders", "other")] == [None, None]
            call(server, "/reset")
            assert call(server, "/time/pass_retention", topic="orders", seconds=10**7) == 0
            with RawClient(server.brokers["1"]) as client:
                found = client.call(MetadataRequest(topics=None), 9)
            assert {each.name: len(each.partitions) for each in found.topics} == {"orders": 3}
        finally:
            os.kill(server.pid, signal.SIGTERM)
        assert parent.stdout.read() == b""


def test_body_may_come_in_chunks(server):
    status, content = request(server, "POST /faults/delay", iter([b'{"seco', b'nds": 1, "topic": "none"}']))
    assert status == 200
    call(server, "/faults/remove", id=content["result"])
    assert request(server, "POST /faults/clear", iter([])) == (200, {"result": None})


@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        ("--data-dir d --control-port 0", "--control-port needs --ephemeral"),
        ("--data-dir d --outlive-parent", "--outlive-parent needs --ephemeral"),
        ("--ephemeral --data-dir d", "--data-dir cannot be used with --ephemeral"),
        ("--ephemeral --brokers 3", "use port 0"),
    ],
)
def test_bad_options_are_refused(tmp_path, arguments, message):
    done = subprocess.run([COMMAND[0], *arguments.split()], capture_output=True, text=True, cwd=tmp_path, timeout=60)
    assert done.returncode == 2
    assert message in done.stderr
