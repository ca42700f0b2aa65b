"""The brokers of a test together: which one is the controller or a leader, and when they agree.

A change returns when all running brokers know of it, so that the next line of a test finds no broker behind.
"""

import contextlib
from collections.abc import Callable, Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING

from kstore.cluster.image import ClusterImage, PartitionImage, TopicImage
from kstore.embedded.process.closing import close_all
from kstore.embedded.standalone import find_topic
from kstore.errors import ClosedError, ConfigError, LeaderNotAvailableError, UnknownTopicOrPartitionError
from kstore.model import NO_LEADER, TRANSACTIONS_TOPIC, TopicPartition
from kstore.replica.partition import Partition
from kstore.testing.node import NewDispatcher, Node
from kstore.testing.waiting import CLIENT_TIMEOUT_S, poll, wait_for

if TYPE_CHECKING:
    from kstore.testing.memory_store import MemoryStore
    from kstore.testing.znodes.tree import ZnodeTree


class Nodes:
    def __init__(
        self,
        size: int,
        config: Mapping[str, str],
        znodes: ZnodeTree | None,
        new_dispatcher: NewDispatcher,
        *,
        tiered: bool = False,
    ) -> None:
        """Starts `size` brokers. Without `znodes` there is one, with a metadata log."""
        self.znodes = znodes
        self.all: list[Node] = []
        self._is_closed = False
        self.resets = 0
        self.store: MemoryStore | None = None
        try:
            if tiered:
                config = self._add_store(config)
            first_id = int(config["broker.id"])
            for node_id in range(first_id, first_id + size):
                self.all.append(Node(node_id, config, new_dispatcher))
            self.start(*self.all)
        except BaseException:
            self.close()
            raise

    def _add_store(self, config: Mapping[str, str]) -> dict[str, str]:
        from kstore.testing.memory_store import MemoryStore

        if "rsm.config.url" in config:
            raise ConfigError("rsm.config.url: with tiered=True, an ephemeral broker sets this key itself")
        self.store = MemoryStore()
        if self.znodes is not None:
            self.store.prepare_cluster(self.znodes)
        return {**self.store.config, **config}

    def until_reset[Value](self, find: Callable[[], Value]) -> Callable[[], Value]:
        """For a wait that acts. Its test may have been cancelled, and it must not go on into the next one."""
        resets = self.resets

        def find_or_fail() -> Value:
            if self.resets != resets:
                raise AssertionError("the brokers were reset during the wait")
            return find()

        return find_or_fail

    def get(self, broker_id: int | None) -> Node:
        """The id may be left out if there is only one broker. Raises ValueError."""
        for node in self.all:
            if node.id == broker_id or (broker_id is None and len(self.all) == 1):
                return node
        raise ValueError(f"broker={broker_id!r} is not one of {[node.id for node in self.all]}")

    @property
    def running(self) -> list[Node]:
        return [node for node in self.all if node.is_running]

    # --- starts and stops ---

    def start(self, *nodes: Node) -> None:
        self._check_open()
        for node in nodes:
            node.start(self.znodes)
        self.settle()

    def stop(self, node: Node) -> None:
        node.stop()
        self.settle()

    @contextlib.contextmanager
    def all_stopped(self) -> Iterator[None]:
        """Stops all brokers. Afterwards all run, and the first replica of each partition leads."""
        self._check_open()
        calls = [node.context.archives.shared.calls for node in self.running if self.store is not None]
        close_all([node.stop for node in reversed(self.all)])
        threads = [each for one in calls for each in (one.uploader, one.manifests, one.deleter)]
        wait_for("the last writes to the remote storage", lambda: not any(each.is_busy for each in threads))
        try:
            yield
        finally:
            self.start(*self.all)
        if self.znodes is not None:
            self._elect_first_replicas(None)

    def close(self) -> None:
        self._is_closed = True
        close_all([each.close for each in (*reversed(self.all), self.store) if each is not None])

    def _check_open(self) -> None:
        if self._is_closed:
            raise ClosedError("the brokers are closed")

    # --- roles ---

    @property
    def controller(self) -> Node:
        self._check_open()
        if not self.running:
            raise ClosedError("no broker is running")
        return wait_for("a controller", lambda: next(filter(_is_controller, self.running), None))

    @property
    def image(self) -> ClusterImage:
        return self.controller.image

    def topic(self, name: str) -> TopicImage:
        """Raises UnknownTopicOrPartitionError."""
        return find_topic(self.image, name)

    def state(self, key: TopicPartition) -> PartitionImage:
        partitions = self.topic(key.topic).partitions
        if key.partition not in partitions:
            last = len(partitions) - 1
            raise UnknownTopicOrPartitionError(f"topic {key.topic!r} has partitions 0 to {last}, not {key.partition!r}")
        return partitions[key.partition]

    def leader(self, key: TopicPartition) -> tuple[Node, Partition]:
        """The leader with its replica. Raises LeaderNotAvailableError, UnknownTopicOrPartitionError."""

        def find() -> tuple[Node, Partition] | None:
            state = self.state(key)
            if state.leader == NO_LEADER:
                raise LeaderNotAvailableError(f"{key} has no leader, because the brokers {list(state.isr)} are stopped")
            node = self.get(state.leader)
            replica = node.host.call_locked(lambda: node.context.replicas.partitions.get(key))
            return None if replica is None or replica.leader is None else (node, replica)

        return wait_for(f"the leader of {key}", find)

    def move_leader(self, key: TopicPartition, to: int | None) -> int:
        """Reorders the replicas and elects the first, as an administrator would. Returns the new leader."""
        if self.znodes is None:
            raise ValueError("a single broker has no other broker to move to; use a cluster")
        self.settle()
        state = self.state(key)
        followers = [each for each in state.isr if each != state.leader and self.get(each).is_running]
        if not followers or to not in (None, *followers):
            raise ValueError(f"{key} cannot move to broker {to}: broker {state.leader} leads, and {followers} follow")
        leader = followers[0] if to is None else to
        controller = self.controller
        replicas = (leader, *(each for each in state.replicas if each != leader))
        error = controller.host.run(controller.context.backend.reassign({key: replicas}))[key]
        if error is not None:
            raise error
        self._elect_first_replicas([key])
        wait_for(f"broker {leader} to lead {key}", lambda: self.state(key).leader == leader)
        return leader

    def _elect_first_replicas(self, keys: list[TopicPartition] | None) -> None:
        # Imported only in a cluster.
        from kstore.cluster.controller.controller_decisions import PREFERRED

        controller = self.controller
        controller.host.run(controller.context.backend.elect_leaders(PREFERRED, keys))
        self.settle()

    # --- agreement ---

    def settle(self) -> None:
        """Waits until the running brokers have the same metadata, and their replicas are in sync."""
        if self.znodes is not None and self.running:
            wait_for("the brokers to agree and to be in sync", self._is_settled)
        for node in self.running if self.store is not None else ():
            node.host.run(node.context.archives.shared.initialize_if_new())
            wait_for("the leaders to read their manifests", partial(node.host.call_locked, partial(_has_claims, node)))

    def wait_for_markers(self) -> None:
        """Waits for the markers of ended transactions, which are written after the response to EndTxn.

        It gives up without an error, because a test may have stopped the brokers that a marker needs.
        """
        if TRANSACTIONS_TOPIC in self.image.topics and (ending := self._ending_transactions()):
            poll(lambda: not ending & self._ending_transactions(), CLIENT_TIMEOUT_S)

    def _ending_transactions(self) -> set[tuple[str, int]]:
        """Their ids and start times."""
        # Imported only with transactions.
        from kstore.coordinator.transaction.metadata import PREPARED

        def of(node: Node) -> set[tuple[str, int]]:
            listed = (each for runner in node.context.transactions.loaded_runners() for each in runner.shard.listed())
            return {(name, metadata.start_ms) for name, metadata in listed if metadata.state in PREPARED}

        return {each for node in self.running for each in node.host.call_locked(partial(of, node))}

    def _is_settled(self) -> bool:
        controller = self.controller
        image = controller.image
        alive = {node.id for node in self.running}
        return all(
            (set(each.brokers), each.controller_id, each.topics) == (alive, controller.id, image.topics)
            for each in (node.image for node in self.running)
        ) and all(
            self._is_in_sync(TopicPartition(topic.name, index), state, alive)
            for topic in image.topics.values()
            for index, state in topic.partitions.items()
        )

    def _is_in_sync(self, key: TopicPartition, state: PartitionImage, alive: set[int]) -> bool:
        if state.leader == NO_LEADER:
            return not alive & set(state.isr)
        if state.leader not in alive or set(state.isr) != alive & set(state.replicas):
            return False
        replica = self.get(state.leader).context.replicas.partitions.get(key)
        return replica is not None and replica.leader_epoch == state.leader_epoch


def _has_claims(node: Node) -> bool:
    archives = (each.archive for each in node.context.replicas if each.archive is not None)
    return all(each.claim.is_held or each.is_stopped for each in archives)


def _is_controller(node: Node) -> bool:
    return node.context.backend.is_controller
