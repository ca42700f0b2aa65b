"""Snapshots: the files of cleanly stopped brokers and their znodes, in memory.

A broker starts on a restored snapshot as on any directory, so the snapshot has everything that survives a restart.
Only producer ids do not go back, because the records of two producers with one id would be taken for duplicates.
"""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import os
import shutil
from typing import TYPE_CHECKING

from kstore.log.file_table import META_PROPERTIES, RESERVE_FILE
from kstore.testing.expiry import expire_all_members

if TYPE_CHECKING:
    from kstore.testing.node import Node
    from kstore.testing.nodes import Nodes
    from kstore.testing.znodes.tree import ZnodeTree

# Relative path -> content.
type Files = dict[str, bytes]


class Snapshot:
    """A copy of all data of a broker or a cluster, which `snapshot` returns and `restore` accepts.

    It can be restored many times, even into other brokers of the same kind and with the same ids.
    """

    def __init__(self, directories: dict[int, Files], znodes: ZnodeTree | None, store: Files | None = None) -> None:
        self.directories = directories  # by broker id
        self.znodes = znodes
        self.store = store


def take_snapshot(nodes: Nodes) -> Snapshot:
    with nodes.all_stopped():
        directories = {node.id: _read(node.path) for node in nodes.all}
        return Snapshot(directories, nodes.znodes and nodes.znodes.copy(), _read_store(nodes))


def _read_store(nodes: Nodes) -> Files | None:
    return None if nodes.store is None else _read(nodes.store.path)


def restore_snapshot(nodes: Nodes, snapshot: Snapshot) -> None:
    source = _kind(list(snapshot.directories), snapshot.znodes, snapshot.store)
    target = _kind([node.id for node in nodes.all], nodes.znodes, nodes.store)
    if source != target:
        raise ValueError(f"the snapshot was taken from {source}, but this is {target}")
    with nodes.all_stopped():
        if snapshot.znodes is not None and nodes.znodes is not None:
            nodes.znodes = _with_producer_ids(snapshot.znodes.copy(), nodes.znodes)
        for node in nodes.all:
            _replace(node.path, snapshot.directories[node.id])
        if nodes.store is not None and snapshot.store is not None:
            _replace(nodes.store.path, snapshot.store)
    if nodes.znodes is None:
        _skip_used_producer_ids(nodes.controller)
    # New consumers would otherwise wait for the session timeouts of the members in the snapshot.
    expire_all_members(nodes)


def _with_producer_ids(restored: ZnodeTree, current: ZnodeTree) -> ZnodeTree:
    # Imported only in a cluster.
    from kstore.cluster.zk.znodes import PRODUCER_IDS

    # Each claim of a block raises the version.
    blocks = [tree.nodes[PRODUCER_IDS] for tree in (restored, current) if PRODUCER_IDS in tree.nodes]
    restored.put(PRODUCER_IDS, max(blocks, key=lambda znode: znode.version))
    return restored


def _skip_used_producer_ids(node: Node) -> None:
    from kstore.protocol.messages.metadata_records import ProducerIdsRecord

    record = ProducerIdsRecord(broker_id=node.id, broker_epoch=-1, next_producer_id=node.producer_ids_end)
    catalog = node.context.topics
    node.host.run(catalog.change(lambda image: [record] if image.next_producer_id < node.producer_ids_end else []))


def empty_snapshot(nodes: Nodes) -> Snapshot:
    """Has only the id of the cluster, because some clients stop when it changes."""
    directories = {
        node.id: {META_PROPERTIES: _read_file(os.path.join(node.path, META_PROPERTIES))} for node in nodes.all
    }
    if nodes.znodes is None:
        return Snapshot(directories, None, _read_store(nodes))
    from kstore.cluster.zk.znodes import CLUSTER_ID
    from kstore.testing.znodes.tree import ZnodeTree, parent_of

    znodes = ZnodeTree()
    for path in (parent_of(CLUSTER_ID), CLUSTER_ID):
        znodes.put(path, nodes.znodes.nodes[path])
    return Snapshot(directories, znodes, _read_store(nodes))


def _kind(ids: list[int], znodes: ZnodeTree | None, store: object) -> str:
    brokers = f"the single broker {ids[0]}" if znodes is None else f"a cluster of the brokers {ids}"
    return brokers if store is None else f"{brokers} with tiered=True"


def _read(directory: str) -> Files:
    paths = [os.path.join(parent, name) for parent, _, names in os.walk(directory) for name in names]
    paths = [path for path in paths if os.path.basename(path) != RESERVE_FILE]
    return {os.path.relpath(path, directory): _read_file(path) for path in paths}


def _read_file(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()


def _replace(directory: str, files: Files) -> None:
    shutil.rmtree(directory)
    os.mkdir(directory, 0o700)
    for name, content in files.items():
        path = os.path.join(directory, name)
        os.makedirs(os.path.dirname(path), exist_ok=True)
        with open(path, "wb") as file:
            file.write(content)
