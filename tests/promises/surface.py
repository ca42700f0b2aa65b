"""The public surface of kstore, read from a checkout as a user would see it: names, flags, keys, metrics, versions.

.venv/bin/python -m tests.promises.surface CHECKOUT     prints the part that its user docs show
"""

import json
import os
import re
import subprocess
import sys
import tempfile
import tomllib
import urllib.request
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from confluent_kafka import Consumer, Producer, TopicPartition
from confluent_kafka.admin import AdminClient, ConfigResource, NewTopic
from kafka.protocol.metadata import ApiVersionsRequest

from tests.judge.java import free_port, wait_until
from tests.judge.kstore import KstoreServer
from tests.judge.wire_client import WireClient, message
from tests.promises.documented import documented

# They get their labels only after the first scrub, and after the claim of an archive.
LATE_METRICS = ("kstore_scrub_age_seconds", "kstore_remote_local_bytes")

# Runs in the other checkout: name -> parameters of functions, or of a class's methods.
LIBRARY = """
import importlib, inspect, json, sys
module = importlib.import_module(sys.argv[1])
def parameters(function):
    try:
        found = inspect.signature(function).parameters.values()
    except (TypeError, ValueError):
        return None
    return [[each.name, each.kind.name, each.default is not each.empty] for each in found]
surface = {}
for name in module.__all__:
    value = getattr(module, name)
    if inspect.isclass(value):
        members = {member: getattr(value, member) for member in dir(value) if not member.startswith("_")}
        surface[name] = {
            "()": parameters(value),
            **{member: parameters(each) if callable(each) else "value" for member, each in members.items()},
        }
    else:
        surface[name] = parameters(value)
print(json.dumps(surface))
"""

# Runs in the other checkout too: the help of several commands, in one process.
HELP = """
import contextlib, io, json, runpy, sys
module, texts = sys.argv[1], []
for command in json.loads(sys.argv[2]):
    sys.argv[1:] = [*command, "--help"]
    with contextlib.redirect_stdout(io.StringIO()) as text, contextlib.suppress(SystemExit):
        runpy.run_module(module, run_name="__main__")
    assert text.getvalue(), command
    texts.append(text.getvalue())
print(json.dumps(texts))
"""


def run(checkout: Path, *arguments: str) -> str:
    environment = {**os.environ, "PYTHONPATH": str(checkout), "COLUMNS": "200"}
    command = [sys.executable, *arguments]
    return subprocess.run(command, cwd=checkout, env=environment, check=True, capture_output=True, text=True).stdout


def flags(checkout: Path, module: str) -> dict[str, list[str]]:
    """Command -> its options, from the help of the program and of each of its commands."""
    found = {}
    level: list[list[str]] = [[]]
    while level:
        helps = list(zip(level, json.loads(run(checkout, "-c", HELP, module, json.dumps(level))), strict=True))
        found |= {" ".join(command): options_in(text) for command, text in helps}
        level = [[*command, name] for command, text in helps for name in commands_in(text)]
    return found


def options_in(text: str) -> list[str]:
    return sorted(set(re.findall(r"(?<![\w-])--?[a-zA-Z][\w-]*", re.sub(r"(?s)\nexamples?:.*", "", text))))


def commands_in(text: str) -> list[str]:
    commands = re.search(
        r"(?m)^(?:commands|positional arguments):\n(?:  [A-Z]+\n)?((?:    \w[\w-]*(?: .*)?\n?|\s{10,}.*\n?)+)", text
    )
    return re.findall(r"(?m)^    (\w[\w-]*)(?: |$)", commands[1]) if commands else []


def pytest_names(checkout: Path) -> list[str]:
    """Fixtures, options and settings of the pytest plugin."""
    text = run(checkout, "-m", "pytest", "--noconftest", "--help")
    text += run(checkout, "-m", "pytest", "--noconftest", "--fixtures", "kstore/testing/pytest_plugin.py")
    return sorted(set(re.findall(r"(?m)^ *(--kstore-[\w-]+|kstore_\w+)", text)))


