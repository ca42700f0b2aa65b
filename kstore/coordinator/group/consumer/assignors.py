"""The assignors `uniform` and `range`: they compute the target of each member.

Both give each partition of a subscribed topic to exactly one member that subscribes to it.

- `uniform` is balanced: no partition can move to a subscriber that has two partitions fewer than its owner. It is
  sticky: a partition moves only for that balance. It ignores racks.
- `range` gives the same result as Kafka's, because stream joins rely on it: topics with the same subscribers and the
  same number of partitions are divided in the same way (RangeAssignor.java).
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from heapq import heapify, heappop, heapreplace
from typing import NamedTuple

from kstore.coordinator.group.consumer.member import Target
from kstore.coordinator.group.topics import PartitionId, Topic, Topics


class Candidate(NamedTuple):
    member_id: str
    instance_id: str | None
    topics: frozenset[str]
    previous: Target


type Assignor = Callable[[Sequence[Candidate], Topics], Mapping[str, Target]]


class Pool(NamedTuple):
    """Topics that have the same subscribers. Most groups have one pool. A member is its index among the candidates."""

    topics: list[Topic]
    subscribers: list[int]


def _pools(candidates: Sequence[Candidate], topics: Topics) -> list[Pool]:
    """The pools with the fewest subscribers come first, because their partitions have the least choice."""
    alike: dict[frozenset[str], list[int]] = {}
    for member, candidate in enumerate(candidates):
        alike.setdefault(candidate.topics, []).append(member)
    subscriptions_of: dict[str, list[int]] = {}
    for index, names in enumerate(alike):
        for name in names:
            subscriptions_of.setdefault(name, []).append(index)
    members = list(alike.values())
    pools: dict[tuple[int, ...], Pool] = {}
    for name in sorted(subscriptions_of.keys() & topics.by_name.keys()):
        indexes = tuple(subscriptions_of[name])
        if indexes not in pools:
            pools[indexes] = Pool([], sorted(member for index in indexes for member in members[index]))
        pools[indexes].topics.append(topics.by_name[name])
    return sorted(pools.values(), key=lambda pool: len(pool.subscribers))


# --- range ---


def assign_ranges(candidates: Sequence[Candidate], topics: Topics) -> dict[str, Target]:
    ordered = sorted(candidates, key=_range_order)
    targets: list[list[PartitionId]] = [[] for _ in ordered]
    for pool in _pools(ordered, topics):
        for topic_id, partition_count in pool.topics:
            share, remainder = divmod(partition_count, len(pool.subscribers))
            end = 0
            for position, member in enumerate(pool.subscribers[:partition_count]):
                start, end = end, end + share + (position < remainder)
                targets[member] += [(topic_id, partition) for partition in range(start, end)]
    return {candidate.member_id: frozenset(target) for candidate, target in zip(ordered, targets, strict=True)}


def _range_order(candidate: Candidate) -> tuple[bool, bytes]:
    """Static members by instance id, then the others by member id, as Java compares strings."""
    return candidate.instance_id is None, (candidate.instance_id or candidate.member_id).encode("utf-16-be")


# --- uniform ---


class _Shares:
    """The division of one pool. `loads` has the number of partitions of each member in all pools."""

    def __init__(self, pool: Pool, loads: list[int]) -> None:
        self._subscribers = pool.subscribers
        self._loads = loads
        self.free = {(topic.id, each): None for topic in pool.topics for each in range(topic.partition_count)}
        self.held: dict[int, list[PartitionId]] = {}

    def give(self, member: int, partition: PartitionId) -> None:
        self.held.setdefault(member, []).append(partition)
        self._loads[member] += 1

    def give_to_poorest(self, partitions: Iterator[PartitionId], poorest: list[tuple[int, int]]) -> None:
        for partition in partitions:
            load, member = poorest[0]
            self.give(member, partition)
            heapreplace(poorest, (load + 1, member))

    def _poorest(self) -> list[tuple[int, int]]:
        heap = [(self._loads[member], member) for member in self._subscribers]
        heapify(heap)
        return heap

    def divide_free(self) -> None:
        if self.free:
            self.give_to_poorest(iter(self.free), self._poorest())

    def balance(self) -> bool:
        """Moves partitions from the members with the most to the members with the fewest. True if one has moved."""
        load_of = self._loads.__getitem__
        if max(map(load_of, self.held), default=0) - min(map(load_of, self._subscribers)) <= 1:
            return False
        poorest = self._poorest()
        self.give_to_poorest(self._take_from_richest(poorest), poorest)
        return True

    def _take_from_richest(self, poorest: list[tuple[int, int]]) -> Iterator[PartitionId]:
        richest = [(-self._loads[member], member) for member in self.held]
        heapify(richest)
        while richest and self._loads[member := richest[0][1]] - poorest[0][0] > 1:
            partition = self.held[member].pop()
            self._loads[member] -= 1
            if self.held[member]:
                heapreplace(richest, (-self._loads[member], member))
            else:
                heappop(richest)
                del self.held[member]
            yield partition


def assign_uniformly(candidates: Sequence[Candidate], topics: Topics) -> dict[str, Target]:
    loads = [0] * len(candidates)
    pools = _pools(candidates, topics)
    all_shares = [_Shares(pool, loads) for pool in pools]
    shares_of = {topic.id: shares for pool, shares in zip(pools, all_shares, strict=True) for topic in pool.topics}
    for member, candidate in enumerate(candidates):
        for partition in sorted(candidate.previous):
            topic_id, _ = partition
            if topics.names.get(topic_id) in candidate.topics and partition in (shares := shares_of[topic_id]).free:
                del shares.free[partition]
                shares.give(member, partition)
    for shares in all_shares:
        shares.divide_free()
    # This ends, because each move lowers the sum of the squares of the loads.
    while sum(shares.balance() for shares in all_shares):
        pass
    targets: list[list[PartitionId]] = [[] for _ in candidates]
    for shares in all_shares:
        for member, partitions in shares.held.items():
            targets[member] += partitions
    return {candidate.member_id: frozenset(target) for candidate, target in zip(candidates, targets, strict=True)}


ASSIGNORS: dict[str, Assignor] = {"uniform": assign_uniformly, "range": assign_ranges}
