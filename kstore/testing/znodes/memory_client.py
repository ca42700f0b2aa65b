"""A stand-in for KazooClient whose calls go straight to a ZnodeTree. Its session lasts until it is stopped."""

import threading
from collections.abc import Callable

from kazoo import exceptions
from kazoo.protocol.states import KazooState, KeeperState, WatchedEvent

from kstore.testing.znodes.kazoo_calls import KazooCalls, Result, Watcher
from kstore.testing.znodes.tree import CHILDREN, DATA, Operation, TreeSession, ZnodeTree

# Each broker has a thread. Operations take microseconds, so one lock is enough for all trees.
_lock = threading.Lock()


class MemoryClient(KazooCalls):
    def __init__(self, tree: ZnodeTree) -> None:
        self._tree = tree
        self._listeners: list[Callable[[str], None]] = []
        self._watchers: dict[tuple[str, str], list[Watcher]] = {}
        with _lock:
            self._session = TreeSession(tree.new_session_id())
            self._session.notify = self._on_watch
            tree.sessions[self._session.id] = self._session
        self.client_id = (self._session.id, b"")

    def add_listener(self, listener: Callable[[str], None]) -> None:
        self._listeners.append(listener)

    def start(self, timeout: float) -> None:
        for listener in self._listeners:
            listener(KazooState.CONNECTED)

    def exists(self, path: str) -> object:
        return self.exists_async(path).value

    def stop(self) -> None:
        with _lock:
            self._tree.expire(self._session)

    def close(self) -> None:
        with _lock:
            self._tree.sessions.pop(self._session.id, None)

    def _call(self, operation: Operation, watcher: Watcher | None = None) -> Result:
        result = Result()
        with _lock:
            try:
                result.settle(self._tree.do(self._session, operation))
            except exceptions.KazooException as error:
                result.settle(None, error)
            if watcher is not None and result.exception is None:
                kind = CHILDREN if operation.kind == "children" else DATA
                self._watchers.setdefault((kind, operation.path), []).append(watcher)
        return result

    def _on_watch(self, kind: str, path: str, event: str) -> None:
        for watcher in self._watchers.pop((kind, path), ()):
            watcher(WatchedEvent(event, KeeperState.CONNECTED, path))
