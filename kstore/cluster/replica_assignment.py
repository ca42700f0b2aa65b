"""Chooses brokers for the replicas of new partitions: evenly, and in as many racks as possible (KIP-36).

The first replicas go round the brokers. The second replica is some brokers further on, and this distance grows with
every round, so that the followers of one broker's partitions are spread over all other brokers. Racks are used only if
every broker has one. Kafka: AdminUtils.java.
"""

from collections.abc import Iterator, Mapping
from itertools import count
from typing import NamedTuple

from kstore.errors import InvalidReplicationFactorError
from kstore.errors.kafka_words import worded


class Rotation(NamedTuple):
    """Broker index of the first partition's first replica, and the distance to its second. Random for a new topic."""

    start: int = 0
    shift: int = 0


def assign_replicas(
    partitions: int, factor: int, *, racks: Mapping[int, str | None], rotation: Rotation, first: int = 0
) -> list[tuple[int, ...]]:
    """The replicas of `partitions` partitions, numbered from `first`. `racks` maps all live brokers to their racks.

    Raises InvalidReplicationFactorError.
    """
    if factor > len(racks):
        raise worded(
            InvalidReplicationFactorError(
                f"the replication factor is {factor}, but the number of live brokers is {len(racks)}"
            ),
            f"Unable to replicate the partition {factor} time(s): The target replication factor of {factor} cannot be"
            f" reached because only {len(racks)} broker(s) are registered or some brokers have all their log"
            " directories cordoned.",
        )
    known = {broker: rack for broker, rack in racks.items() if rack is not None}
    in_racks = len(known) == len(racks)
    brokers = interleave_racks(known) if in_racks else sorted(racks)
    # Without racks, each broker counts as a rack of its own.
    rack_of = known if in_racks else {broker: str(broker) for broker in brokers}
    stride = len(set(rack_of.values())) if in_racks else 1
    found, shift = [], rotation.shift
    for index in range(first, first + partitions):
        if index > 0 and index % len(brokers) == 0:
            shift += 1
        walk = _walk(brokers, (index + rotation.start) % len(brokers), shift * stride)
        found.append(_spread(walk, rack_of, factor))
    return found


def start_after(first_replica: int, racks: Mapping[int, str | None]) -> Rotation:
    """The rotation for more partitions of a topic; `first_replica` is the first replica of its partition 0."""
    start = next((place for place, broker in enumerate(sorted(racks)) if broker >= first_replica), 0)
    return Rotation(start, start)


def interleave_racks(racks: Mapping[int, str]) -> list[int]:
    """Orders the brokers so that neighbours are in different racks as far as possible."""
    by_rack: dict[str, list[int]] = {}
    for broker in sorted(racks):
        by_rack.setdefault(racks[broker], []).append(broker)
    lanes = [by_rack[rack] for rack in sorted(by_rack)]
    return [lane[row] for row in range(max(map(len, lanes))) for lane in lanes if row < len(lane)]


def _walk(brokers: list[int], first: int, shift: int) -> Iterator[int]:
    """Yields the first broker, then all others in turn without end, beginning `shift` brokers further on."""
    yield brokers[first]
    others = len(brokers) - 1
    for step in count():
        yield brokers[(first + 1 + (shift + step) % others) % len(brokers)]


def _spread(walk: Iterator[int], rack_of: Mapping[int, str], factor: int) -> tuple[int, ...]:
    """Takes the next `factor` brokers in the order of `walk`. Skips racks that already have a replica, until all racks
    have one."""
    rack_count = len(set(rack_of.values()))
    taken: list[int] = []
    used: set[str] = set()

    def fits(broker: int) -> bool:
        return broker not in taken and (rack_of[broker] not in used or len(used) == rack_count)

    while len(taken) < factor:
        broker = next(candidate for candidate in walk if fits(candidate))
        taken.append(broker)
        used.add(rack_of[broker])
    return tuple(taken)
