"""Reaches the coordinator of a group or of a transactional id from the thread of a test."""

from collections.abc import Callable
from typing import TYPE_CHECKING, Any

from kstore.cluster.image import GROUP_RESOURCE
from kstore.coordinator.group.state import STABLE
from kstore.errors import KafkaError
from kstore.model import TopicPartition
from kstore.testing.topics import wait_for_followers
from kstore.testing.waiting import poll, wait_for

if TYPE_CHECKING:
    from kstore.coordinator.group.results import GroupDescription, ListedGroup
    from kstore.coordinator.group.shard import GroupShard
    from kstore.coordinator.transaction.shard import TransactionShard
    from kstore.server.context import Context
    from kstore.server.coordinators.coordinator import Coordinator
    from kstore.server.coordinators.shard_runner import Decision, ShardRunner
    from kstore.testing.node import Node
    from kstore.testing.nodes import Nodes


class ShardAccess[ShardType]:
    """Runs calls on the shard of one key, in the event loop of its broker."""

    def __init__(self, nodes: Nodes, name: str, key: str, coordinator: Callable[[Context], Coordinator[Any]]) -> None:
        self._nodes = nodes
        self._name = f"{name} {key!r}"
        self._key = key
        self._coordinator = coordinator

    @property
    def has_coordinator(self) -> bool:
        """False until a client has asked for a coordinator, which creates the internal topic."""
        return self._coordinator(self._nodes.controller.context).topic.name in self._nodes.image.topics

    @property
    def partition(self) -> TopicPartition:
        if not self.has_coordinator:
            raise AssertionError(f"{self._name} has no coordinator, because no client has asked for one")
        coordinator = self._coordinator(self._nodes.controller.context)
        return TopicPartition(coordinator.topic.name, coordinator.partition_for(self._key))

    def ask[Value](self, call: Callable[[ShardType], Value]) -> Value:
        return self._run(lambda runner: call(runner.shard))

    def decide(
        self, call: Callable[[ShardType, int], Decision], only_if: Callable[[ShardType], bool] = lambda shard: True
    ) -> bool:
        """Carries out a decision, and waits until its records are committed. False if `only_if` did not hold."""

        def run(runner: ShardRunner[Any]) -> bool:
            if is_wanted := only_if(runner.shard):
                runner.decide(call)
            return is_wanted

        is_done = self._run(run)
        wait_for_followers(self._nodes.leader(self.partition)[1])
        return is_done

    def _run[Value](self, call: Callable[[ShardRunner[Any]], Value]) -> Value:
        node, _ = self._nodes.leader(self.partition)
        runner = node.host.call_locked(lambda: self._coordinator(node.context).runner_for(self._key))
        wait_for(f"the coordinator of {self._name} to load", lambda: runner.shard.is_loaded)

        def run() -> Value:
            result = call(runner)
            node.context.effects.end_turn()
            return result

        return node.host.call_locked(run)


def group_shard(nodes: Nodes, group: str) -> ShardAccess[GroupShard]:
    return ShardAccess(nodes, "group", group, lambda context: context.groups)


def transaction_shard(nodes: Nodes, transactional_id: str) -> ShardAccess[TransactionShard]:
    return ShardAccess(nodes, "transactional id", transactional_id, lambda context: context.transactions)


def coordinator_partition(nodes: Nodes, group: str | None, transactional_id: str | None) -> TopicPartition:
    if group is not None and transactional_id is None:
        return group_shard(nodes, group).partition
    if group is None and transactional_id is not None:
        return transaction_shard(nodes, transactional_id).partition
    raise ValueError("give either group or transactional_id")


def stable_group(nodes: Nodes, group: str, timeout_s: float, members: int | None = None) -> GroupDescription:
    """Waits until all members have their assignments, and until there are `members`. Raises AssertionError."""
    access = group_shard(nodes, group)
    state = "unknown"

    def find() -> GroupDescription | None:
        nonlocal state
        if not access.has_coordinator:
            return None
        found = access.ask(lambda shard: shard.describe_group(group))
        state = f"{found.state} with the clients {[member.client_id for member in found.members]}"
        return found if found.state == STABLE.value and members in (None, len(found.members)) else None

    description = poll(nodes.until_reset(find), timeout_s)
    if description is None:
        raise AssertionError(
            f"group {group!r} is {state} after {timeout_s:g} s, expected Stable with {members or 'any'} members"
        )
    return description


def decide_while_stable(
    nodes: Nodes, group: str, timeout_s: float, call: Callable[[GroupShard, int], Decision]
) -> None:
    """Carries out a decision at a moment at which the group is stable. Raises AssertionError."""
    access = group_shard(nodes, group)
    stable_group(nodes, group, timeout_s)
    while not access.decide(call, lambda shard: shard.describe_group(group).state == STABLE.value):
        stable_group(nodes, group, timeout_s)


def committed_offsets(nodes: Nodes, group: str) -> dict[tuple[str, int], int]:
    nodes.wait_for_markers()
    access = group_shard(nodes, group)
    topics = access.ask(lambda shard: shard.fetch_offsets(group, None)) if access.has_coordinator else []
    return {(topic, each.partition_index): each.committed_offset for topic, offsets in topics for each in offsets}


def configure_group(nodes: Nodes, group: str, config: dict[str, str]) -> None:
    """Returns when all brokers have the values. Raises KafkaError."""
    from kstore.server.alter_configs import Wish, change_configs

    node, wish = nodes.controller, Wish(GROUP_RESOURCE, group, lambda stored, _find_key: {**stored, **config})
    [refusal] = node.host.run(change_configs(node.context, [wish], validate_only=False))
    if refusal is not None:
        raise refusal
    wait_for(
        f"the configuration of group {group!r}",
        lambda: all(
            config.items() <= each.image.configs.get((GROUP_RESOURCE, group), {}).items() for each in nodes.running
        ),
    )


def group_ids(nodes: Nodes) -> list[str]:
    """The ids of all groups. Waits until their coordinators have loaded them."""
    listed: list[list[ListedGroup] | KafkaError] = []

    def list_on(node: Node) -> None:
        node.host.call_locked(lambda: listed.extend(node.context.groups.listed((), ())))

    def is_loaded() -> bool:
        listed.clear()
        for node in nodes.running:
            list_on(node)
        return not any(isinstance(each, KafkaError) for each in listed)

    wait_for("the groups to load", is_loaded)
    return [each.group_id for groups in listed if not isinstance(groups, KafkaError) for each in groups]
