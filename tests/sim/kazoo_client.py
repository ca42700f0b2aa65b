"""kazoo's client without its threads: the calls that kstore uses, on the simulated ZooKeeper.

It behaves like kazoo 2.10 (client.py, _session_callback; protocol/connection.py). A request without a connection waits
for the next one. A lost connection fails the requests in flight, reports SUSPENDED, and calls every watcher once. An
expired session reports LOST, and a new session starts automatically. A write that was in flight when the connection was
lost may or may not have been applied.
"""

import contextlib
import random
from collections import deque
from collections.abc import Callable
from typing import Any

from kazoo import exceptions
from kazoo.handlers.threading import KazooTimeoutError
from kazoo.protocol.states import EventType, KazooState, KeeperState, WatchedEvent

from kstore.testing.znodes.kazoo_calls import KazooCalls, Result
from kstore.testing.znodes.tree import CHILDREN, DATA, Operation
from tests.sim.loop import NOBODY, PROCESS, Process
from tests.sim.network import Network
from tests.sim.zookeeper import SimSession, ZooKeeper

RETRY_S = 0.1
LONGEST_RETRY_S = 1.0


class Request:
    __slots__ = ("is_at_server", "operation", "result", "watcher")

    def __init__(self, operation: Operation, result: Result, watcher: Callable[[Any], None] | None) -> None:
        self.operation = operation
        self.result = result
        self.watcher = watcher
        self.is_at_server = False


class Wiring:
    """The state that all ZooKeeper clients of one simulation share."""

    def __init__(self, zookeeper: ZooKeeper, network: Network, choose: random.Random) -> None:
        self.zookeeper = zookeeper
        self.network = network
        self.choose = choose
        self.clients: dict[Process, SimKazooClient] = {}

    def client_of(self, process: Process | None) -> SimKazooClient | None:
        return None if process is None else self.clients.get(process)


# Set while a simulation runs.
wiring: Wiring | None = None


