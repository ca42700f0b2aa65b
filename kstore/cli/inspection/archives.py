"""The sizes and the problems of tiered partitions, as their leaders report them."""

import re
from collections.abc import Mapping, Sequence

from kstore.cli.inspection.topics import total
from kstore.cli.terminal.output import some_of
from kstore.cli.terminal.places import Key
from kstore.model import JsonObject
from kstore.protocol.messages.describe_cluster import DescribeClusterResponse
from kstore.protocol.problem_kinds import ProblemKind

# One cause usually gives many partitions such a problem.
SHARED_KINDS = (
    ProblemKind.WAITING_ARCHIVE,
    ProblemKind.FAILING_STORE,
    ProblemKind.STOPPED_UPLOADS,
    ProblemKind.LATE_UPLOADS,
)

type Archives = Mapping[Key, DescribeClusterResponse.PartitionArchive]


def archive_rows(archives: Archives) -> list[JsonObject]:
    """One row for each topic. The sizes are those of one copy, and a figure is None unless all leaders know it."""
    topics: dict[str, list[DescribeClusterResponse.PartitionArchive]] = {}
    for (topic, _), archive in sorted(archives.items()):
        topics.setdefault(topic, []).append(archive)
    return [{"topic": topic, "partitions": len(own)} | _sizes(own) for topic, own in topics.items()]


def _sizes(archives: Sequence[DescribeClusterResponse.PartitionArchive]) -> JsonObject:
    unarchived = total(None if each.unarchived_bytes < 0 else each.unarchived_bytes for each in archives)
    return {
        "local": sum(each.local_bytes for each in archives),
        "archived": total(None if each.archived_bytes < 0 else each.archived_bytes for each in archives),
        "waiting": sum(each.waiting_bytes for each in archives),
        "unarchived": unarchived,
        "unarchived_age_ms": None if unarchived is None else max(each.unarchived_age_ms for each in archives),
    }


def by_cause(problems: Sequence[JsonObject]) -> list[JsonObject]:
    """Replaces the rows of partitions whose problem has the same cause by one row."""
    groups: dict[object, list[JsonObject]] = {}
    for number, row in enumerate(problems):
        is_shared = row["kind"] in SHARED_KINDS and row["partition"] is not None
        groups.setdefault((row["kind"], row["unreadable"], _cause(row)) if is_shared else number, []).append(row)
    return [_as_one(rows) if rows[1:] else rows[0] for rows in groups.values()]


def _cause(row: JsonObject) -> str:
    """The detail without the failed action, the partition's files and name, and amounts."""
    topic, index = re.escape(row["topic"]), row["partition"]
    own_parts = rf"^cannot \w+ |{topic}\.[\w-]+/{index}\b[^\s:]*|{topic}-{index}\b|(?<!\S)\d[\d,]*"
    return re.sub(own_parts, "", row["detail"] or "")


def _as_one(rows: Sequence[JsonObject]) -> JsonObject:
    """The detail of the first partition serves as the example."""
    topics = sorted({row["topic"] for row in rows})
    return rows[0] | {
        "brokers": sorted({broker for row in rows for broker in row["brokers"]}),
        "place": f"{len(rows)} partitions of {some_of(topics)}",
        "topic": None if topics[1:] else topics[0],
        "partition": None,
        "partitions": sorted([row["topic"], row["partition"]] for row in rows),
        "since": min((row["since"] for row in rows if row["since"] is not None), default=None),
        "detail": rows[0]["detail"] and f"{rows[0]['place']}: {rows[0]['detail']}",
        "left_out": sum(row["left_out"] for row in rows),
    }
