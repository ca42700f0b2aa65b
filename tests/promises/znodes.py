"""Copies the persistent znodes of a cluster to and from `znodes.json` in a directory."""

import base64
import json
from pathlib import Path

from kazoo.client import KazooClient

from tests.judge.kafka import ZooKeeper

FILE_NAME = "znodes.json"


def save_znodes(zookeeper: ZooKeeper, directory: Path) -> None:
    client = KazooClient(zookeeper.connect)
    client.start(30)
    (directory / FILE_NAME).write_text(json.dumps(_dump(client, "/"), indent=1) + "\n")
    client.stop()


def restore_znodes(zookeeper: ZooKeeper, directory: Path, chroot: str = "") -> None:
    client = KazooClient(zookeeper.connect)
    client.start(30)
    for path, data in json.loads((directory / FILE_NAME).read_text()).items():
        client.create(chroot + path, base64.b64decode(data), makepath=True)
    client.stop()


def _dump(client: KazooClient, path: str) -> dict[str, str]:
    """Path -> data in base64 of the persistent znodes below."""
    found = {}
    for name in sorted(client.get_children(path)):
        child = f"{path.rstrip('/')}/{name}"
        data, state = client.get(child)
        if child != "/zookeeper" and not state.ephemeralOwner:
            found[child] = base64.b64encode(data or b"").decode()
            found |= _dump(client, child)
    return found
