"""The calls with which a test asks for faults.

A fault of requests returns a Fault and happens later. Every other fault happens before its call returns, or raises.
"""

import math
from collections import Counter
from collections.abc import Callable
from typing import TYPE_CHECKING, Unpack

from kstore.model import TopicPartition
from kstore.protocol.api_keys import Api
from kstore.testing.child.forwarding import Forwarding, forwarded
from kstore.testing.coordinators import coordinator_partition, decide_while_stable
from kstore.testing.faults.fault import (
    DELAY,
    DISCONNECT,
    ERROR,
    NO_ANSWER,
    WRONG_CHECKSUM,
    Action,
    Fault,
    FaultList,
    Selection,
    Selector,
    error_code_of,
)
from kstore.testing.settings import BROKER_LISTENER
from kstore.testing.waiting import CLIENT_TIMEOUT_S, in_thread

if TYPE_CHECKING:
    from kstore.server.connections.connection import Connection
    from kstore.testing.node import Node
    from kstore.testing.nodes import Nodes


class Faults(Forwarding):
    """Injects faults into a broker or a cluster. Use it through their attribute `faults`."""

    def __init__(self, nodes: Nodes, fault_list: FaultList) -> None:
        self._nodes = nodes
        self._list = fault_list
        self._done: Counter[str] = Counter()

    # --- faults of requests ---

    @forwarded
    def error(self, error: str | int, *, after_work: bool = False, **selection: Unpack[Selection]) -> Fault:
        """Responds to the selected requests with an error, which you give by name or by code. With `after_work=True`,
        the broker handles a request first, so it takes effect although the client sees an error.
        """
        return self._add(Action(ERROR, after_work, error_code=error_code_of(error)), selection)

    @forwarded
    def delay(self, seconds: float, *, after_work: bool = False, **selection: Unpack[Selection]) -> Fault:
        """Delays the selected requests. With `after_work=True`, the broker handles a request at once, and delays only
        the response.
        """
        if not 0 <= seconds < math.inf:
            raise ValueError(f"seconds={seconds} is not a duration")
        return self._add(Action(DELAY, after_work, delay_s=seconds), selection)

    @forwarded
    def no_answer(self, *, after_work: bool = False, **selection: Unpack[Selection]) -> Fault:
        """Never responds to a selected request, or to any later request on the same connection. With `after_work=True`,
        the broker still handles the selected request.
        """
        return self._add(Action(NO_ANSWER, after_work), selection)

    @forwarded
    def disconnect(self, *, after_work: bool = False, **selection: Unpack[Selection]) -> Fault:
        """Closes the connection instead of responding to a selected request. With `after_work=True`, the broker handles
        the request first.
        """
        return self._add(Action(DISCONNECT, after_work), selection)

    @forwarded
    def wrong_checksum(self, *, offset: int | None = None, **selection: Unpack[Selection]) -> Fault:
        """Gives one batch in a Fetch response a wrong checksum: the batch that contains `offset`, or by default the
        first one.
        """
        if selection.setdefault("api", "Fetch").lower() != "fetch":
            raise ValueError(f"api={selection['api']!r}: only Fetch responses have checksums")
        return self._add(Action(WRONG_CHECKSUM, offset=offset), selection)

    def _add(self, action: Action, selection: Selection) -> Fault:
        if unknown := selection.keys() - set(Selector._fields):
            raise TypeError(f"{min(unknown)!r} is not one of the arguments {', '.join(Selector._fields)}")
        fault = Fault(action, Selector(**selection))
        if fault.selector.broker is not None:
            self._nodes.get(fault.selector.broker)  # raises for an unknown id
        self._list.faults.append(fault)
        if fault.matches_api(Api.FETCH):
            for node in self._nodes.running:
                end_waiting_fetches(node)
        return fault

    # --- faults that happen at once ---

    @forwarded
    def cut_connections(self, *, client_id: str | None = None, broker: int | None = None) -> int:
        """Closes the matching client connections, and returns their number. Raises AssertionError if none matches."""
        nodes = self._nodes.running if broker is None else [self._nodes.get(broker)]
        count = sum(close_connections(node, lambda each: client_id in (None, each.client_id)) for node in nodes)
        if not count:
            raise AssertionError(f"there is no connection to cut, {client_id=} {broker=}")
        self._done["cut_connections"] += 1
        return count

    @forwarded
    def stop_broker(self, broker: int | None = None) -> None:
        """Stops a broker. In a cluster, the call returns once the other brokers have taken over."""
        node = self._nodes.get(broker)
        if not node.is_running:
            raise ValueError(f"broker {node.id} is already stopped")
        self._nodes.stop(node)
        self._done["stop_broker"] += 1

    @forwarded
    def start_broker(self, broker: int | None = None) -> None:
        """Starts a stopped broker again, with the same data and port. In a cluster, the call returns once the broker's
        replicas are in sync.
        """
        node = self._nodes.get(broker)
        if node.is_running:
            raise ValueError(f"broker {node.id} is already running")
        self._nodes.start(node)

    @forwarded
    def move_leader(self, topic: str, partition: int = 0, *, to: int | None = None) -> int:
        """Makes a follower the leader of the partition, and returns the new leader's id."""
        leader = self._nodes.move_leader(TopicPartition(topic, partition), to)
        self._done["move_leader"] += 1
        return leader

    @forwarded
    def move_coordinator(
        self, group: str | None = None, *, transactional_id: str | None = None, to: int | None = None
    ) -> int:
        """Moves the coordinator of a group or of a transactional id, and returns the id of the new one."""
        leader = self._nodes.move_leader(coordinator_partition(self._nodes, group, transactional_id), to)
        self._done["move_coordinator"] += 1
        return leader

    @forwarded
    def rebalance(self, group: str, *, timeout_s: float = CLIENT_TIMEOUT_S) -> None:
        """Waits until the group is stable, and then starts a rebalance. Members notice it at their next heartbeat."""
        decide_while_stable(
            self._nodes, group, timeout_s, lambda shard, monotonic_ms: shard.force_rebalance(group, monotonic_ms)
        )
        self._done["rebalance"] += 1

    rebalance_async = in_thread(rebalance)
    """The same as `rebalance`, for use with `await`."""

    # --- what has happened ---

    @property
    @forwarded
    def counts(self) -> Counter[str]:
        """How often each kind of fault has happened. The keys are method names, such as "delay"."""
        return sum((Counter({each.action.kind: each.count}) for each in self._list.faults), self._done.copy())

    @forwarded
    def verify(self) -> None:
        """Checks that each fault has happened as often as the test asked for, and raises AssertionError if not."""
        __tracebackhide__ = True
        if missing := [f"\n  {fault}" for fault in self._list.faults if not fault.has_happened]:
            raise AssertionError("these faults did not happen as configured:" + "".join(missing))

    @forwarded
    def clear(self) -> None:
        """Removes all faults, resets the counts, and closes the connections that a fault is still blocking."""
        faults, self._list.faults = self._list.faults, []
        self._done.clear()
        for node in self._nodes.running if faults else ():
            close_connections(node, self._list.is_holding_up)


def end_waiting_fetches(node: Node) -> None:
    """Sends their empty responses now, because they would otherwise carry the next records past a new fault."""

    def end() -> None:
        for key in list(node.context.replicas.partitions):
            node.context.effects.fetches.on_leader_change(TopicPartition(*key))

    node.host.call_locked(end)


def close_connections(node: Node, is_selected: Callable[[Connection], bool]) -> int:
    def close() -> int:
        connections = node.host.app.listeners.connections
        selected = [each for each in connections if each.listener_name != BROKER_LISTENER and is_selected(each)]
        for connection in selected:
            connection.close()
        return len(selected)

    return node.host.call_locked(close)
