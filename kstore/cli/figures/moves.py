"""Reassignments in progress, and how much of them is copied."""

from collections.abc import Iterable, Mapping

from kstore.cli.clients.survey import Survey
from kstore.cli.figures.disks import Disks
from kstore.cli.terminal.places import Key
from kstore.errors import ClusterAuthorizationError
from kstore.model import JsonObject
from kstore.protocol.messages.list_partition_reassignments import ListPartitionReassignmentsRequest

VERSIONS = range(1)


def read_moves(survey: Survey, disks: Mapping[int, Disks]) -> list[JsonObject]:
    request = ListPartitionReassignmentsRequest(timeout_ms=round(1000 * survey.pool.timeout), topics=None)
    response = survey.ask_one(request, VERSIONS)
    if response is not None and response.error_code == ClusterAuthorizationError.code:
        survey.notices.add("moves are unknown without the right Describe on the cluster")
    return [
        {
            "topic": topic.name,
            "partition": each.partition_index,
            "adding": each.adding_replicas,
            "removing": each.removing_replicas,
            **copy_progress((topic.name, each.partition_index), each.adding_replicas, disks),
        }
        for topic in (response.topics if response else ())
        for each in topic.partitions
    ]


def copy_progress(key: Key, adding: Iterable[int], disks: Mapping[int, Disks]) -> dict[str, int]:
    """The bytes that the new replicas have (`copied`), and that they need (`total`)."""
    size = max((each.replicas.get(key, 0) for each in disks.values()), default=0)
    copied = [disks[broker].replicas.get(key, 0) if broker in disks else 0 for broker in adding]
    return {"copied": sum(copied), "total": size * len(copied)}
