"""The assignor `simple`: each partition gets ceil(members / partitions) members, so that none is idle.

A member keeps as many of its partitions as an even assignment allows, because Java's client cannot answer for the
records of a partition that it has lost (SimpleAssignor.java).
"""

from collections.abc import Collection
from heapq import heapify, heappop, heappush

from kstore.coordinator.group.consumer.assignors import Candidate
from kstore.coordinator.group.consumer.member import Target
from kstore.coordinator.group.topics import PartitionId, Topics, by_topic


def assign(initialized: Collection[PartitionId], members: list[Candidate], topics: Topics) -> dict[str, Target]:
    # Topics with the same subscribers are assigned together.
    pools: dict[tuple[str, ...], list[PartitionId]] = {}
    for topic_id, indexes in by_topic(initialized).items():
        name = topics.names.get(topic_id)
        subscribers = tuple(each.member_id for each in members if name in each.topics)
        pools.setdefault(subscribers, []).extend((topic_id, index) for index in indexes)
    previous = {each.member_id: each.previous for each in members}
    targets: dict[str, set[PartitionId]] = {member_id: set() for member_id in previous}
    pools.pop((), None)
    for subscribers, partitions in pools.items():
        in_turn = sorted(subscribers, key=lambda member_id: len(targets[member_id]))
        seats = dict.fromkeys(partitions, -(-len(subscribers) // len(partitions)))
        shares = _keep(seats, [previous[member_id] for member_id in in_turn])
        _fill(seats, shares)
        for member_id, share in zip(in_turn, shares, strict=True):
            targets[member_id] |= share
    return {member_id: frozenset(target) for member_id, target in targets.items()}


def _keep(seats: dict[PartitionId, int], previous: list[Target]) -> list[set[PartitionId]]:
    """The partitions that each member keeps. `seats` counts the members that each partition still needs."""
    shares: list[set[PartitionId]] = [set() for _ in previous]
    total = sum(seats.values())
    even, extra = divmod(total, len(previous))
    for size, most in ((even, total), (even + 1, extra)):
        kept = 0
        for share, old in zip(shares, previous, strict=True):
            for partition in sorted(old - share):
                if len(share) < size and kept < most and seats.get(partition):
                    share.add(partition)
                    seats[partition] -= 1
                    kept += 1
    return shares


def _fill(seats: dict[PartitionId, int], shares: list[set[PartitionId]]) -> None:
    """Gives each free seat to the member with the fewest partitions that does not have this one."""
    smallest = [(len(share), index) for index, share in enumerate(shares)]
    heapify(smallest)
    for partition in seats:
        asked = []
        while seats[partition]:
            _, index = heappop(smallest)
            asked.append(index)
            seats[partition] -= partition not in shares[index]
            shares[index].add(partition)
        for index in asked:
            heappush(smallest, (len(shares[index]), index))
