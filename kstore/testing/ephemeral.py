"""A broker and a cluster for tests: the production code in threads of this process, with their files in memory."""

import threading
from collections.abc import Mapping
from functools import cached_property
from types import TracebackType
from typing import TYPE_CHECKING, Self

from kstore.cluster.image import GROUP_VERSION, SHARE_VERSION, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.topic_changes import delete_topics
from kstore.embedded.process.closing import close_all
from kstore.model import TopicPartition
from kstore.server.config.endpoints import Endpoint, parse_endpoints
from kstore.testing.faults.dispatcher import FaultDispatcher
from kstore.testing.faults.fault import FaultList
from kstore.testing.node import WILDCARDS
from kstore.testing.node_config import Config, as_text, broker_config, cluster_config, of_release
from kstore.testing.nodes import Nodes
from kstore.testing.releases import api_versions
from kstore.testing.snapshot import Snapshot, empty_snapshot, restore_snapshot, take_snapshot
from kstore.testing.topics import TopicHelpers
from kstore.testing.waiting import CLIENT_TIMEOUT_S, in_thread

# These are imported at their first use, because many tests have only clients.
if TYPE_CHECKING:
    from kstore.testing.expiry import Expiry
    from kstore.testing.faults.controls import Faults
    from kstore.testing.znodes.tree import ZnodeTree


class Ephemeral(TopicHelpers):
    """The common part of a broker and a cluster. They accept connections when the constructor returns."""

    def __init__(
        self, size: int, config: Mapping[str, str], as_version: str | None, znodes: "ZnodeTree | None", tiered: bool
    ) -> None:
        release = None if as_version is None else api_versions(as_version)
        if release is not None:
            config = of_release(config, release)
        fault_list = FaultList()
        nodes = Nodes(
            size, config, znodes, lambda context: FaultDispatcher(context, fault_list, release), tiered=tiered
        )
        super().__init__(nodes, fault_list.refusals)
        self._empty = empty_snapshot(self._nodes)
        self._fault_list = fault_list
        _open.add(self)

    @cached_property
    def faults(self) -> "Faults":
        """Injects faults, such as errors, delays and lost connections. See `Faults`."""
        from kstore.testing.faults.controls import Faults

        return Faults(self._nodes, self._fault_list)

    @cached_property
    def time(self) -> "Expiry":
        """Makes timeouts expire immediately, so that a test does not have to wait. See `Expiry`."""
        from kstore.testing.expiry import Expiry

        return Expiry(self._nodes)

    # --- addresses ---

    @property
    def brokers(self) -> dict[int, str]:
        """The host:port of each broker, by broker id."""
        return {node.id: _address(node.endpoints[0]) for node in self._nodes.all}

    @property
    def bootstrap_servers(self) -> str:
        """The value for a client's `bootstrap.servers`: the host:port of each broker, separated by commas."""
        return ",".join(self.brokers.values())

    @property
    def store_address(self) -> str:
        """The address of the remote storage, for `LogStore.open`. Raises ValueError without `tiered=True`."""
        if self._nodes.store is None:
            raise ValueError("these brokers were started without tiered=True")
        return self._nodes.store.config["rsm.config.url"]

    def listener(self, name: str) -> str:
        """Returns the bootstrap servers of the listener with this name. `bootstrap_servers` gives only the first
        listener.
        """
        found = [each for node in self._nodes.all for each in node.endpoints if each.listener == name.upper()]
        if not found:
            raise ValueError(f"{name!r} is not one of the listeners in the configuration")
        return ",".join(map(_address, found))

    def advertise(self, host: str, port: int, *, broker: int | None = None) -> None:
        """Restarts a broker so that it sends clients to another address, such as a mapped port or a proxy."""
        node = self._nodes.get(broker)
        if host in WILDCARDS or not port:
            raise ValueError(f"clients cannot connect to {host=} {port=}")
        (node.advertised[0],) = parse_endpoints(str(node.advertised[0]._replace(host=host, port=port)))
        self._nodes.stop(node)
        self._nodes.start(node)

    def leader(self, topic: str, partition: int = 0) -> int:
        """Returns the id of the broker that leads a partition."""
        return self._nodes.leader(TopicPartition(topic, partition))[0].id

    def coordinator(self, group: str | None = None, *, transactional_id: str | None = None) -> int:
        """Returns the id of the broker that coordinates a group or a transactional id."""
        from kstore.testing import coordinators

        return self.leader(*coordinators.coordinator_partition(self._nodes, group, transactional_id))

    # --- groups ---

    def committed_offsets(self, group: str) -> dict[tuple[str, int], int]:
        """Returns the offset that the group will read next, for each (topic, partition) that it has committed."""
        from kstore.testing import coordinators

        return coordinators.committed_offsets(self._nodes, group)

    def configure_group(self, group: str, config: Config) -> None:
        """Sets configuration keys of a group, such as `share.auto.offset.reset`. The group need not exist yet."""
        from kstore.testing import coordinators

        coordinators.configure_group(self._nodes, group, as_text(config))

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

    def snapshot(self) -> Snapshot:
        """Returns a copy of all data, which you can pass to `restore`. Taking it restarts the brokers."""
        return take_snapshot(self._nodes)

    def restore(self, snapshot: Snapshot) -> None:
        """Restarts the brokers with the data of a snapshot. Groups keep their offsets, but have no members."""
        restore_snapshot(self._nodes, snapshot)

    def reset(self) -> None:
        """Removes all faults, topics, groups, transactions, ACLs, quotas and changes of the configuration."""
        self.faults.clear()
        self.restore(self._empty)
        self._refusals.clear()  # last, because brokers that stop refuse requests too

    # --- the end ---

    def close(self) -> None:
        """Stops the brokers and deletes their data. It is safe to call `close` twice."""
        _open.discard(self)
        self._nodes.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        """Also verifies the faults, unless the block has failed."""
        self.close()
        if error is None:
            self.faults.verify()

    def __repr__(self) -> str:
        return f"<{type(self).__name__} on {self.bootstrap_servers}>"


