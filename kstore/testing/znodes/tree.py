"""The data model of ZooKeeper: znodes with versions, ephemeral and sequential ones, transactions, one-time watches.

Results and errors are kazoo's. A watch fires before the operation returns, and never for a failed transaction. There
are no ACLs, no size limits and no threads. `tests/testing/test_znodes.py` compares it with a real ZooKeeper.
"""

import copy
from collections.abc import Callable
from typing import Literal, NamedTuple

from kazoo import exceptions
from kazoo.protocol.states import EventType, ZnodeStat

# Kinds of watches.
DATA, CHILDREN = "data", "children"
ANY_VERSION = -1
FIRST_SESSION_ID = 0x100000000


class Node:
    __slots__ = ("children", "created", "data", "modified", "next_number", "owner", "version")

    def __init__(self, data: bytes | None, zxid: int, owner: int) -> None:
        self.data = data
        self.version = 0
        self.created = self.modified = zxid
        self.owner = owner  # session id of an ephemeral znode, else 0
        self.children: dict[str, None] = {}
        self.next_number = 0

    def stat(self) -> ZnodeStat:
        """Fields that no broker reads are 0."""
        size, count = len(self.data or b""), len(self.children)
        child_changes = 2 * self.next_number - count
        return ZnodeStat(self.created, self.modified, 0, 0, self.version, child_changes, 0, self.owner, size, count, 0)

    def copy(self) -> Node:
        node = copy.copy(self)
        node.children = dict(self.children)
        return node


class Operation(NamedTuple):
    kind: Literal["get", "exists", "children", "create", "set", "delete", "check", "multi"]
    path: str
    data: bytes | None = b""
    version: int = ANY_VERSION
    ephemeral: bool = False
    sequential: bool = False
    watched: bool = False
    with_stat: bool = False
    operations: tuple[Operation, ...] = ()


class Change(NamedTuple):
    path: str
    data: bytes | None  # None after a deletion
    event: str


class TreeSession:
    def __init__(self, session_id: int) -> None:
        self.id = session_id
        self.is_over = False
        # Called with the kind, path and event of a watch. None without a connection.
        self.notify: Callable[[str, str, str], None] | None = None


def _ignore_write(path: str, data: bytes | None, session: TreeSession) -> None:
    """Not a lambda, because a snapshot is pickled."""


