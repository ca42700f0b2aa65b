"""A broker and a cluster for tests: the production code in threads, with their files in memory.

With `process=True` the object is a stand-in for one in a child process (see `child/forwarding.py`). The broker is
therefore imported only by the methods that need it.
"""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import sys
from collections.abc import Mapping
from contextlib import ExitStack, suppress
from functools import cache, cached_property
from types import TracebackType
from typing import TYPE_CHECKING, Any, Self

from kstore.common.late_imports import load
from kstore.errors import ClosedError
from kstore.model import TopicPartition
from kstore.testing.child.forwarding import forwarded
from kstore.testing.child.process import ChildObject, create_in_child
from kstore.testing.settings import WILDCARDS, Config, as_text
from kstore.testing.stuck import Watchdog
from kstore.testing.topics import TopicHelpers
from kstore.testing.waiting import CLIENT_TIMEOUT_S, in_thread

if TYPE_CHECKING:
    from kstore.cluster.image import ClusterImage
    from kstore.server.config.endpoints import Endpoint
    from kstore.testing.expiry import Expiry
    from kstore.testing.faults.controls import Faults
    from kstore.testing.secured import Secured
    from kstore.testing.snapshot import Snapshot


class Ephemeral(TopicHelpers):
    """The common part of a broker and a cluster. They accept connections when the constructor returns."""

    _remote: ChildObject | None = None
    _secured: Secured | None = None
    _has_advertised = False

    def _start(
        self, size: int | None, config: Mapping[str, str], as_version: str | None, tiered: bool, secure: bool
    ) -> None:
        """Starts a cluster in this process, or without `size` a single broker."""
        # The broker's modules would import that fake, and keep it for all later tests.
        if type(sys.modules["os"]).__module__.startswith("pyfakefs"):
            raise ValueError("a broker needs real files, so under pyfakefs it must run in the child: pass process=True")
        load("kstore.testing.nodes", "kstore.testing.faults.dispatcher", "kstore.testing.snapshot")
        from kstore.testing.faults.dispatcher import FaultDispatcher
        from kstore.testing.faults.fault import FaultList
        from kstore.testing.node_config import broker_config, cluster_config, of_release
        from kstore.testing.nodes import Nodes
        from kstore.testing.releases import api_versions
        from kstore.testing.snapshot import empty_snapshot

        with ExitStack() as resources:
            if secure:
                from kstore.testing.secured import Secured

                self._secured = Secured(config)
                resources.callback(self._secured.close)
                config = self._secured.config
            if size is None:
                config, znodes = broker_config(config), None
            else:
                # Imported only in a cluster, because kazoo takes long to load.
                from kstore.testing.znodes.tree import ZnodeTree

                config, znodes = cluster_config(config, size), ZnodeTree()
            release = None if as_version is None else api_versions(as_version)
            if release is not None:
                config = of_release(config, release)
            faults = self._fault_list = FaultList()
            nodes = Nodes(
                size or 1, config, znodes, lambda context: FaultDispatcher(context, faults, release), tiered=tiered
            )
            resources.callback(nodes.close)
            super().__init__(nodes, faults.refusals)
            self._empty = empty_snapshot(nodes)
            self._add_user()
            self._resources = resources.pop_all()
        self._watchdog = Watchdog()
        _open_brokers().add(self)

    def _add_user(self) -> None:
        if self._secured is not None:
            self._secured.add_user(self._nodes)

    @cached_property
    @forwarded
    def faults(self) -> Faults:
        """Injects faults, such as errors, delays and lost connections. See `Faults`."""
        from kstore.testing.faults.controls import Faults

        return Faults(self._nodes, self._fault_list)

    @cached_property
    @forwarded
    def time(self) -> Expiry:
        """Makes timeouts expire immediately, so that a test does not have to wait. See `Expiry`."""
        from kstore.testing.expiry import Expiry

        return Expiry(self._nodes)

    # --- addresses ---

    @property
    @forwarded
    def brokers(self) -> dict[int, str]:
        """The host:port of each broker, by broker id."""
        return {node.id: _address(node.endpoints[0]) for node in self._nodes.all}

    @property
    def bootstrap_servers(self) -> str:
        """The value for a client's `bootstrap.servers`: the host:port of each broker, separated by commas."""
        return ",".join(self.brokers.values())

    @property
    @forwarded
    def store_address(self) -> str:
        """The address of the remote storage, for `LogStore.open`. Raises ValueError without `tiered=True`."""
        if self._nodes.store is None:
            raise ValueError("these brokers were started without tiered=True")
        return self._nodes.store.config["rsm.config.url"]

    @forwarded
    def listener(self, name: str) -> str:
        """Returns the bootstrap servers of the listener with this name. `bootstrap_servers` gives only the first
        listener.
        """
        found = [each for node in self._nodes.all for each in node.endpoints if each.listener == name.upper()]
        if not found:
            raise ValueError(f"{name!r} is not one of the listeners in the configuration")
        return ",".join(map(_address, found))

    @forwarded
    def client_config(self) -> dict[str, str]:
        """Returns the settings with which a librdkafka client connects: `bootstrap.servers`, and with `secure=True`
        also the protocol, the file with the CA's certificate, and the login of the user `test`.
        """
        return {"bootstrap.servers": self.bootstrap_servers, **(self._secured.client_config if self._secured else {})}

    def advertise(self, host: str, port: int, *, broker: int | None = None) -> None:
        """Restarts a broker so that it sends clients to another address, such as a mapped port or a proxy."""
        self._has_advertised = True
        self._advertise(host, port, broker)

    @forwarded
    def _advertise(self, host: str, port: int, broker: int | None) -> None:
        from kstore.server.config.endpoints import parse_endpoints

        node = self._nodes.get(broker)
        if host in WILDCARDS or not port:
            raise ValueError(f"clients cannot connect to {host=} {port=}")
        (node.advertised[0],) = parse_endpoints(str(node.advertised[0]._replace(host=host, port=port)))
        self._nodes.stop(node)
        self._nodes.start(node)

    @forwarded
    def leader(self, topic: str, partition: int = 0) -> int:
        """Returns the id of the broker that leads a partition."""
        return self._nodes.leader(TopicPartition(topic, partition))[0].id

    @forwarded
    def coordinator(self, group: str | None = None, *, transactional_id: str | None = None) -> int:
        """Returns the id of the broker that coordinates a group or a transactional id."""
        from kstore.testing import coordinators

        return self.leader(*coordinators.coordinator_partition(self._nodes, group, transactional_id))

    # --- groups ---

    @forwarded
    def committed_offsets(self, group: str) -> dict[tuple[str, int], int]:
        """Returns the offset that the group will read next, for each (topic, partition) that it has committed."""
        from kstore.testing import coordinators

        return coordinators.committed_offsets(self._nodes, group)

    def configure_group(self, group: str, config: Config) -> None:
        """Sets configuration keys of a group, such as `share.auto.offset.reset`. The group need not exist yet."""
        self._configure_group(group, as_text(config))

    @forwarded
    def _configure_group(self, group: str, config: dict[str, str]) -> None:
        from kstore.testing import coordinators

        coordinators.configure_group(self._nodes, group, config)

    @forwarded
    def wait_for_group(self, group: str, members: int = 1, *, timeout_s: float = CLIENT_TIMEOUT_S) -> list[str]:
        """Waits until the group is stable and has exactly this many members, and returns their ids.

        Raises AssertionError if that takes more than `timeout_s`.
        """
        from kstore.testing import coordinators

        try:
            found = coordinators.stable_group(self._nodes, group, timeout_s, members)
        except AssertionError as error:
            raise AssertionError("\n".join([str(error), *self._refusals.lines(self._nodes.image.topics)])) from None
        return [each.member_id for each in found.members]

    wait_for_group_async = in_thread(wait_for_group)
    """The same as `wait_for_group`, for use with `await`."""

    # --- state ---

    @forwarded
    def snapshot(self) -> Snapshot:
        """Returns a copy of all data, which you can pass to `restore`. Taking it restarts the brokers."""
        from kstore.testing.snapshot import take_snapshot

        return take_snapshot(self._nodes)

    @forwarded
    def restore(self, snapshot: Snapshot) -> None:
        """Restarts the brokers with the data of a snapshot. Groups keep their offsets, but have no members."""
        from kstore.testing.snapshot import restore_snapshot

        restore_snapshot(self._nodes, snapshot)
        self._add_user()

    def reset(self) -> None:
        """Removes all faults, topics, groups, transactions, ACLs, quotas and changes of the configuration."""
        if self._remote is None:
            self._watchdog.run("reset", self._reset)
        else:
            self._remote.use("_reset")

    def _reset(self) -> None:
        self._nodes.resets += 1
        self.faults.clear()
        self.restore(self._empty)
        self._refusals.clear()  # last, because brokers that stop refuse requests too

    # --- the end ---

    def close(self) -> None:
        """Stops the brokers and deletes their data. It is safe to call `close` twice."""
        if self._remote is None:
            self._watchdog.run("close", self._close)
        elif not self._remote.child.is_inherited:
            with suppress(ClosedError):  # they have ended with their process
                self._remote.use("_close")

    def _close(self) -> None:
        _open_brokers().discard(self)
        self._resources.close()

    def _verify_faults(self) -> None:
        """Also fails if the child has died. Most tests use no faults, and so need no call to the child."""
        __tracebackhide__ = True
        if self._remote is not None and self._remote.child.end is not None:
            raise ClosedError(self._remote.child.end)
        if "faults" in vars(self):
            self.faults.verify()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Also verifies the faults, unless the block has failed."""
        self.close()
        if error is None:
            self._verify_faults()

    def __repr__(self) -> str:
        try:
            return f"<{type(self).__name__} on {self.bootstrap_servers}>"
        except ClosedError:
            return f"<{type(self).__name__} whose process has ended>"


class EphemeralBroker(Ephemeral):
    """A single broker for tests."""

    def __init__(
        self,
        *,
        config: Config | None = None,
        as_version: str | None = None,
        tiered: bool = False,
        secure: bool = False,
        process: bool = False,
    ) -> None:
        """Starts the broker, and returns when it accepts connections.

        `config` contains Kafka's broker keys. With `as_version`, the broker offers the API versions of that Kafka
        release. With `tiered`, it has remote storage in memory, so that topics can have `remote.storage.enable=true`.
        With `secure`, clients need TLS and a SCRAM password, which `client_config` provides. With `process`, the broker
        runs in a child process, out of reach of the test's mocks. All such brokers share one child.
        """
        texts = as_text(config or {})
        if process:
            self._options: dict[str, Any] = {
                "config": texts,
                "as_version": as_version,
                "tiered": bool(tiered),
                "secure": bool(secure),
            }
            self._remote = create_in_child(EphemeralBroker, self._options)
            self._first_listeners = self._listeners()
            return
        self._start(None, texts, as_version, tiered, secure)
        self._node = self._nodes.get(None)
        self._first_settings = _settings(self._node.image)
        self._first_advertised = self._node.advertised[0]

    @property
    @forwarded
    def host(self) -> str:
        """The host of the broker's first listener."""
        return self._node.endpoints[0].host

    @property
    @forwarded
    def port(self) -> int:
        """The port of the broker's first listener."""
        return self._node.endpoints[0].port

    def reset(self) -> None:
        """Removes all faults and data, without a restart where that is possible."""
        super().reset()

    def _reset(self) -> None:
        from kstore.cluster.topic_changes import delete_topics

        node = self._node
        if not node.is_running or _settings(node.image) != self._first_settings:
            super()._reset()
            return
        # Faster than a restart, and connections stay. Groups and transactions end with their internal topics.
        self._nodes.resets += 1
        self.faults.clear()
        node.host.run(node.context.topics.change(lambda image: delete_topics(list(image.topics.values()))))
        self._refusals.clear()

    @forwarded
    def heal(self) -> None:
        """Undoes all faults, including `stop_broker`, and the effect of `advertise`. It keeps the data."""
        self.faults.clear()
        first = self._first_advertised
        if not self._node.is_running or self._node.advertised[0] != first:
            self.advertise(first.host, first.port)

    def _heal_if_disturbed(self) -> None:
        """Saves most tests a call to the child."""
        if self._remote is None or "faults" in vars(self) or self._has_advertised:
            self.heal()

    @forwarded
    def _listeners(self) -> str:
        return self._node.listeners

    def _start_again(self) -> bool:
        """True if the child had died. An empty broker then runs in a new one, on the same ports if they are free."""
        if self._remote is None or self._remote.child.end is None:
            return False
        config = {**self._options["config"], "listeners": self._first_listeners}
        try:
            self._remote = create_in_child(EphemeralBroker, {**self._options, "config": config})
        except OSError:
            self._remote = create_in_child(EphemeralBroker, self._options)
        for name in ("faults", "time"):
            vars(self).pop(name, None)
        return True