class EphemeralBroker(Ephemeral):
    """A single broker for tests."""

    def __init__(self, *, config: Config | None = None, as_version: str | None = None, tiered: bool = False) -> None:
        """Starts the broker, and returns when it accepts connections.

        `config` contains Kafka's broker keys. With `as_version`, the broker offers the API versions of that Kafka
        release. With `tiered`, it has remote storage in memory, so that topics can have `remote.storage.enable=true`.
        """
        super().__init__(1, broker_config(config or {}), as_version, None, tiered)
        self._node = self._nodes.get(None)
        self._first_settings = _settings(self._node.image)
        self._first_advertised = self._node.advertised[0]

    @property
    def host(self) -> str:
        """The host of the broker's first listener."""
        return self._node.endpoints[0].host

    @property
    def port(self) -> int:
        """The port of the broker's first listener."""
        return self._node.endpoints[0].port

    def reset(self) -> None:
        """Removes all faults and data, without a restart where that is possible."""
        node = self._node
        if not node.is_running or _settings(node.image) != self._first_settings:
            super().reset()
            return
        # Faster than a restart, and connections stay. Groups and transactions end with their internal topics.
        self.faults.clear()
        node.host.run(node.context.topics.change(lambda image: delete_topics(list(image.topics.values()))))
        self._refusals.clear()

    def heal(self) -> None:
        """Undoes all faults, including `stop_broker`, and the effect of `advertise`. It keeps the data."""
        self.faults.clear()
        first = self._first_advertised
        if not self._node.is_running or self._node.advertised[0] != first:
            self.advertise(first.host, first.port)


class EphemeralCluster(Ephemeral):
    """Several brokers for tests. They use the production controller, and keep ZooKeeper's data in memory."""

    def __init__(
        self, size: int = 3, *, config: Config | None = None, as_version: str | None = None, tiered: bool = False
    ) -> None:
        """Starts `size` brokers, and returns when they accept connections.

        `config`, `as_version` and `tiered` are the same as for `EphemeralBroker`.
        """
        # Imported only in a cluster, because kazoo takes long to load.
        from kstore.testing.znodes.tree import ZnodeTree

        if size < 1:
            raise ValueError(f"a cluster needs at least 1 broker, not {size}")
        super().__init__(size, cluster_config(config or {}, size), as_version, ZnodeTree(), tiered)

    @property
    def controller(self) -> int:
        """The id of the broker that is currently the controller."""
        return self._nodes.controller.id


def _address(endpoint: Endpoint) -> str:
    return str(endpoint).partition("://")[2]


def _settings(image: ClusterImage) -> object:
    """The metadata that stays when all topics are deleted."""
    configs = {(kind, name): values for (kind, name), values in image.configs.items() if kind != TOPIC_RESOURCE}
    # The first group of a newer protocol sets its feature, which changes nothing for the next test.
    return configs, {**image.features, GROUP_VERSION: 0, SHARE_VERSION: 0}, image.kept


# Brokers run until they are closed, at the latest when the main thread ends, while their directories still exist.
_open: set[Ephemeral] = set()
threading._register_atexit(lambda: close_all([each.close for each in _open]))  # type: ignore[attr-defined]
