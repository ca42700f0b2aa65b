"""Ordinary mistakes in the value of any key: the start is refused with the key's name, or the broker runs."""

import shutil
import socket
from collections.abc import Callable
from functools import partial
from pathlib import Path
from typing import Any

import pytest
import uvloop

from kstore.errors import ConfigError, InvalidConfigError, InvalidRequestError, KstoreError
from kstore.log.topic_keys import TOPIC_KEYS, validate
from kstore.server.app import App
from kstore.server.config.config_keys import broker_key, broker_key_names
from kstore.server.config.dynamic_config import check_broker
from kstore.server.config.server_config import ServerConfig
from tests.marks import slow

NUMBERS = ("-1", "0", "1", "1.5", "1_000", "10MB", "99999999999999999999", "2147483647", "-9223372036854775808", "NaN")
WORDS = ("", "x", "true", "yes", "null", '"x"', "a b", "é", "\N{NO-BREAK SPACE}", "*", "${env:X}", "a\0b")
LISTS = (",", "a,", ",a", "a,b", "a;b", ":", "a:", "a:b", "a:1,a:1")
LISTENERS = ("[", "PLAINTEXT://", "PLAINTEXT://x", "PLAINTEXT://x:99999", "PLAINTEXT://a..b:0", "http://localhost:0/")
MISTAKES = (*NUMBERS, *WORDS, *LISTS, *LISTENERS)

LISTENER_KEYS = ("listener.name.plaintext.max.connections", "listener.name.x.max.connections", "listener.name..x")
# Keys with this prefix would connect to ZooKeeper. tests/cluster/zk tests them.
ELSEWHERE = "zookeeper."


@pytest.fixture
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The working directory; only this machine's own names are known."""
    real = socket.getaddrinfo

    def local(host: Any, *arguments: Any, **options: Any) -> Any:
        if host in ("localhost", "127.0.0.1", "::1"):
            return real(host, *arguments, **options)
        if ".." in host:
            host.encode("idna")
        raise socket.gaierror(socket.EAI_NONAME, "Name or service not known")

    monkeypatch.setattr(socket, "getaddrinfo", local)
    monkeypatch.setattr(socket, "getfqdn", lambda: "localhost")
    place = tmp_path / "place"
    place.mkdir()
    monkeypatch.chdir(place)
    return place


async def run(config: ServerConfig) -> None:
    app = App(config)
    await app.start()
    await app.tasks.tend_logs()
    await app.stop()


def refusal(error: type[Exception] | tuple[type[Exception], ...], do: Callable[..., object], *arguments: Any) -> str:
    """Returns the message of the `error` that `do` raises, or "". Any other exception fails the test."""
    try:
        do(*arguments)
    except error as refused:
        return str(refused)
    return ""


@pytest.mark.extended
@pytest.mark.parametrize("quarter", [0, slow(1), slow(2), slow(3)])
def test_mistakes_are_refused_by_the_keys_name_or_do_no_harm(directory: Path, quarter: int) -> None:
    refused = started = 0
    for name in sorted((*broker_key_names(), *LISTENER_KEYS))[quarter::4]:
        for text in MISTAKES:
            arguments = (str(directory / "data"), 0, [f"{name}={text}"])
            if why := refusal(ConfigError, ServerConfig.from_arguments, *arguments):
                assert name in why, (name, text, why)
                refused += 1
                continue
            key = broker_key(name)
            if name.startswith(ELSEWHERE) or (key is not None and key.effect != "honoured"):
                continue
            started += 1
            why = refusal((KstoreError, OSError), uvloop.run, run(ServerConfig.from_arguments(*arguments)))
            assert not why or name in why, (name, text, why)
            for path in directory.iterdir():
                shutil.rmtree(path)
    assert refused > 1000
    assert started > 50


@pytest.mark.extended
def test_mistakes_at_run_time_are_refused() -> None:
    config = ServerConfig.from_arguments("/data", 0)
    refused = 0
    for text in MISTAKES:
        for name in (*TOPIC_KEYS, "x"):
            refused += name in refusal(InvalidConfigError, validate, {name: text}, config.topic_defaults)
        for name in (*broker_key_names(), *LISTENER_KEYS):
            for per_broker in (True, False):
                check = partial(check_broker, {name: text}, config, per_broker=per_broker)
                refused += bool(refusal(InvalidRequestError, check))
    assert refused > 10_000