def describe_server(checkout: Path, directory: Path) -> dict[str, Any]:
    metrics_port = free_port()
    port = free_port()
    arguments = ["--data-dir", str(directory / "data"), "--port", str(port), "--metrics-port", str(metrics_port)]
    arguments.append("--durable")  # The list of all keys has kstore.durable only if it is set.
    for setting in ("remote.log.storage.system.enable=true", f"rsm.config.url={directory.as_uri()}/store"):
        arguments += ["--override", setting]
    server = KstoreServer(
        directory / "data",
        port=port,
        arguments=arguments,
        environment={"PYTHONPATH": str(checkout)},
        wrapper=("env", "-C", str(checkout)),
    )
    with server:
        admin = AdminClient({"bootstrap.servers": server.bootstrap})
        use(server.bootstrap, admin)
        with WireClient(port) as client:
            versions = client.ask(message(ApiVersionsRequest), 0)["api_keys"]
        broker = next(iter(admin.list_topics(timeout=10).brokers))
        resources = [
            ConfigResource(ConfigResource.Type.BROKER, str(broker)),
            ConfigResource(ConfigResource.Type.TOPIC, "t"),
        ]
        keys = [sorted(future.result(10)) for future in admin.describe_configs(resources).values()]
        wait_until(lambda: all(map(read_metrics(metrics_port).get, LATE_METRICS)), timeout=60, what="all metrics")
        metrics = read_metrics(metrics_port)
    return {
        "api_versions": {str(each["api_key"]): [each["min_version"], each["max_version"]] for each in versions},
        "broker_keys": keys[0],
        "topic_keys": keys[1],
        "metrics": metrics,
    }


def use(bootstrap: str, admin: AdminClient) -> None:
    """Enough for every metric to have a value."""
    admin.create_topics([NewTopic("t", 1, config={"remote.storage.enable": "true"})])["t"].result(30)
    producer = Producer({"bootstrap.servers": bootstrap})
    producer.produce("t", b"x")
    assert not producer.flush(30)
    consumer = Consumer({"bootstrap.servers": bootstrap, "group.id": "g", "auto.offset.reset": "earliest"})
    consumer.subscribe(["t"])
    while consumer.poll(0.1) is None:
        pass
    consumer.commit(offsets=[TopicPartition("t", 0, 1)], asynchronous=False)
    consumer.close()
    producer = Producer({"bootstrap.servers": bootstrap, "transactional.id": "id"})
    producer.init_transactions(30)
    producer.begin_transaction()
    producer.produce("t", b"x")
    producer.commit_transaction(30)


def read_metrics(port: int) -> dict[str, list[str]]:
    """Name -> labels."""
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics") as answer:
        text = answer.read().decode()
    found: dict[str, list[str]] = {}
    for name, labels in re.findall(r"(?m)^([a-zA-Z_:][\w:]*)(?:\{(.*)\})? ", text):
        found[name] = sorted(re.findall(r'(\w+)="', labels))
    return dict(sorted(found.items()))


def describe(checkout: Path) -> Mapping[str, Any]:
    scripts = tomllib.loads((checkout / "pyproject.toml").read_text())["project"]["scripts"]
    with tempfile.TemporaryDirectory() as directory:
        return {
            "library": json.loads(run(checkout, "-c", LIBRARY, "kstore")),
            "testing": json.loads(run(checkout, "-c", LIBRARY, "kstore.testing")),
            "pytest": pytest_names(checkout),
            "kstore": flags(checkout, "kstore.cli.main"),
            "kstore-server": flags(checkout, scripts["kstore-server"].partition(":")[0])[""],
            **describe_server(checkout, Path(directory)),
        }


def record_of(checkout: Path) -> str:
    text = json.dumps(documented(describe(checkout), checkout), indent=1)
    # A list of words on one line.
    return re.sub(r"\[[^\[\]{}]*\]", lambda found: " ".join(found[0].split()), text) + "\n"


if __name__ == "__main__":
    print(record_of(Path(sys.argv[1]).resolve()), end="")
