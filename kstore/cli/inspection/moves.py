"""Reassignments in progress, and how much of them is copied."""

from collections.abc import Iterable, Mapping
from typing import NamedTuple

from kstore.cli.clients.partition import Partition
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import raise_if_refused
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.disks import Disks
from kstore.cli.terminal.places import Key
from kstore.errors import ClusterAuthorizationError
from kstore.model import JsonObject
from kstore.protocol.messages.list_partition_reassignments import (
    ListPartitionReassignmentsRequest,
    ListPartitionReassignmentsResponse,
)

VERSIONS = range(1)


class Move(NamedTuple):
    """While a partition moves, its `replicas` include both the old and the new ones."""

    replicas: list[int]
    adding: list[int]
    removing: list[int]

    @property
    def original(self) -> list[int]:
        return [each for each in self.replicas if each not in self.adding]

    @property
    def target(self) -> list[int]:
        return [each for each in self.replicas if each not in self.removing]

    def row(self, key: Key) -> JsonObject:
        return {"topic": key[0], "partition": key[1], **self._asdict()}


def list_moves(pool: Pool) -> dict[Key, Move]:
    """Waits for a controller. Raises CommandError."""
    response = pool.ask_controller(_request(pool), VERSIONS, codes=lambda found: [found.error_code])
    raise_if_refused(response)
    return _moves(response)


def read_moves(survey: Survey) -> dict[Key, Move]:
    """It does not wait, because the other figures need no controller."""
    response = survey.ask_one(_request(survey.pool), VERSIONS)
    if response is None:
        return {}
    if response.error_code == ClusterAuthorizationError.code:
        survey.notices.add("moves are unknown without the permission Describe on the cluster")
    return _moves(response)


def _request(pool: Pool) -> ListPartitionReassignmentsRequest:
    return ListPartitionReassignmentsRequest(timeout_ms=pool.timeout_ms, topics=None)


def _moves(response: ListPartitionReassignmentsResponse) -> dict[Key, Move]:
    moves = {
        (topic.name, each.partition_index): Move(each.replicas, each.adding_replicas, each.removing_replicas)
        for topic in response.topics
        for each in topic.partitions
    }
    return dict(sorted(moves.items()))


def with_moves(partitions: Iterable[Partition], moves: Mapping[Key, Move]) -> list[Partition]:
    """`moves` should include those from before the metadata was read, because they may have ended since."""
    return [
        each.with_adding(move.adding) if (move := moves.get((each.topic, each.number))) else each for each in partitions
    ]


def copy_progress(survey: Survey, key: Key, adding: Iterable[int], disks: Mapping[int, Disks]) -> dict[str, int]:
    """The bytes that the new replicas have (`copied`), and that they need (`total`).

    Both are 0 if no in-sync replica reports its size, because an unfinished copy would then look complete.
    """
    if key not in survey.partitions or disks.keys().isdisjoint(survey.partitions[key].isr):
        return {"copied": 0, "total": 0}
    size = max((each.replicas.get(key, 0) for each in disks.values()), default=0)
    copied = [disks[broker].replicas.get(key, 0) if broker in disks else 0 for broker in adding]
    return {"copied": sum(copied), "total": size * len(copied)}
