"""A ZooKeeper session for a program with an event loop.

The callers of this module never see kazoo's threads: all calls are coroutines, and watchers and state changes are
called on the loop. If the connection or the session is lost before a response arrives, the call raises
SessionLostError, and the change may have happened or not. kazoo's own retries are not used, because they hide this
(rule compare-and-set).

After an expiry kazoo begins a new session by itself, with any server that responds. No call uses that session, and it
is not reported as connected, until it has shown the id of the cluster (rule known-zookeeper).
"""

import asyncio
import copy
import logging
import threading
from asyncio.tasks import sleep
from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from functools import partial
from typing import Any, NamedTuple

from kazoo import exceptions
from kazoo.client import KazooClient
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.interfaces import IAsyncResult
from kazoo.protocol.states import KazooState, KeeperState, WatchedEvent
from kazoo.security import ACL, CREATOR_ALL_ACL, OPEN_ACL_UNSAFE, READ_ACL_UNSAFE

from kstore.cluster.zk import znodes
from kstore.cluster.zk.client_calls import ClientCalls, is_for_client
from kstore.cluster.zk.connection.client import Client
from kstore.cluster.zk.connection.connection_diagnosis import explain_failure
from kstore.cluster.zk.connection.members import Members
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.security import NO_SECURITY, Security, is_open_to_all, is_sensitive
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ConfigError, CorruptMetadataError, SessionLostError

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

# The result of a call, as kazoo returns it. Its type depends on the call: a ZnodeStat, a path, data, or a list.
type Result = Any

RETRY_S = 0.2
# The pause before a session with the wrong ZooKeeper is replaced.
WRONG_CLUSTER_S = 2
# A stop waits so long for a silent server, because the logs are flushed afterwards.
CLOSE_S = 2

NO_CLUSTER = "a ZooKeeper without a cluster"

CONNECTED, SUSPENDED, LOST = "connected", "suspended", "lost"
_STATES = {KazooState.CONNECTED: CONNECTED, KazooState.SUSPENDED: SUSPENDED, KazooState.LOST: LOST}
# kazoo connects no more after a refused login.
GIVEN_UP = (KeeperState.AUTH_FAILED, KeeperState.CLOSED)

CONNECTION_ERRORS = (
    exceptions.ConnectionLoss,
    exceptions.SessionExpiredError,
    exceptions.ConnectionClosedError,
    exceptions.OperationTimeoutError,
    exceptions.AuthFailedError,
    exceptions.SessionMovedError,
)
ACCESS_ERRORS = (exceptions.NoAuthError, exceptions.InvalidACLError)


class Znode(NamedTuple):
    data: bytes
    version: int
    created: int  # czxid
    owner: int  # session id of an ephemeral znode, else 0
    modified: int = 0  # mzxid
    modified_ms: int = 0  # by the clock of ZooKeeper's leader


class Listing(NamedTuple):
    names: list[str]
    created: int  # czxid of the directory
    creations: int  # how many children it has ever had


class ZnodeAcl(NamedTuple):
    entries: list[ACL]
    has_children: bool


class Create(NamedTuple):
    path: str
    data: bytes
    ephemeral: bool = False
    sequential: bool = False


class SetData(NamedTuple):
    path: str
    data: bytes
    version: int


class Delete(NamedTuple):
    path: str
    version: int = -1


class Check(NamedTuple):
    path: str
    version: int


type Operation = Create | SetData | Delete | Check


class OperationFailed(NamedTuple):
    """Why a transaction failed: the number of the first operation that failed, and the reason."""

    number: int
    reason: str  # bad_version, no_node, exists


_REASONS = {
    exceptions.BadVersionError: "bad_version",
    exceptions.NoNodeError: "no_node",
    exceptions.NodeExistsError: "exists",
    exceptions.NotEmptyError: "not_empty",
}


class SessionNumbers:
    """Counts the sessions of a client. All threads share it, and each field has one writer."""

    def __init__(self) -> None:
        self.current = self.checked = 0


