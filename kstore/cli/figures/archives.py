"""The sizes of tiered partitions, as their leaders report them."""

from collections.abc import Mapping, Sequence

from kstore.cli.figures.topics import total
from kstore.cli.terminal.places import Key
from kstore.model import JsonObject
from kstore.protocol.messages.describe_cluster import DescribeClusterResponse

Archives = Mapping[Key, DescribeClusterResponse.PartitionArchive]


def archive_rows(archives: Archives) -> list[JsonObject]:
    """One row for each topic. The sizes are those of one copy, and `archived` is None while a manifest is unknown."""
    topics: dict[str, list[DescribeClusterResponse.PartitionArchive]] = {}
    for (topic, _), archive in sorted(archives.items()):
        topics.setdefault(topic, []).append(archive)
    return [{"topic": topic, "partitions": len(own)} | _sizes(own) for topic, own in topics.items()]


def _sizes(archives: Sequence[DescribeClusterResponse.PartitionArchive]) -> JsonObject:
    return {
        "local": sum(each.local_bytes for each in archives),
        "archived": total(None if each.archived_bytes < 0 else each.archived_bytes for each in archives),
        "waiting": sum(each.waiting_bytes for each in archives),
    }
