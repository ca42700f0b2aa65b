"""The size, the records and the configuration of topics."""

from collections.abc import Iterable, Mapping, Sequence

from kstore.cli.clients.partition import Partition
from kstore.cli.clients.survey import Survey
from kstore.cli.terminal.places import Bounds, Key
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.model import JsonObject
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest, DescribeConfigsResponse

CONFIG_VERSIONS = range(1, 4)
# The source of a value that the topic itself has (DescribeConfigsResponse.java).
TOPIC_SOURCE = 1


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
        "records": total(bounds[key].end_offset - bounds[key].first_offset if key in bounds else None for key in keys),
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
        "first_offset": known and known.first_offset,
        "end_offset": known and known.end_offset,
    }


def read_configs(
    survey: Survey, topics: Sequence[str], keys: list[str] | None = None
) -> dict[str, list["DescribeConfigsResponse.DescribeConfigsResourceResult"]]:
    """Leaves out topics with an error, such as a missing right."""
    kind = DescribeConfigsRequest
    resources = [
        kind.DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=name, configuration_keys=keys)
        for name in topics
    ]
    response = survey.ask_one(kind(resources=resources), CONFIG_VERSIONS) if topics else None
    return {each.resource_name: each.configs for each in (response.results if response else ()) if not each.error_code}