class SimKazooClient(KazooCalls):
    def __init__(self, _connect: str, _security: object, timeout_ms: int, _connection_timeout_ms: int) -> None:
        assert wiring is not None
        process = PROCESS.get()
        assert process is not None
        self._wiring = wiring
        self._loop = wiring.network.loop
        self._process = process
        wiring.clients[process] = self
        self._zookeeper = wiring.zookeeper
        self._timeout_s = timeout_ms / 1000
        self.state = KeeperState.CLOSED
        self._told = KazooState.LOST
        self._listeners: list[Callable[[str], Any]] = []
        self._session: SimSession | None = None
        # Connection number -> responses and watch events in flight to this client.
        self._coming: dict[int, deque[Callable[[], None]]] = {}
        self._pending: deque[Request] = deque()
        self._queue: deque[Request] = deque()
        self._watchers: dict[tuple[str, str], dict[Callable[[Any], None], None]] = {}
        # The number of the current connection. Messages of an earlier connection are dropped.
        self._connection = 0
        self._last_sent = self._last_came = 0.0
        self._is_stopped = False

    # --- life ---

    async def begin(self, name: str, *arguments: Any) -> None:
        """Runs a blocking call of kazoo, such as `start`, as a coroutine. kstore runs these calls in a thread."""
        import asyncio

        if name == "start":
            self.state = KeeperState.CONNECTING
            self._try_to_connect(RETRY_S)
            deadline = self._loop.now + arguments[0]
            while self.state != KeeperState.CONNECTED:
                if self._loop.now >= deadline:
                    self.stop()
                    raise KazooTimeoutError("Connection time-out")
                await asyncio.sleep(0.01)
        elif name == "ensure_path":
            done = self._loop.create_future()
            self.create_async(arguments[0], b"", makepath=True).rawlink(lambda _result: done.set_result(None))
            await done
        elif name == "exists":
            done = self._loop.create_future()
            self.exists_async(arguments[0]).rawlink(lambda _result: done.set_result(None))
            await done
        else:
            raise NotImplementedError(name)

    def start(self, timeout: float) -> None:
        raise AssertionError("a thread waits for this, see `begin`")

    def exists(self, path: str) -> None:
        raise AssertionError("a thread waits for this, see `begin`")

    def ensure_path(self, path: str, acl: object = None) -> None:
        raise AssertionError("a thread waits for this, see `begin`")

    def stop(self) -> None:
        """Closes the session if ZooKeeper is reachable. Otherwise the session is left to expire."""
        if self._is_stopped or not self._process.is_alive:
            return
        self._is_stopped = True
        session, self._session = self._session, None
        if session is not None:
            if self.state == KeeperState.CONNECTED and not self._is_cut():
                self._zookeeper.expire(session)
            else:
                self._zookeeper.disconnected(session)
        self._connection += 1
        self.state = KeeperState.CLOSED

    def close(self) -> None:
        pass

    @property
    def client_state(self) -> str:
        return self.state

    @property
    def client_id(self) -> tuple[int, bytes] | None:
        return None if self._session is None else (self._session.id, b"")

    def add_listener(self, listener: Callable[[str], Any]) -> None:
        self._listeners.append(listener)

    def _tell(self, state: str) -> None:
        if self._told != state:
            self._told = state
            for listener in list(self._listeners):
                listener(state)

    # --- the connection ---

    def _is_cut(self) -> bool:
        network, name = self._wiring.network, self._process.name
        return not self._zookeeper.is_up or network.is_cut(name, ZooKeeper.NAME) or network.is_cut(ZooKeeper.NAME, name)

    def _try_to_connect(self, delay_s: float) -> None:
        if self._is_stopped:
            return
        self.state = KeeperState.CONNECTING
        if self._is_cut():
            wait_s = delay_s * (0.75 + 0.5 * self._wiring.choose.random())
            self._loop.call_later(wait_s, self._try_to_connect, min(delay_s * 2, LONGEST_RETRY_S))
        else:
            self._loop.call_later(0.001 + 0.02 * self._wiring.choose.random(), self._connect)

    def _connect(self) -> None:
        if self._is_stopped or self.state != KeeperState.CONNECTING:
            return
        if self._is_cut():
            self._try_to_connect(RETRY_S)
            return
        session = self._session
        if session is not None and session.is_over:
            self._expired()
            return
        if session is None:
            session = self._session = self._zookeeper.open(self._process.name, self._timeout_s)
        self._connection += 1
        connection = self._connection
        self._zookeeper.connected(session, lambda *what: self._on_the_way(connection, self._watch_fired, *what))
        self.state = KeeperState.CONNECTED
        self._last_sent = self._last_came = self._loop.now
        self._tell(KazooState.CONNECTED)
        queue, self._queue = self._queue, deque()
        for request in queue:
            self._send(request)

    def _expired(self) -> None:
        self._session = None
        self.state = KeeperState.EXPIRED_SESSION
        self._tell(KazooState.LOST)
        self._fail_all(exceptions.SessionExpiredError())
        self._call_watchers(KeeperState.EXPIRED_SESSION)
        self._loop.call_later(RETRY_S, self._try_to_connect, RETRY_S)

    def drop(self, heard_s_ago: float = 0.0) -> None:
        """The client notices a lost connection. ZooKeeper last heard from it `heard_s_ago` seconds ago."""
        if self.state != KeeperState.CONNECTED or self._is_stopped or not self._process.is_alive:
            return
        self._lose_connection(heard_s_ago)
        self.state = KeeperState.CONNECTING
        self._fail_all(exceptions.ConnectionLoss())
        self._tell(KazooState.SUSPENDED)
        self._call_watchers(KeeperState.CONNECTING)
        self._try_to_connect(RETRY_S)

    def _lose_connection(self, heard_s_ago: float = 0.0) -> None:
        """Drops the connection. A random prefix of the requests in flight still reaches ZooKeeper."""
        session = self._session
        assert session is not None
        sent = [request for request in self._pending if not request.is_at_server]
        reached = self._wiring.choose.randint(0, len(sent)) if sent and self._zookeeper.is_up else 0
        self._connection += 1
        for request in sent[:reached]:
            with contextlib.suppress(exceptions.KazooException):
                self._zookeeper.do(session, request.operation)
        if not session.is_over:
            self._zookeeper.disconnected(session, heard_s_ago)

    def died(self, *, has_closed_socket: bool = True) -> None:
        """The process has died. Its session expires after the session timeout, which after a power cut counts from the
        last ping."""
        if self._session is not None and self.state == KeeperState.CONNECTED:
            self._lose_connection(
                0 if has_closed_socket else self._session.timeout_s / 3 * self._wiring.choose.random()
            )
        self._is_stopped = True
        self.state = KeeperState.CLOSED

    def silenced(self, for_s: float) -> None:
        """ZooKeeper hears nothing from this client for `for_s` (a pause, a cut). An expiry is noticed afterwards."""
        session = self._session
        if session is None or self.state != KeeperState.CONNECTED:
            return
        connection = self._connection

        def over() -> None:
            # The session expires if the silence has lasted for the whole session timeout.
            if self._connection == connection and not session.is_over and self._silent_until > self._loop.now:
                self._zookeeper.expire(session)

        self._silent_until = self._loop.now + for_s
        self._wiring.network.loop.call_later(session.timeout_s, over, context=NOBODY)

    _silent_until = 0.0

    def heard_again(self) -> None:
        self._silent_until = 0.0
        session = self._session
        if session is not None and session.is_over and self.state == KeeperState.CONNECTED:
            self._loop.call_later(0.01, self.drop, context=self._process.context)

    def _fail_all(self, error: Exception) -> None:
        waiting = [*self._pending, *self._queue]
        self._pending.clear()
        self._queue.clear()
        for request in waiting:
            request.result.settle(None, error)

    # --- watches ---

    def _call_watchers(self, state: str) -> None:
        watchers, self._watchers = self._watchers, {}
        event = WatchedEvent(EventType.NONE, state, None)
        for waiting in watchers.values():
            for watcher in waiting:
                watcher(event)

    def _watch_fired(self, kind: str, path: str, event: str) -> None:
        kinds = (DATA, CHILDREN) if event == EventType.DELETED else (kind,)
        for each in kinds:
            for watcher in self._watchers.pop((each, path), ()):
                self._process.context.copy().run(watcher, WatchedEvent(event, KeeperState.CONNECTED, path))

    # --- requests ---

    def _on_the_way(self, connection: int, take: Callable[..., None], *what: Any) -> None:
        """Delivers a message from ZooKeeper to this client, in order and after a network delay."""
        delay = self._wiring.network.delay(ZooKeeper.NAME, self._process.name)
        self._last_came = max(self._last_came, self._loop.now + delay)

        coming = self._coming.setdefault(connection, deque())
        coming.append(lambda: take(*what))

        def come() -> None:
            if self._connection == connection:
                if self._is_cut():
                    self._loop.call_later(0.2, come)
                    self._last_came = max(self._last_came, self._loop.now + 0.2)
                else:
                    coming.popleft()()  # the oldest, because a cut may have postponed its own callback

        self._loop.call_at(self._last_came, come, context=self._process.threads.context)

    def _call(self, operation: Operation, watcher: Callable[[Any], None] | None = None) -> Result:
        result = Result()
        if self.state == KeeperState.CLOSED or not self._process.is_alive:
            result.settle(None, exceptions.ConnectionClosedError("Connection has been closed"))
        elif self.state == KeeperState.EXPIRED_SESSION:
            result.settle(None, exceptions.SessionExpiredError())
        else:
            request = Request(operation, result, watcher)
            if self.state == KeeperState.CONNECTED:
                self._send(request)
            else:
                self._queue.append(request)
        return result

    def _send(self, request: Request) -> None:
        self._pending.append(request)
        delay = self._wiring.network.delay(self._process.name, ZooKeeper.NAME)
        self._last_sent = max(self._last_sent, self._loop.now + delay)
        self._loop.call_at(self._last_sent, self._reach, self._connection, context=NOBODY)

    def _reach(self, connection: int) -> None:
        """The oldest request in flight arrives at ZooKeeper."""
        if self._connection != connection:
            return
        if self._is_cut():
            self._last_sent = max(self._last_sent, self._loop.now + 0.2)
            self._loop.call_at(self._last_sent, self._reach, connection, context=NOBODY)
            return
        session = self._session
        assert session is not None
        request = next(each for each in self._pending if not each.is_at_server)
        request.is_at_server = True
        value, error = None, None
        try:
            value = self._zookeeper.do(session, request.operation)
        except exceptions.SessionExpiredError:
            # ZooKeeper closes the connection of an expired session.
            self._loop.call_soon(self.drop, context=self._process.context)
            return
        except exceptions.KazooException as raised:
            error = raised
        self._on_the_way(connection, self._answered, request, value, error)

    def _answered(self, request: Request, value: Any, error: Exception | None) -> None:
        if not self._pending or self._pending[0] is not request:
            raise AssertionError("answers come in order")
        self._pending.popleft()
        operation = request.operation
        if request.watcher is not None and (error is None or operation.kind == "exists"):
            kind = CHILDREN if operation.kind == "children" else DATA
            self._watchers.setdefault((kind, operation.path), {})[request.watcher] = None
        request.result.settle(value, error)
