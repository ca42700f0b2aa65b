"""The size, the records and the partitions of topics."""

from collections.abc import Iterable, Mapping, Sequence

from kstore.cli.clients.partition import Partition
from kstore.cli.terminal.places import Bounds, Key
from kstore.model import JsonObject


def is_internal(topic: str) -> bool:
    return topic.startswith("__")


def total(values: Iterable[int | None]) -> int | None:
    """None if a part is unknown, because a smaller number would look true."""
    parts = list(values)
    return None if None in parts else sum(filter(None, parts))


def topic_row(
    name: str, partitions: Sequence[Partition], bounds: Mapping[Key, Bounds], sizes: Mapping[Key, int]
) -> JsonObject:
    """`records` counts offsets, so transaction markers and the gaps of compaction too. `size` is that of one copy."""
    keys = [(name, each.number) for each in partitions]
    return {
        "topic": name,
        "partitions": len(partitions),
        "replicas": max((len(each.replicas) for each in partitions), default=0),
        "internal": is_internal(name),
        "records": total(bounds[key].offset_count if key in bounds else None for key in keys),
        "size": total(map(sizes.get, keys)),
    }


def partition_row(partition: Partition, bounds: Mapping[Key, Bounds]) -> JsonObject:
    """The leader is -1 if there is none, as in Kafka's tools."""
    known = bounds.get((partition.topic, partition.number))
    return {
        "partition": partition.number,
        "leader": -1 if partition.leader is None else partition.leader,
        "leader_epoch": known and known.leader_epoch,
        "replicas": partition.replicas,
        "isr": partition.isr,
        "first_offset": known.first_offset if known and known.is_first_known else None,
        "end_offset": known and known.end_offset,
    }
