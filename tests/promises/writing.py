"""The common steps of the scripts that write a format with an older checkout."""

import shutil
import sys
import tempfile
from collections.abc import Callable
from pathlib import Path

from confluent_kafka.admin import AdminClient, NewTopic

from tests.judge.java import wait_until
from tests.judge.kstore import KstoreServer
from tests.promises import znodes


def wait_for(condition: Callable[[], bool], what: str) -> None:
    wait_until(condition, timeout=60, what=what, interval=0.1)


def old_server(checkout: Path, directory: Path, overrides: dict[str, str]) -> KstoreServer:
    """A broker of the other checkout, whose modules are found first in its own directory."""
    found = {"PYTHONPATH": str(checkout)}
    return KstoreServer(directory, overrides=overrides, environment=found, wrapper=("env", "-C", str(checkout)))


def create(bootstrap: str, topic: NewTopic) -> None:
    admin = AdminClient({"bootstrap.servers": bootstrap})
    admin.create_topics([topic])[topic.topic].result(30)


def write_format(target: Path, write_alone: Callable[..., None], write_cluster: Callable[[Path, Path], None]) -> None:
    """Replaces `target` with data of single brokers and a ZooKeeper cluster. The command line names the checkout."""
    checkout = Path(sys.argv[1]).resolve()
    with tempfile.TemporaryDirectory() as name:
        directory = Path(name)
        for how in ("closed", "killed"):
            write_alone(checkout, directory / how, is_killed=how == "killed")
        write_cluster(checkout, directory)
        shutil.rmtree(target, ignore_errors=True)
        for part in (directory / "closed", directory / "killed", *directory.glob("member-?")):
            shutil.copytree(part, target / part.name, ignore=shutil.ignore_patterns(".kstore_reserve", "*.run"))
        shutil.copy(directory / znodes.FILE_NAME, target)
