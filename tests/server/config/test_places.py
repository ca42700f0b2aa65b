"""Where a broker stores its records, and where it listens, if the user has not said so."""

import asyncio
from pathlib import Path

import pytest

from kstore.cluster.image import BrokerEndpoint, BrokerImage
from kstore.errors import ConfigError
from kstore.server.backends.zookeeper.peer_check import check_peers
from kstore.server.config import server_config
from kstore.server.config.server_config import ServerConfig
from kstore.server.main import load_config, parse_arguments

DATA = "log.dirs=data"
UNDER_CONTROLLERS = "process.roles=broker node.id=1 controller.listener.names=C controller.quorum.voters=9@"


@pytest.fixture(autouse=True)
def _on_one_machine(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(server_config, "is_this_machine", lambda host: host == "here")


def load(lines: str, *options: str) -> ServerConfig:
    Path("file").write_text("\n".join(lines.split()))
    return load_config(parse_arguments(["file", *options]))


@pytest.mark.parametrize("defaults", ["safe", "kafka"])
@pytest.mark.parametrize(
    "lines",
    [
        "",
        "log.dirs=",
        "log.dir=",
        "log.dir=data log.dirs=",
        "log.dirs=a,,b",
        f"{DATA} metadata.log.dir=",
        f"{DATA} log.dir=b",
    ],
)
def test_missing_empty_or_overruled_directory_is_refused(lines: str, defaults: str) -> None:
    with pytest.raises(ConfigError, match=r"log\.dirs?: "):
        load(f"kstore.defaults={defaults} {lines}")


@pytest.mark.parametrize("value", [" ", "~/data", "$HOME/data"])
def test_blank_or_unexpanded_option_is_refused(value: str) -> None:
    with pytest.raises(ConfigError, match=r"^--data-dir: "):
        load_config(parse_arguments(["--data-dir", value]))


def test_empty_option_is_refused(capsys: pytest.CaptureFixture[str]) -> None:
    with pytest.raises(SystemExit, match="2"):
        parse_arguments(["--data-dir", ""])
    assert "--data-dir: the path is empty" in capsys.readouterr().err


def test_log_dir_counts_as_set() -> None:
    assert load("log.dir=data").log_dirs == ("data",)


@pytest.mark.parametrize(
    ("lines", "host"),
    [
        ("", "127.0.0.1"),
        ("advertised.listeners=", "127.0.0.1"),
        ("zookeeper.connect=here:1", "127.0.0.1"),
        ("advertised.listeners=PLAINTEXT://kafka:9092 zookeeper.connect=there:1", ""),
        ("kstore.defaults=kafka zookeeper.connect=there:1", ""),
    ],
)
def test_broker_without_an_address_listens_on_loopback(lines: str, host: str) -> None:
    assert [each[1:] for each in load(f"{DATA} {lines}").listeners] == [(host, 9092)]


def test_broker_in_the_image_listens_everywhere(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(server_config, "START_SCRIPT", "file")
    assert load(f"{DATA} zookeeper.connect=there:1").listeners[0].host == ""


def test_variables_outside_the_image_give_loopback() -> None:
    config = load_config(parse_arguments(["--from-environment"]), {"KAFKA_LISTENERS": ""})
    assert config.listeners[0].host == "127.0.0.1"


@pytest.mark.parametrize("lines", ["zookeeper.connect=here:1,there:1/kafka", f"{UNDER_CONTROLLERS}there:1"])
def test_member_of_a_cluster_on_other_machines_needs_listeners(lines: str) -> None:
    with pytest.raises(ConfigError, match=r"^listeners: is not set, .* such as there"):
        load(f"{DATA} {lines}")
    load(f"{DATA} {lines} listeners=PLAINTEXT://127.0.0.1:9092")


def test_port_applies_unless_the_file_overrules_it() -> None:
    assert str(load(DATA, "--port", "7").listeners[0]) == "PLAINTEXT://127.0.0.1:7"
    load(f"{DATA} listeners=PLAINTEXT://127.0.0.1:7", "--port", "7")
    for key in ("listeners", "advertised.listeners"):
        with pytest.raises(ConfigError, match=f"--port 7 has no effect, because file:2 sets {key}"):
            load(f"{DATA} {key}=PLAINTEXT://127.0.0.1:8", "--port", "7")


def test_broker_on_loopback_does_not_join_brokers_on_other_machines() -> None:
    config = load(f"{DATA} broker.id=1 zookeeper.connect=here:1")
    other = BrokerImage(2, (BrokerEndpoint("PLAINTEXT", "there", 9092),), None)
    with pytest.raises(ConfigError, match="such as there"):
        asyncio.run(check_peers([other], config, None))
