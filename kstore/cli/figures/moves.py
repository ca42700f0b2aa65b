"""Reassignments in progress, and how much of them is copied."""

from collections.abc import Iterable, Mapping

from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import raise_if_refused
from kstore.cli.clients.survey import Survey
from kstore.cli.figures.disks import Disks
from kstore.cli.terminal.places import Key
from kstore.errors import ClusterAuthorizationError
from kstore.model import JsonObject
from kstore.protocol.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)

VERSIONS = range(1)


def list_moves(pool: Pool) -> list[JsonObject]:
    """Waits for a controller. Raises CommandError."""
    response = pool.ask_controller(_request(pool), VERSIONS, codes=lambda found: [found.error_code])
    raise_if_refused(response)
    return _rows(response)


def read_moves(survey: Survey, disks: Mapping[int, Disks]) -> list[JsonObject]:
    """The moves with their progress. It does not wait, because the other figures need no controller."""
    response = survey.ask_one(_request(survey.pool), VERSIONS)
    if response is None:
        return []
    if response.error_code == ClusterAuthorizationError.code:
        survey.notices.add("moves are unknown without the permission Describe on the cluster")
    rows = _rows(response)
    for row in rows:
        del row["replicas"]
        row |= copy_progress((row["topic"], row["partition"]), row["adding"], disks)
    return rows


def _request(pool: Pool) -> ListPartitionReassignmentsRequest:
    return ListPartitionReassignmentsRequest(timeout_ms=pool.timeout_ms, topics=None)


def _rows(response: ListPartitionReassignmentsResponse) -> list[JsonObject]:
    rows: list[JsonObject] = [
        {
            "topic": topic.name,
            "partition": each.partition_index,
            "replicas": each.replicas,
            "adding": each.adding_replicas,
            "removing": each.removing_replicas,
        }
        for topic in response.topics
        for each in topic.partitions
    ]
    return sorted(rows, key=lambda row: (row["topic"], row["partition"]))


def copy_progress(key: Key, adding: Iterable[int], disks: Mapping[int, Disks]) -> dict[str, int]:
    """The bytes that the new replicas have (`copied`), and that they need (`total`)."""
    size = max((each.replicas.get(key, 0) for each in disks.values()), default=0)
    copied = [disks[broker].replicas.get(key, 0) if broker in disks else 0 for broker in adding]
    return {"copied": sum(copied), "total": size * len(copied)}