class ZkSession:
    """A ZooKeeper session.

    `changed(state)` and the watchers are called on the loop, never while a coroutine of this class runs. A call that an
    ACL forbids raises CorruptMetadataError, and a transaction SessionLostError, so that its caller tries again.
    """

    def __init__(
        self,
        connect: str,
        *,
        loop: asyncio.AbstractEventLoop,
        timeout_ms: int,
        connection_timeout_ms: int,
        changed: Callable[[str], None],
        security: Security = NO_SECURITY,
        client: KazooClient | None = None,
    ) -> None:
        """Prepares the session without connecting. `client` replaces the connection to the servers in `connect`.

        Raises ConfigError if a login is configured and its library is not installed.
        """
        self._connect = connect
        self._security = security
        self._loop = loop
        self._connection_timeout_ms = connection_timeout_ms
        self._changed = changed
        self._client = client or Client(connect, security, timeout_ms, connection_timeout_ms)
        # Connect without the chroot, because kazoo fails if it does not exist. `start` creates it first.
        self._chroot, self._client.chroot = self._client.chroot, ""
        self._closing = False
        # For the metrics (SessionExpireListener in ZooKeeperClient.scala).
        self.state = LOST
        self.connects = self.disconnects = self.expirations = 0
        self._pending: set[asyncio.Future[Result]] = set()
        self.client_calls = ClientCalls()
        self._cluster_id: str | None = None
        self._numbers = SessionNumbers()
        self._checking: asyncio.Task[None] | None = None
        self._stopping_client = threading.Lock()

    async def start(self, *, makes_chroot: bool = True) -> None:
        """Connects to ZooKeeper. Raises ConfigError if no server responds in time."""
        logging.getLogger("kazoo").setLevel(logging.WARNING)
        self._client.add_listener(self._state_changed)
        if isinstance(members := getattr(self._client, "hosts", None), Members):
            await self._loop.run_in_executor(None, members.look_up)  # apart from the timeout
        try:
            await self._loop.run_in_executor(None, self._client.start, self._connection_timeout_ms / 1000)
            await self.with_retries(lambda: self._first_calls(makes_chroot=makes_chroot))
            self._client.chroot = self._chroot
        except (KazooTimeoutError, SessionLostError, *CONNECTION_ERRORS) as error:
            why = await self._loop.run_in_executor(None, explain_failure, self._connect, self._security.tls)
            if isinstance(error, exceptions.AuthFailedError):
                why = f"ZooKeeper refused the login in KAFKA_OPTS; {why}"
            raise ConfigError(
                f"zookeeper.connect: {self._connect} did not respond within {self._connection_timeout_ms} ms: {why}"
            ) from None

    async def _first_calls(self, *, makes_chroot: bool) -> None:
        try:
            # Send one request to check the login, because ZooKeeper reports a refusal only with the first response.
            await self._loop.run_in_executor(None, self._client.exists, "/")
            if self._chroot and makes_chroot:
                await self._loop.run_in_executor(None, self._client.ensure_path, self._chroot, self._acl("/"))
        except (exceptions.ConnectionLoss, exceptions.SessionExpiredError) as error:
            raise SessionLostError(f"no response from ZooKeeper: {error!r}") from None
        except ACCESS_ERRORS as error:
            raise ConfigError(_describe_refusal(error, self._chroot, "created")) from None

    async def with_retries[Value](self, step: Callable[[], Awaitable[Value]]) -> Value:
        """Runs a step of the start again after a lost connection. The step must be safe to repeat.

        Raises SessionLostError if it still fails zookeeper.connection.timeout.ms after its first failure.
        """
        deadline = None
        while True:
            try:
                return await step()
            except SessionLostError:
                deadline = deadline or self._loop.time() + self._connection_timeout_ms / 1000
                await sleep(RETRY_S)
                while not self.is_connected and self._loop.time() < deadline:
                    await sleep(RETRY_S)
                if self._loop.time() >= deadline:
                    raise

    def for_loop(self, loop: asyncio.AbstractEventLoop) -> ZkSession:
        """The same session for calls from the event loop of another thread. Its `state` is not kept up to date."""
        if loop is self._loop:
            return self
        other = copy.copy(self)
        other._loop, other._pending = loop, set()
        return other

    def _acl(self, path: str) -> list[ACL]:
        """The ACL of a znode that this broker creates."""
        if not self._security.set_acl or is_open_to_all(path):
            return list(OPEN_ACL_UNSAFE)
        return list(CREATOR_ALL_ACL if is_sensitive(path) else [*CREATOR_ALL_ACL, *READ_ACL_UNSAFE])

    async def close(self) -> None:
        """Ends the session. ZooKeeper deletes its ephemeral znodes at once."""
        self._closing = True
        self.client_calls.on_connected()  # The waiting calls then find the session closed.
        if self._checking is not None:
            self._checking.cancel()
        await self._loop.run_in_executor(None, self._end_in_time)
        # Fail the pending calls, because kazoo's threads will not complete them.
        for future in list(self._pending):
            if not future.done():
                future.set_exception(SessionLostError("the session was closed"))

    def give_up(self) -> None:
        """Closes the session from outside the event loop, after a failed start."""
        self._closing = True
        self._end()

    def _end_in_time(self) -> None:
        ending = threading.Thread(target=self._end, name="zookeeper-close", daemon=True)
        ending.start()
        ending.join(CLOSE_S)

    def _end(self) -> None:
        with self._stopping_client, suppress(exceptions.WriterNotClosedException):
            self._client.stop()
            self._client.close()

    @property
    def id(self) -> int:
        """The session id, which is the owner of this session's ephemeral znodes."""
        client_id = self._client.client_id
        return 0 if client_id is None else int(client_id[0])

    def owns(self, znode: Znode) -> bool:
        """Raises SessionLostError while there is no connection, because kazoo does not tell the id then."""
        if not (session_id := self.id):
            raise SessionLostError("no connection to ZooKeeper")
        return znode.owner == session_id

    # --- events, from kazoo's threads to the loop ---

    def _state_changed(self, state: str) -> None:
        if state == KazooState.LOST and self._cluster_id is not None:
            self._numbers.current += 1
        if not self._closing:
            self._loop.call_soon_threadsafe(self._on_state_change, _STATES[state])

    def _on_state_change(self, state: str) -> None:
        if self.state != LOST or self._is_checked:
            self._report(state)
        # Do not wait for the next connection, because after a refused login there is none until the check starts one.
        if not self._is_checked and self.state == LOST and self._checking is None and not self._closing:
            self._checking = self._loop.create_task(self._check_cluster())

    def _report(self, state: str) -> None:
        self.state = state
        if state == CONNECTED:
            self.client_calls.on_connected()
        else:
            self.client_calls.on_disconnected(self._loop.time())
        self.connects += state == CONNECTED
        self.disconnects += state == SUSPENDED
        self.expirations += state == LOST
        self._changed(state)

    @property
    def is_connected(self) -> bool:
        return self.state == CONNECTED

    @property
    def is_closed(self) -> bool:
        return self._closing

    def _on_loop(self, watcher: Callable[[], None] | None) -> Callable[[WatchedEvent], None] | None:
        if watcher is None:
            return None

        def fired(_event: WatchedEvent) -> None:
            if not self._closing:
                self._loop.call_soon_threadsafe(watcher)

        return fired

    # --- the cluster of a new session ---

    def belongs_to(self, cluster_id: str) -> None:
        """Demands of each later session the id that the current one has shown."""
        self._cluster_id = cluster_id

    @property
    def _is_checked(self) -> bool:
        return self._numbers.checked == self._numbers.current

    async def _check_cluster(self) -> None:
        while not self._is_checked and not self._closing:
            number = self._numbers.current
            try:
                found = await self._found_cluster(number)
            except SessionLostError:
                await sleep(RETRY_S)
                if self._client.client_state not in GIVEN_UP:
                    continue
                found = "a ZooKeeper that refuses the login"
            if found == self._cluster_id:
                self._numbers.checked = number
                continue
            line = (
                "ZooKeeper is not used: this broker belongs to cluster %s, and zookeeper.connect leads to %s. It keeps"
                " its records and waits. Check the names in %s, or stop all brokers and restore ZooKeeper's data"
            )
            rarely.log(None, logging.ERROR, line, self._cluster_id, found, self._connect)
            await sleep(WRONG_CLUSTER_S)
            with suppress(exceptions.KazooException):  # The next round tries it again.
                await self._loop.run_in_executor(None, self._begin_another)
        self._checking = None
        if not self._closing:
            self._report(CONNECTED)

    async def _found_cluster(self, number: int) -> str:
        """The id, or a description in its place. Raises SessionLostError."""
        try:
            data, _ = await self._result_in(number, self._client.get_async, znodes.CLUSTER_ID, None)
            return znodes.parse_cluster_id(data)
        except exceptions.NoNodeError:
            return NO_CLUSTER
        except (CorruptMetadataError, *ACCESS_ERRORS) as error:
            return f"an id that cannot be read ({error!r})"

    def _begin_another(self) -> None:
        """The names may lead to the right servers by now."""
        with self._stopping_client:
            if not self._closing:
                self._client.stop()
                self._client.start_async()

    async def _result(self, begin: Callable[..., IAsyncResult], *arguments: object) -> Result:
        """The result of an asynchronous kazoo call. Raises kazoo's exceptions, but SessionLostError for all in
        CONNECTION_ERRORS."""
        if not is_for_client():
            return await self._checked_result(begin, *arguments)
        async with self.client_calls.turn():
            return await self._checked_result(begin, *arguments)

    async def _checked_result(self, begin: Callable[..., IAsyncResult], *arguments: object) -> Result:
        """Waits for the check of a new session, as kazoo waits for a connection."""
        while not self._is_checked and not self._closing:
            await sleep(RETRY_S)
        return await self._result_in(self._numbers.checked, begin, *arguments)

    async def _result_in(self, number: int, begin: Callable[..., IAsyncResult], *arguments: object) -> Result:
        """Only the session with this number may respond."""
        if self._closing:
            raise SessionLostError("the session was closed")
        future: asyncio.Future[Result] = self._loop.create_future()
        self._pending.add(future)
        future.add_done_callback(self._pending.discard)

        def settle(result: IAsyncResult) -> None:
            if future.done():
                return
            if number != self._numbers.current:
                future.set_exception(SessionLostError("the ZooKeeper session has expired"))
            elif result.exception is None:
                future.set_result(result.value)
            elif isinstance(result.exception, exceptions.KazooException):
                future.set_exception(result.exception)
            else:
                future.set_exception(SessionLostError(f"malformed response from ZooKeeper: {result.exception!r}"))

        try:
            begin(*arguments).rawlink(lambda result: self._loop.call_soon_threadsafe(settle, result))
            return await future
        except CONNECTION_ERRORS as error:
            raise SessionLostError(f"no response from ZooKeeper: {error!r}") from None

    # --- calls ---

    async def get(self, path: str, *, watcher: Callable[[], None] | None = None) -> Znode | None:
        """Reads a znode; None if it does not exist. `watcher` is called once, when the znode is changed or deleted."""
        try:
            data, stat = await self._result(self._client.get_async, path, self._on_loop(watcher))
        except exceptions.NoNodeError:
            return None
        except ACCESS_ERRORS as error:
            raise CorruptMetadataError(_describe_refusal(error, path, "read")) from None
        return Znode(data, stat.version, stat.czxid, stat.ephemeralOwner, stat.mzxid, stat.mtime)

    async def exists(self, path: str, *, watcher: Callable[[], None] | None = None) -> bool:
        """True if the znode exists. `watcher` is called once, when the znode is created, changed or deleted."""
        return await self._result(self._client.exists_async, path, self._on_loop(watcher)) is not None

    async def sync(self, path: str) -> None:
        """Lets later reads see each confirmed write, because this session's server may be behind ZooKeeper's leader."""
        await self._result(self._client.sync_async, path)

    async def children(self, path: str, *, watcher: Callable[[], None] | None = None) -> list[str]:
        try:
            found: list[str] = await self._result(self._client.get_children_async, path, self._on_loop(watcher))
        except exceptions.NoNodeError:
            return []
        except ACCESS_ERRORS as error:
            raise CorruptMetadataError(_describe_refusal(error, path, "read")) from None
        return found

    async def listing(self, path: str, *, watcher: Callable[[], None] | None = None) -> Listing | None:
        """The children of a znode and their history; None if the znode does not exist."""
        try:
            begin = partial(self._client.get_children_async, include_data=True)
            names, stat = await self._result(begin, path, self._on_loop(watcher))
        except exceptions.NoNodeError:
            return None
        except ACCESS_ERRORS as error:
            raise CorruptMetadataError(_describe_refusal(error, path, "read")) from None
        # cversion counts both the creations and the deletions of children.
        return Listing(names, stat.czxid, (stat.cversion + stat.numChildren) // 2)

    async def get_all(
        self, paths: Sequence[str], *, watcher: Callable[[str], None] | None = None
    ) -> list[Znode | None]:
        """Reads many znodes with pipelined requests. `watcher` is called with the path of a changed znode."""

        def watch(path: str) -> Callable[[], None] | None:
            return None if watcher is None else lambda: watcher(path)

        return await pipelined(lambda path: self.get(path, watcher=watch(path)), paths)

    async def create(self, path: str, data: bytes = b"", *, sequential: bool = False) -> bool:
        """Creates the znode and its parents. Returns False if it exists."""

        def begin() -> IAsyncResult:
            return self._client.create_async(path, data, acl=self._acl(path), makepath=True, sequence=sequential)

        try:
            await self._result(begin)
        except exceptions.NodeExistsError:
            return False
        except ACCESS_ERRORS as error:
            raise CorruptMetadataError(_describe_refusal(error, path, "created")) from None
        return True

    async def set(self, path: str, data: bytes | None, version: int) -> int | None:
        """Writes a znode. Returns the new version, or None if the znode has another version or does not exist."""
        try:
            stat = await self._result(self._client.set_async, path, data, version)
        except exceptions.BadVersionError, exceptions.NoNodeError:
            return None
        except ACCESS_ERRORS as error:
            raise CorruptMetadataError(_describe_refusal(error, path, "changed")) from None
        return int(stat.version)

    async def get_acl(self, path: str) -> ZnodeAcl | None:
        """Reads the ACL of a znode; None if it does not exist."""
        try:
            entries, stat = await self._result(self._client.get_acls_async, path)
        except exceptions.NoNodeError:
            return None
        except ACCESS_ERRORS as error:
            raise CorruptMetadataError(_describe_refusal(error, path, "read")) from None
        return ZnodeAcl(entries, stat.numChildren > 0)

    async def set_acl(self, path: str, entries: list[ACL] | None = None) -> None:
        """Replaces the ACL of a znode, if it exists. The default is the ACL of a new znode at this path."""
        try:
            await self._result(self._client.set_acls_async, path, entries or self._acl(path))
        except exceptions.NoNodeError:
            return
        except ACCESS_ERRORS as error:
            raise CorruptMetadataError(_describe_refusal(error, path, "changed")) from None

    async def multi(self, operations: Sequence[Operation]) -> list[Result] | OperationFailed:
        """Runs all operations or none, in one transaction. Returns their results: a Stat for SetData, the path for
        Create."""
        transaction = self._client.transaction()
        for operation in operations:
            match operation:
                case Create(path, data, ephemeral, sequential):
                    transaction.create(path, data, acl=self._acl(path), ephemeral=ephemeral, sequence=sequential)
                case SetData(path, data, version):
                    transaction.set_data(path, data, version)
                case Delete(path, version):
                    transaction.delete(path, version)
                case Check(path, version):
                    transaction.check(path, version)
        results = await self._result(transaction.commit_async)
        for index, result in enumerate(results):
            reason = _REASONS.get(type(result))
            if reason is not None:
                return OperationFailed(index, reason)
            if isinstance(result, ACCESS_ERRORS):
                raise SessionLostError(_describe_refusal(result, operations[index].path, "changed"))
        for result in results:
            if isinstance(result, CONNECTION_ERRORS):
                raise SessionLostError(f"no response from ZooKeeper: {result!r}")
            if isinstance(result, Exception):
                raise SessionLostError(f"ZooKeeper refused: {result!r}")
        return list(results)


def _describe_refusal(error: Exception, path: str, verb: str) -> str:
    if isinstance(error, exceptions.InvalidACLError):
        return (
            f"znode {path} cannot be {verb}: zookeeper.set.acl needs an identity, and ZooKeeper knows none of this"
            " client; use a login, or let ZooKeeper ask for certificates (ssl.clientAuth=need)"
        )
    return (
        f"znode {path} cannot be {verb} with this login to ZooKeeper: with zookeeper.set.acl all brokers need the same"
        " login in KAFKA_OPTS, or certificates with the same subject in zookeeper.ssl.keystore.location"
    )
