"""The assignor `simple`: each partition gets ceil(members / partitions) members, so that none is idle.

Unlike Kafka's (SimpleAssignor.java) it is not sticky. A partition that moves costs nothing, because its records are not
revoked.
"""

from collections.abc import Collection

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
    targets: dict[str, list[PartitionId]] = {each.member_id: [] for each in members}
    for subscribers, partitions in pools.items():
        in_turn = sorted((targets[member_id] for member_id in subscribers), key=len)
        sharers = -(-len(subscribers) // len(partitions))
        for turn in range(sharers * len(partitions)):
            in_turn[turn % len(in_turn)].append(partitions[turn // sharers])
    return {member_id: frozenset(target) for member_id, target in targets.items()}
