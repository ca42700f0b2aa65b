"""docs/cluster/setup.md: the commands print what is shown, and the keys are Kafka's and have an effect."""

import contextlib
import os
import re
import signal
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from kstore import __version__
from kstore.server.config.config_keys import broker_key, reason_for
from kstore.server.config.server_config import ServerConfig
from tests.docs.test_readme import commands
from tests.judge.java import free_port
from tests.judge.kafka import ZooKeeper

ROOT = Path(__file__).parents[2]
SETUP = (ROOT / "docs/cluster/setup.md").read_text()
SECTION = re.compile(r"^## (.+?)\n(.*?)(?=^## |\Z)", re.MULTILINE | re.DOTALL)
SECTIONS = dict(SECTION.findall(SETUP))
WALK = SECTIONS["Try a cluster on one machine"]
# The cluster id and the controller differ from run to run.
CLUSTER_ID = re.compile(r"cluster [\w-]{22}:")
CONTROLLER = re.compile(r"broker \d controls")
ELECTED = re.compile(r"(?<=elected orders-)\d")
# A reader types more slowly than the test. Command -> the condition that the test waits for before it.
AWAITED = {
    "kstore topics create orders --partitions 3": "[ $(kstore cluster status 2> /dev/null | grep -c 127.0.0.1) = 3 ]",
    "kstore cluster status | grep offline": "kstore cluster status | grep -q 'not there'",
}


def blocks(language: str, page: str) -> list[str]:
    return re.findall(rf"^```{language}\n(.*?)^```$", page, re.MULTILINE | re.DOTALL)


@contextlib.contextmanager
def ended_in_the_end(directory: Path) -> Iterator[None]:
    """Whatever a broken walk leaves running is what it noted the ids of."""
    try:
        yield
    finally:
        for file in directory.glob("*.pid"):
            with contextlib.suppress(ValueError, ProcessLookupError):
                os.kill(int(file.read_text()), signal.SIGKILL)


@pytest.mark.extended
@pytest.mark.kafka
def test_the_walk_on_one_machine_shows_what_it_says(tmp_path: Path) -> None:
    with ZooKeeper(tmp_path / "zookeeper") as zookeeper, ended_in_the_end(tmp_path):
        ports = {f":{port}": f":{free_port()}" for port in (9092, 9093, 9094)} | {":2181": f":{zookeeper.port}"}

        def here(text: str) -> str:
            return re.sub(r":(?:909[234]|2181)\b", lambda found: ports[found[0]], text)

        (file,) = blocks("properties", WALK)
        # A new controller elects the preferred replicas after 5 s. Only a test restarts a broker that quickly.
        (tmp_path / "node1.properties").write_text(f"{here(file)}auto.leader.rebalance.enable=false\n")
        environment = os.environ | {
            "PATH": f"{Path(sys.executable).parent}{os.pathsep}{os.environ['PATH']}",
            "PYTHONPATH": str(ROOT),
        }
        examples = [example for block in blocks("console", WALK) for example in commands(block)]
        assert len(examples) >= 15
        assert AWAITED.keys() <= dict(examples).keys()
        for command, shown in examples:
            if command.startswith("export "):
                name, _, value = here(command.removeprefix("export ")).partition("=")
                environment[name] = value
                continue
            ran = subprocess.run(
                ["bash", "-c", f"until {AWAITED.get(command, 'true')}; do sleep 0.2; done; {here(command)}"],
                cwd=tmp_path,
                env=environment,
                timeout=90,
                stdout=subprocess.PIPE,
                stderr=subprocess.STDOUT,
                text=True,
            )
            assert lines_of(ran.stdout) == lines_of(here(shown)), (command, logs(tmp_path))


def lines_of(text: str) -> list[list[str]]:
    """Splits each line into words and masks the controller, because column widths and the controller vary."""
    text = CONTROLLER.sub("somebody controls", CLUSTER_ID.sub("cluster ID:", ELECTED.sub("N", text)))
    text = text.replace(__version__, "X.Y.Z")
    return [["-" if word == "yes" else word for word in line.split()] for line in text.splitlines()]


def logs(directory: Path) -> str:
    return "\n".join(file.read_text()[-3000:] for file in sorted(directory.glob("node*.log")))


def test_the_files_of_nodes_are_understood(tmp_path: Path) -> None:
    for section in (WALK, SECTIONS["Three machines"]):
        (text,) = blocks("properties", section)
        file = tmp_path / "server.properties"
        file.write_text(text)
        config = ServerConfig.from_file(str(file))
        assert config.zookeeper_connect
        assert config.notes == []


def test_every_explained_key_is_kafkas_and_has_an_effect() -> None:
    keys = re.findall(r"`([a-z.]+)`", SECTIONS["Configuration keys"])
    assert len(keys) > 5
    for name in keys:
        key = broker_key(name)
        assert key is not None, name
        # On a single broker, a key for clusters is reported as having no effect.
        assert reason_for(key) is None or key.effect == "cluster", name
