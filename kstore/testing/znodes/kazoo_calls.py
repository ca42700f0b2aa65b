"""The calls that `cluster/zk/session.py` makes on a KazooClient, translated to operations on a ZnodeTree."""

from abc import ABC, abstractmethod
from collections.abc import Callable

from kazoo import exceptions
from kazoo.protocol.states import WatchedEvent

from kstore.testing.znodes.tree import ANY_VERSION, Operation, parent_of

type Watcher = Callable[[WatchedEvent], None]


class Result:
    """The part of kazoo's AsyncResult that a session uses."""

    __slots__ = ("_links", "exception", "is_done", "value")

    def __init__(self) -> None:
        self.is_done = False
        self.value: object = None
        self.exception: Exception | None = None
        self._links: list[Callable[[Result], None]] = []

    def rawlink(self, callback: Callable[[Result], None]) -> None:
        if self.is_done:
            callback(self)
        else:
            self._links.append(callback)

    def settle(self, value: object, exception: Exception | None = None) -> None:
        if self.is_done:
            return
        self.is_done = True
        self.value, self.exception = value, exception
        links, self._links = self._links, []
        for link in links:
            link(self)


class KazooCalls(ABC):
    """A subclass decides when an operation reaches the tree: at once, or over the simulator's network."""

    chroot = ""  # a tree has one cluster, so it needs none

    @abstractmethod
    def _call(self, operation: Operation, watcher: Watcher | None = None) -> Result: ...

    def get_async(self, path: str, watch: Watcher | None = None) -> Result:
        return self._call(Operation("get", path, watched=watch is not None), watch)

    def exists_async(self, path: str, watch: Watcher | None = None) -> Result:
        return self._call(Operation("exists", path, watched=watch is not None), watch)

    def sync_async(self, path: str) -> Result:
        return self.exists_async(path)  # One tree is never behind.

    def get_children_async(self, path: str, watch: Watcher | None = None, include_data: bool = False) -> Result:
        return self._call(Operation("children", path, watched=watch is not None, with_stat=include_data), watch)

    def set_async(self, path: str, value: bytes | None, version: int = ANY_VERSION) -> Result:
        return self._call(Operation("set", path, value, version))

    def create_async(
        self, path: str, value: bytes = b"", acl: object = None, sequence: bool = False, makepath: bool = False
    ) -> Result:
        """With `makepath`, missing parents are created first, each with a request of its own."""
        whole = Result()

        def attempt() -> None:
            self._call(Operation("create", path, value, sequential=sequence)).rawlink(on_result)

        def on_result(result: Result) -> None:
            if makepath and isinstance(result.exception, exceptions.NoNodeError):
                self.create_async(parent_of(path), makepath=True).rawlink(on_parent)
            else:
                whole.settle(result.value, result.exception)

        def on_parent(result: Result) -> None:
            if result.exception is None or isinstance(result.exception, exceptions.NodeExistsError):
                attempt()
            else:
                whole.settle(None, result.exception)

        attempt()
        return whole

    def transaction(self) -> Transaction:
        return Transaction(self._call)


class Transaction:
    def __init__(self, call: Callable[[Operation], Result]) -> None:
        self._call = call
        self._operations: list[Operation] = []

    def create(self, path: str, value: bytes, acl: object, ephemeral: bool, sequence: bool) -> None:
        self._operations.append(Operation("create", path, value, ephemeral=ephemeral, sequential=sequence))

    def set_data(self, path: str, value: bytes, version: int) -> None:
        self._operations.append(Operation("set", path, value, version))

    def delete(self, path: str, version: int) -> None:
        self._operations.append(Operation("delete", path, version=version))

    def check(self, path: str, version: int) -> None:
        self._operations.append(Operation("check", path, version=version))

    def commit_async(self) -> Result:
        return self._call(Operation("multi", "/", operations=tuple(self._operations)))