class EphemeralCluster(Ephemeral):
    """Several brokers for tests. They use the production controller, and keep ZooKeeper's data in memory."""

    def __init__(
        self,
        size: int = 3,
        *,
        config: Config | None = None,
        as_version: str | None = None,
        tiered: bool = False,
        secure: bool = False,
        process: bool = False,
    ) -> None:
        """Starts `size` brokers, and returns when they accept connections.

        The other arguments are the same as for `EphemeralBroker`.
        """
        if size < 1:
            raise ValueError(f"a cluster needs at least 1 broker, not {size}")
        texts = as_text(config or {})
        if process:
            options = {"config": texts, "as_version": as_version, "tiered": bool(tiered), "secure": bool(secure)}
            self._remote = create_in_child(EphemeralCluster, {"size": size, **options})
        else:
            self._start(size, texts, as_version, tiered, secure)

    @property
    @forwarded
    def controller(self) -> int:
        """The id of the broker that is currently the controller."""
        return self._nodes.controller.id


def _address(endpoint: Endpoint) -> str:
    return str(endpoint).partition("://")[2]


def _settings(image: ClusterImage) -> object:
    """The metadata that stays when all topics are deleted."""
    from kstore.cluster.image import GROUP_VERSION, SHARE_VERSION, TOPIC_RESOURCE

    configs = {(kind, name): values for (kind, name), values in image.configs.items() if kind != TOPIC_RESOURCE}
    # The first group of a newer protocol sets its feature, which changes nothing for the next test.
    return configs, {**image.features, GROUP_VERSION: 0, SHARE_VERSION: 0}, image.kept


@cache
def _open_brokers() -> set[Ephemeral]:
    """The brokers of this process. They run until they are closed, or until the main thread ends."""
    import threading

    from kstore.embedded.process.closing import close_all

    brokers: set[Ephemeral] = set()
    # This hook runs when the main thread ends, while their directories still exist.
    with suppress(RuntimeError):  # the exit has begun
        threading._register_atexit(lambda: close_all([each.close for each in brokers]))  # type: ignore[attr-defined]
    return brokers
