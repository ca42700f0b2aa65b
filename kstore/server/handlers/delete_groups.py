"""DeleteGroups

API 42, versions 0-3
KIP-229: a group without members is deleted with its offsets; error messages (3), which Kafka has for streams groups
Kafka: KafkaApis.handleDeleteGroupsRequest, GroupCoordinator.handleDeleteGroups, DeleteGroupsRequest.json
"""

from itertools import batched

from kstore.coordinator.group.results import ErrorCodes
from kstore.errors import KafkaError
from kstore.protocol.messages.delete_groups import DeleteGroupsRequest, DeleteGroupsResponse
from kstore.server.access.actions import DELETE_GROUP
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.pending_response import PendingResponse
from kstore.server.responses.respond import respond, run_for
from kstore.server.time_slices import TimeSlices

# A shard decides on so many groups in one step, because it writes a batch for each.
GROUPS_AT_ONCE = 200


class Part:
    """Requested groups of one shard. The last part to complete sends the response."""

    __slots__ = ("_codes", "_group_ids", "_waiting", "_whole")

    def __init__(self, group_ids: list[str], codes: dict[str, int], whole: PendingResponse, waiting: set[Part]) -> None:
        self._group_ids = group_ids
        self._codes = codes
        self._whole = whole
        self._waiting = waiting
        waiting.add(self)

    def complete(self, result: ErrorCodes | KafkaError) -> None:
        codes = [result.code] * len(self._group_ids) if isinstance(result, KafkaError) else result
        self._codes.update(zip(self._group_ids, codes, strict=True))
        self._waiting.discard(self)
        if not self._waiting:
            self._whole.complete(self._codes)


def handle(context: Context, request: Request) -> object:
    asked = DeleteGroupsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    denials = context.authorizer.denials(request, DELETE_GROUP, asked.groups_names)
    codes = {group_id: denial.code for group_id, denial in denials.items()}
    allowed = dict.fromkeys(group_id for group_id in asked.groups_names if group_id not in denials)
    if not allowed:
        return respond(request, answer(codes))
    whole = PendingResponse(request, answer)
    waiting: set[Part] = set()
    # A share group is a part of its own, because its states are deleted first.
    shared = dict.fromkeys(filter(context.groups.has_share_group, allowed))
    shards = context.groups.by_shard([group_id for group_id in allowed if group_id not in shared])
    chunks = [list(some) for group_ids in shards.values() for some in batched(group_ids, GROUPS_AT_ONCE)]
    chunks += [[group_id] for group_id in shared]
    parts = [(Part(group_ids, codes, whole, waiting), group_ids) for group_ids in chunks]
    run_for(context, request, delete_all(context, parts))
    return whole.response_or_pending()


async def delete_all(context: Context, parts: list[tuple[Part, list[str]]]) -> None:
    slices = TimeSlices()
    for part, group_ids in parts:
        try:
            if context.groups.has_share_group(group_ids[0]) and len(group_ids) == 1:
                await context.shares.group_states.delete_offsets(group_ids[0], None)
        except KafkaError as error:
            part.complete(error)
        else:
            delete(context, part, group_ids)
        await slices.give_way()


def delete(context: Context, part: Part, group_ids: list[str]) -> None:
    context.groups.decide(
        group_ids[0], part, lambda shard, monotonic_ms: shard.delete_groups(part, group_ids, monotonic_ms)
    )


def answer(codes: dict[str, int]) -> DeleteGroupsResponse:
    return DeleteGroupsResponse(
        results=[
            DeleteGroupsResponse.DeletableGroupResult(group_id=group_id, error_code=code)
            for group_id, code in codes.items()
        ]
    )
