"""Names with several addresses, and name servers that are slow or down (rule each-address)."""

import asyncio
import socket
import threading
from types import SimpleNamespace
from uuid import uuid4

import pytest

from kstore.client import addresses
from kstore.client.addresses import open_any
from kstore.client.broker_client import BrokerClient
from kstore.cluster import host_names
from kstore.server.network.connection_limits import limits_of_hosts


@pytest.fixture
def name(monkeypatch):
    """A name whose `answer` is a list of addresses or an error code. Look-ups wait for `may_answer`."""
    entry = SimpleNamespace(host=f"{uuid4()}.test", answer=[], may_answer=threading.Event(), look_ups=0)

    def getaddrinfo(*_, **__):
        entry.look_ups += 1
        entry.may_answer.wait(60)
        if isinstance(entry.answer, int):
            raise socket.gaierror(entry.answer, "no answer")
        return [(None, (each, 0)) for each in entry.answer]

    monkeypatch.setattr(socket, "getaddrinfo", getaddrinfo)
    monkeypatch.setattr(host_names, "PATIENCE_S", 0.01)
    monkeypatch.setattr(addresses, "STAGGER_S", 0.01)
    entry.may_answer.set()
    yield entry
    entry.may_answer.set()


async def open_at(address):
    if address == "silent":
        await asyncio.Event().wait()
    if address == "refusing":
        raise ConnectionRefusedError
    if address == "wrong":
        raise ValueError("the wrong node")
    return address


def connect(name):
    return asyncio.run(asyncio.wait_for(open_any(name.host, open_at), 30))


def test_each_address_is_tried_beside_a_silent_one(name):
    name.answer = ["silent", "refusing", "wrong", "good"]
    assert connect(name) == "good"


def test_refusal_of_a_peer_is_the_error(name):
    name.answer = ["refusing", "wrong"]
    with pytest.raises(ValueError, match="wrong node"):
        connect(name)


def test_look_up_outlives_its_caller_and_serves_the_next_one(name):
    name.answer = ["good"]
    name.may_answer.clear()
    for _ in range(2):
        with pytest.raises(TimeoutError):
            asyncio.run(asyncio.wait_for(open_any(name.host, open_at), 0.01))
    running = host_names.look_up(name.host)
    name.may_answer.set()
    assert (running.result(30), name.look_ups) == (["good"], 1)
    name.may_answer.clear()
    assert connect(name) == "good"


def test_late_answer_overtakes_a_stale_address(name):
    async def story():
        async def answer_meanwhile(address):
            name.may_answer.set()
            return await open_at(address)

        return await open_any(name.host, answer_meanwhile)

    name.answer = ["silent"]
    host_names.look_up(name.host).result(30)
    name.answer = ["good"]
    name.may_answer.clear()
    assert asyncio.run(asyncio.wait_for(story(), 30)) == "good"


@pytest.mark.parametrize("code", [socket.EAI_AGAIN, socket.EAI_NONAME, socket.EAI_FAIL, socket.EAI_SYSTEM])
def test_last_answer_stands_in_after_any_error_of_the_resolver(name, code):
    name.answer = code
    assert "has no address" in str(host_names.look_up(name.host).exception(30))
    name.answer = ["good"]
    host_names.look_up(name.host).result(30)
    name.answer = code
    assert [connect(name), connect(name), *host_names.look_up(name.host).result(30)] == ["good"] * 3
    assert limits_of_hosts({name.host: 7}) == {"good": 7}


def test_idle_connection_is_kept_alive():
    async def story():
        with socket.create_server(("127.0.0.1", 0)) as server:
            link = await BrokerClient(*server.getsockname(), client_id="test")._connected()
            own = link._transport.get_extra_info("socket")
            assert own.getsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE)
            assert own.getsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE) <= 60
            link.close("done")

    asyncio.run(story())
