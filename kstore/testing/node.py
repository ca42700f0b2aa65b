"""One broker of a test. It keeps its directory and its ports while it is stopped."""

import contextlib
import socket
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING

from kstore._native.system import calls
from kstore.cluster.image import ClusterImage
from kstore.embedded.broker_host import BrokerHost
from kstore.embedded.paths.memory_directory import memory_directory, remove_with
from kstore.embedded.standalone import config_of
from kstore.errors import ClosedError, ConfigError
from kstore.server.app import App
from kstore.server.config.endpoints import Endpoint, parse_endpoints
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.testing.settings import LOOPBACK, WILDCARDS

if TYPE_CHECKING:
    from kstore.testing.znodes.tree import ZnodeTree

type NewDispatcher = Callable[[Context], Callable[[Request], object]]


class Node:
    def __init__(self, node_id: int, config: Mapping[str, str], new_dispatcher: NewDispatcher) -> None:
        """Creates a stopped broker. The first of its `listeners` is for clients. Raises InvalidConfigError, OSError."""
        self.id = node_id
        # Earlier runs of a single broker have given out only lower producer ids.
        self.producer_ids_end = 0
        self._config = config
        self._new_dispatcher = new_dispatcher
        self._host: BrokerHost | None = None
        with contextlib.ExitStack() as resources:
            wanted = parse_endpoints(config["listeners"])
            self._holders = resources.enter_context(contextlib.ExitStack())
            self._listeners = [each if each.port else _hold(each, self._holders) for each in wanted]
            given = {each.listener: each for each in parse_endpoints(config.get("advertised.listeners", ""))}
            self.advertised = [given.get(each.listener) or _reachable(each) for each in self._listeners]
            self.path = memory_directory()
            resources.callback(remove_with(self, self.path))
            self._resources = resources.pop_all()

    @property
    def endpoints(self) -> list[Endpoint]:
        """The listeners as clients on this machine reach them."""
        return [_reachable(each) for each in self._listeners]

    @property
    def listeners(self) -> str:
        """The value of `listeners`, with the ports that were chosen."""
        return ",".join(map(str, self._listeners))

    @property
    def is_running(self) -> bool:
        return self._host is not None and self._host.refusal is None

    @property
    def host(self) -> BrokerHost:
        if self._host is None:
            raise ClosedError(f"broker {self.id} is stopped")
        return self._host

    @property
    def context(self) -> Context:
        return self.host.app.context

    @property
    def image(self) -> ClusterImage:
        """The metadata. Any thread may read it, because an image never changes."""
        return self.context.topics.image

    def start(self, znodes: ZnodeTree | None) -> None:
        self.stop()  # it may have stopped by itself
        config = {
            **self._config,
            "broker.id": str(self.id),
            "listeners": self.listeners,
            "advertised.listeners": ",".join(map(str, self.advertised)),
        }
        zookeeper = None
        if znodes is not None:
            # Imported only in a cluster, because kazoo takes long to load.
            from kstore.testing.znodes.memory_client import MemoryClient

            zookeeper = MemoryClient(znodes)
        try:
            parsed = config_of(self.path, [f"{key}={value}" for key, value in config.items()])
        except ConfigError as error:
            raise ConfigError(str(error).replace("--override: ", "")) from None  # a test has typed no such option
        app = App(parsed, zookeeper=zookeeper, new_dispatcher=self._new_dispatcher, is_temporary=True)
        if not calls.BINDS_HELD_ADDRESS:
            self._holders.close()  # for good, because macOS does not refuse a connection to a held port
        self._host = BrokerHost(f"broker {self.id}", app)

    def stop(self) -> None:
        host, self._host = self._host, None
        if host is not None:
            host.close()
            self.producer_ids_end = max(self.producer_ids_end, host.app.context.topics.image.next_producer_id)

    def close(self) -> None:
        with self._resources:
            self.stop()


def _hold(endpoint: Endpoint, resources: contextlib.ExitStack) -> Endpoint:
    """Replaces port 0 by a free port, and holds it with a socket that does not listen.

    The broker can bind the port too, but the kernel gives it to no other program that asks for a free one.
    """
    holder = resources.enter_context(socket.socket(socket.AF_INET6 if ":" in endpoint.host else socket.AF_INET))
    holder.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    holder.bind((endpoint.host, 0))
    return endpoint._replace(port=holder.getsockname()[1])


def _reachable(endpoint: Endpoint) -> Endpoint:
    return endpoint._replace(host=LOOPBACK) if endpoint.host in WILDCARDS else endpoint
