"""Starts, redirects and cancels reassignments (KIP-455). The functions return the reason of each refusal."""

from collections.abc import Iterable, Mapping, Sequence
from itertools import batched

from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import UNKNOWN_TOPIC, HasError, raise_if_refused, reason
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.moves import Move, list_moves
from kstore.cli.inspection.quorum import read_quorum
from kstore.cli.moves.plan import Plan
from kstore.cli.terminal.places import Key
from kstore.errors import NONE, NoReassignmentInProgressError
from kstore.protocol.messages.alter_partition_reassignments import AlterPartitionReassignmentsRequest as Request

KEEPS_COUNTS_FROM = 1
# A topic may have been deleted in the meantime, and a reassignment may have completed.
ACCEPTED = (NONE, UNKNOWN_TOPIC, NoReassignmentInProgressError.code)
# The controller has to answer each request within the timeout.
PARTITIONS_PER_REQUEST = 500
DISCARDS_COPY = (
    "changing its move would discard an in-sync replica while an original one is out of sync. Let the move end,"
    " start the original broker, or accept that with `kstore topics reassign TOPIC:PARTITION --cancel`"
)


def start_moves(client: ClusterClient, plan: Plan, *, keeps_counts: bool) -> dict[Key, str]:
    """With `keeps_counts`, a controller that knows KIP-860 refuses to change the number of replicas."""
    redirected = {key: new for key, new in plan.changes.items() if key in plan.state.running}
    others = {key: new for key, new in plan.changes.items() if key not in redirected}
    refused = _prepare_redirects(client, redirected) if redirected else {}
    refused |= _alter(client, {key: new for key, new in redirected.items() if key not in refused})
    return refused | _without_running(client, others, _alter(client, others, keeps_counts=keeps_counts))


def cancel_moves(client: ClusterClient, keys: Iterable[Key]) -> dict[Key, str]:
    return _alter(client, dict.fromkeys(keys))


def _without_running(
    client: ClusterClient, targets: Mapping[Key, Sequence[int]], refused: Mapping[Key, str]
) -> dict[Key, str]:
    """A controller may start the moves and fail before it responds. If it is a target, Kafka refuses the retry."""
    running = {key: set(move.target) for key, move in list_moves(client).items()} if refused else {}
    return {key: why for key, why in refused.items() if running.get(key) != set(targets[key])}


def _prepare_redirects(client: ClusterClient, targets: Mapping[Key, Sequence[int]]) -> dict[Key, str]:
    """Refuses to discard a copy that a partition relies on, and cancels the running moves of a KRaft controller.

    That controller takes the replicas that the old move adds for original ones, and keeps the old list of added or
    removed replicas if the new list is empty (ReplicationControlManager.changePartitionReassignment).
    """
    moves, partitions, has_kraft = list_moves(client), Survey(client).partitions, read_quorum(client) is not None
    cancelled, refused = list[Key](), dict[Key, str]()
    for key in targets.keys() & moves.keys() & partitions.keys():
        move, target, isr = moves[key], set(targets[key]), set(partitions[key].isr)
        # If only new replicas have the records, there is no way back.
        cannot_cancel = bool(isr) and isr.isdisjoint(move.original)
        if target == set(move.target) or (has_kraft and cannot_cancel and _replaces_both_lists(move, target)):
            continue
        discarded = set(move.adding) if has_kraft else set(move.adding) - target
        if isr & discarded and not isr.issuperset(move.original):
            refused[key] = DISCARDS_COPY
        elif has_kraft:
            cancelled.append(key)
    return refused | cancel_moves(client, cancelled)


def _replaces_both_lists(move: Move, target: set[int]) -> bool:
    return bool(target - set(move.replicas) and set(move.replicas) - target)


def _alter(
    client: ClusterClient, target: Mapping[Key, Sequence[int] | None], *, keeps_counts: bool = False
) -> dict[Key, str]:
    """A target of None cancels."""
    refused: dict[Key, str] = {}
    for some in batched(sorted(target.items()), PARTITIONS_PER_REQUEST):
        refused |= _alter_some(client, dict(some), keeps_counts)
    return refused


def _alter_some(
    client: ClusterClient, target: Mapping[Key, Sequence[int] | None], keeps_counts: bool
) -> dict[Key, str]:
    topics: dict[str, list[Request.ReassignablePartition]] = {}
    for (topic, number), replicas in target.items():
        part = Request.ReassignablePartition(
            partition_index=number, replicas=None if replicas is None else list(replicas)
        )
        topics.setdefault(topic, []).append(part)
    request = Request(
        timeout_ms=client.timeout_ms,
        topics=[Request.ReassignableTopic(name=name, partitions=parts) for name, parts in topics.items()],
    )
    try:
        request.allow_replication_factor_change = not keeps_counts
        answer = client.send_to_controller(request, KEEPS_COUNTS_FROM if keeps_counts else 0, codes=_codes)
    except UnsupportedRequestError:
        request.allow_replication_factor_change = True
        answer = client.send_to_controller(request, 0, codes=_codes)
    raise_if_refused(answer)
    return {
        (result.name, each.partition_index): reason(each.error_code, each.error_message)
        for result in answer.responses
        for each in result.partitions
        if each.error_code not in ACCEPTED
    }


def _codes(answer: HasError) -> list[int]:
    return [answer.error_code]
