import argparse
import os

import pytest

from kstore.cli.server import main as server_main
from kstore.common.local_path import local_path
from kstore.errors import ConfigError
from kstore.server.config.server_config import ServerConfig
from tests.cli.run import Kstore

ADDRESSES = [
    "s3://bucket/x",
    "s3:/bucket/x",
    "file:///x",
    "host:/srv",
    "ann@host:x",
    "10.0.0.1:22",
    "[::1]:/x",
    r"C:\x",
]


@pytest.mark.parametrize("text", [*ADDRESSES, ""])
def test_address_is_refused(text: str) -> None:
    with pytest.raises(argparse.ArgumentTypeError):
        local_path(text)


@pytest.mark.parametrize("text", ["saved", "./host:x", "/a:b", "a/b:c", "saved-2026-05-01T12:00:00+02:00/x"])
def test_local_name_may_contain_a_colon(text: str) -> None:
    assert local_path(text) == text


@pytest.mark.parametrize(
    "line",
    [
        "cluster export",
        "cluster import --check",
        "log export data -o",
        "log backup data",
        "log repair",
        "log repair data --from",
        "certs one --dir",
        "users add ann --password x --data-dir",
        "remote adopt --data-dir",
    ],
)
def test_command_refuses_an_address(line: str, capfd, tmp_path, monkeypatch) -> None:
    monkeypatch.chdir(tmp_path)
    ran = Kstore(capfd)(*line.split(), "standby:/srv/x.csv")
    assert (ran.status, "'standby:/srv/x.csv' is an address" in ran.err, os.listdir()) == (2, True, [])


def test_broker_refuses_an_address(capfd) -> None:
    with pytest.raises(SystemExit, match="2"):
        server_main(["--data-dir", "standby:/srv", "--check"])
    assert "is an address" in capfd.readouterr().err


@pytest.mark.parametrize("key", ["log.dirs", "metadata.log.dir"])
def test_broker_refuses_an_address_in_its_configuration(key: str) -> None:
    with pytest.raises(ConfigError, match="'s3://bucket/x' is an address"):
        ServerConfig.from_arguments("data", 0, [f"{key}=s3://bucket/x"])