class ZnodeTree:
    def __init__(self) -> None:
        self.nodes = {"/": Node(b"", 0, 0)}
        self.zxid = 0
        self.sessions: dict[int, TreeSession] = {}
        # Called with the path, the data and the writer of every change.
        self.on_write: Callable[[str, bytes | None, TreeSession], None] = _ignore_write
        # (kind, path) -> session ids.
        self._watches: dict[tuple[str, str], dict[int, None]] = {}

    def copy(self) -> ZnodeTree:
        """The same znodes, without sessions and watches."""
        tree = ZnodeTree()
        tree.nodes = {path: node.copy() for path, node in self.nodes.items()}
        tree.zxid = self.zxid
        return tree

    def put(self, path: str, node: Node) -> None:
        """Copies a znode of another tree, while this one has no sessions. The parent must exist."""
        self.nodes[path] = node.copy()
        self.nodes[parent_of(path)].children[name_of(path)] = None

    # --- sessions ---

    def new_session_id(self) -> int:
        self.zxid += 1
        return FIRST_SESSION_ID + self.zxid

    def expire(self, session: TreeSession) -> None:
        """Ends a session, and deletes its ephemeral znodes."""
        if session.is_over:
            return
        self._unwatch(session)
        for path in [path for path, node in self.nodes.items() if node.owner == session.id]:
            self.do(session, Operation("delete", path))
        session.is_over = True

    # --- operations ---

    def do(self, session: TreeSession, operation: Operation) -> object:
        """Returns the result of the operation. Raises kazoo's exceptions."""
        if session.is_over:
            raise exceptions.SessionExpiredError
        match operation.kind:
            case "get":
                node = self._node(operation.path)
                self._watch(session, operation, DATA)
                return node.data, node.stat()
            case "exists":
                self._watch(session, operation, DATA)
                return self.nodes[operation.path].stat() if operation.path in self.nodes else None
            case "children":
                node = self._node(operation.path)
                self._watch(session, operation, CHILDREN)
                return (list(node.children), node.stat()) if operation.with_stat else list(node.children)
            case "multi":
                return self._multi(session, operation.operations)
        self._check(operation)
        self.zxid += 1
        changes: list[Change] = []
        result = self._apply(session, operation, changes)
        self._publish(session, changes)
        return result

    def _multi(self, session: TreeSession, operations: tuple[Operation, ...]) -> list[object]:
        """Applies the operations one by one, because each sees the earlier ones, and undoes them if one fails."""
        self.zxid += 1
        touched = {path for each in operations for path in (each.path, parent_of(each.path))}
        before = {path: self.nodes[path].copy() for path in sorted(touched) if path in self.nodes}
        changes: list[Change] = []
        results: list[object] = []
        for number, operation in enumerate(operations):
            try:
                self._check(operation)
            except exceptions.ZookeeperError as error:
                for path in {change.path for change in changes} - before.keys():
                    self.nodes.pop(path, None)
                self.nodes.update(before)
                skipped = [exceptions.RuntimeInconsistency() for _ in operations[number + 1 :]]
                return [*(exceptions.RolledBackError() for _ in results), error, *skipped]
            results.append(self._apply(session, operation, changes))
        self._publish(session, changes)
        return results

    def _check(self, operation: Operation) -> None:
        if operation.kind == "create":
            if operation.path in self.nodes and not operation.sequential:
                raise exceptions.NodeExistsError
            if self._node(parent_of(operation.path)).owner:
                raise exceptions.NoChildrenForEphemeralsError
            return
        node = self._node(operation.path)
        if operation.version not in (ANY_VERSION, node.version):
            raise exceptions.BadVersionError
        if operation.kind == "delete" and node.children:
            raise exceptions.NotEmptyError

    def _apply(self, session: TreeSession, operation: Operation, changes: list[Change]) -> object:
        path = operation.path
        parent = self.nodes[parent_of(path)]
        match operation.kind:
            case "create":
                if operation.sequential:
                    path += f"{parent.next_number:010d}"
                parent.next_number += 1
                owner = session.id if operation.ephemeral else 0
                self.nodes[path] = Node(operation.data, self.zxid, owner)
                parent.children[name_of(path)] = None
                changes.append(Change(path, operation.data or b"", EventType.CREATED))
                return path
            case "set":
                node = self.nodes[path]
                node.data, node.modified = operation.data, self.zxid
                node.version += 1
                changes.append(Change(path, operation.data or b"", EventType.CHANGED))
                return node.stat()
            case "delete":
                del self.nodes[path], parent.children[name_of(path)]
                changes.append(Change(path, None, EventType.DELETED))
        return True

    def _node(self, path: str) -> Node:
        node = self.nodes.get(path)
        if node is None:
            raise exceptions.NoNodeError
        return node

    # --- watches ---

    def _watch(self, session: TreeSession, operation: Operation, kind: str) -> None:
        if operation.watched:
            self._watches.setdefault((kind, operation.path), {})[session.id] = None

    def _unwatch(self, session: TreeSession) -> None:
        for session_ids in self._watches.values():
            session_ids.pop(session.id, None)

    def _publish(self, writer: TreeSession, changes: list[Change]) -> None:
        for path, data, event in changes:
            self.on_write(path, data, writer)
            self._fire(DATA, path, event)
            if event == EventType.DELETED:
                self._fire(CHILDREN, path, event)
            if event != EventType.CHANGED:
                self._fire(CHILDREN, parent_of(path), EventType.CHILD)

    def _fire(self, kind: str, path: str, event: str) -> None:
        for session_id in self._watches.pop((kind, path), ()):
            notify = self.sessions[session_id].notify
            if notify is not None:
                notify(kind, path, event)


def parent_of(path: str) -> str:
    return path.rpartition("/")[0] or "/"


def name_of(path: str) -> str:
    return path.rpartition("/")[2]
