"""Snapshots: the files of cleanly stopped brokers and their znodes, in memory.

A broker starts on a restored snapshot as on any directory, so the snapshot has everything that survives a restart.
"""

import os
import shutil
from typing import TYPE_CHECKING

from kstore.testing.expiry import expire_all_members
from kstore.testing.nodes import Nodes

if TYPE_CHECKING:
    from kstore.testing.znodes.tree import ZnodeTree

# Relative path -> content.
Files = dict[str, bytes]


class Snapshot:
    """It can be restored many times, also into other brokers of the same kind and number."""

    def __init__(self, directories: list[Files], znodes: "ZnodeTree | None") -> None:
        self.directories = directories
        self.znodes = znodes


def take_snapshot(nodes: Nodes) -> Snapshot:
    with nodes.all_stopped():
        return Snapshot([_read(node.path) for node in nodes.all], nodes.znodes and nodes.znodes.copy())


def restore_snapshot(nodes: Nodes, snapshot: Snapshot) -> None:
    source, target = _kind(len(snapshot.directories), snapshot.znodes), _kind(len(nodes.all), nodes.znodes)
    if source != target:
        raise ValueError(f"the snapshot is of {source}, and this is {target}")
    with nodes.all_stopped():
        nodes.znodes = snapshot.znodes and snapshot.znodes.copy()
        for node, files in zip(nodes.all, snapshot.directories, strict=True):
            _replace(node.path, files)
    # New consumers would otherwise wait for the session timeouts of the members in the snapshot.
    expire_all_members(nodes)


def _kind(size: int, znodes: "ZnodeTree | None") -> str:
    return "a single broker" if znodes is None else f"a cluster of {size}"


def _read(directory: str) -> Files:
    files = {}
    for parent, _, names in os.walk(directory):
        for name in names:
            with open(os.path.join(parent, name), "rb") as file:
                files[os.path.relpath(file.name, directory)] = file.read()
    return files


def _replace(directory: str, files: Files) -> None:
    shutil.rmtree(directory)
    os.mkdir(directory, 0o700)
    for name, content in files.items():
        path = os.path.join(directory, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as file:
            file.write(content)
