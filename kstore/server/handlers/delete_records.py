"""DeleteRecords

API 21, versions 0-2
KIP-107: the log start moves up to the offset; the files follow when retention looks at them
Kafka: KafkaApis.handleDeleteRecordsRequest, Partition.deleteRecordsOnLeader, DelayedDeleteRecords.scala,
DeleteRecordsRequest.json

The response waits until all live replicas have stored the new log start (rule start-before-response). The low watermark
is their smallest log start.
"""

import asyncio
from collections import defaultdict
from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kstore.common.steps import Steps
from kstore.errors import (
    InvalidTopicError,
    KafkaError,
    KafkaStorageError,
    RequestTimedOutError,
    UnknownTopicOrPartitionError,
)
from kstore.errors.frames import drop_frames
from kstore.log.cleaner import deleted_head
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import INTERNAL_TOPICS, TopicPartition
from kstore.protocol.messages.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from kstore.protocol.schema import as_structs
from kstore.replica.partition import Partition
from kstore.server.access.actions import DELETE_TOPIC
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.failure import kept_body
from kstore.server.responses.respond import complete_request, respond, run_for
from kstore.server.time_slices import in_slices, run_slice
from kstore.server.waiting.purgatory import DelayedRequest

INVALID_LOW_WATERMARK = -1


# By partition: the offset below which its records are deleted, or an error.
type Offsets = dict[tuple[str, int], int | KafkaError]


class Result(NamedTuple):
    partition_index: int
    low_watermark: int
    error_code: int


class TopicResult(NamedTuple):
    name: str
    partitions: list[Result]


def handle(context: Context, request: Request) -> object:
    asked = DeleteRecordsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    # For a partition that is named twice, the last offset counts.
    wanted = {(topic.name, part.partition_index): part.offset for topic in asked.topics for part in topic.partitions}
    # All log starts move in this turn, because a later one may find later records or another topic of that name.
    starts, archived = move_starts(context, request, wanted)
    body = kept_body(request)
    finish = partial(store_and_wait, context, request, starts, asked.timeout_ms, body)
    if not archived:
        return finish()

    async def after_archives() -> None:
        moves = [move_archived_start(context, *each, asked.timeout_ms) for each in archived.items()]
        starts.update(zip((each.topic_partition for each in archived), await asyncio.gather(*moves), strict=True))
        complete_request(request, finish, body)

    run_for(context, request, after_archives())
    return PENDING


def move_starts(
    context: Context, request: Request, wanted: dict[tuple[str, int], int]
) -> tuple[Offsets, dict[Partition, int]]:
    """Moves the starts of this broker's logs. Returns them, and those that a manifest has to get first."""
    starts: Offsets = {}
    archived = {}
    topics = context.topics.image.topics
    denials = context.authorizer.denials(request, DELETE_TOPIC, (name for name, _ in wanted))
    for key, offset in wanted.items():
        name, index = key
        if name in denials:
            starts[key] = denials[name]
            continue
        try:
            if (known := topics.get(name)) is None or index not in known.partitions:
                raise UnknownTopicOrPartitionError(f"there is no partition {name}-{index}")
            if name in INTERNAL_TOPICS:
                raise InvalidTopicError(f"{name!r} is an internal topic, so clients cannot delete its records")
            partition = context.replicas.get(name, index)
            if partition.archive is None:
                starts[key], effects = partition.delete_records(offset)
                context.effects.deliver(effects)
            elif partition.archive.holds_clients:
                raise KafkaStorageError(f"the end of {name}-{index} is not known yet")
            else:
                starts[key] = archived[partition] = partition.deletion_offset(offset)
        except KafkaError as error:
            starts[key] = drop_frames(error)
    return starts, archived


async def move_archived_start(context: Context, partition: Partition, offset: int, timeout_ms: int) -> int | KafkaError:
    try:
        await context.archives.delete_records(partition, offset, timeout_ms)
        start, effects = partition.delete_records(offset)
    except KafkaError as error:
        return drop_frames(error)
    context.effects.deliver(effects)
    return start


def store_and_wait(context: Context, request: Request, starts: Offsets, timeout_ms: int, body: bytes | None) -> object:
    partitions = context.replicas.partitions
    logs = (partitions[key].log for key, start in starts.items() if isinstance(start, int) and key in partitions)
    unstored = [log for log in logs if log.stored_start_offset < log.log_start_offset]
    go_on = partial(wait_for_followers, context, request, starts, timeout_ms, body)
    if not unstored:
        return go_on()
    steps = store(context, unstored, partial(complete_request, request, go_on, body))
    if run_slice(steps) is None:
        run_for(context, request, in_slices(steps))
    return PENDING


def store(context: Context, logs: list[PartitionLog], on_done: Callable[[], None]) -> Steps[None]:
    """Writes the cleaner notes in steps, because each log has its own file, and then the log starts."""
    present, now_ms = context.replicas.logs.logs, context.clock.now_ms()
    for log in logs:
        if present.get(log.topic_partition) is log and deleted_head.note(log, now_ms):
            yield
    context.log_starts.store(logs, on_done)


def wait_for_followers(
    context: Context, request: Request, starts: Offsets, timeout_ms: int, body: bytes | None
) -> object:
    """Each partition waits on its own and keeps its result, so a change of one leader does not affect the others."""

    def on_end(key: tuple[str, int], _timed_out: bool) -> None:
        states[key] = state_of(context, key, starts[key])
        del waits[key]
        if not waits:
            complete_request(request, partial(answer, request, states), body)

    def on_gone() -> None:
        for waiting in waits.values():
            context.effects.deletes.forget(waiting)

    states = {key: state_of(context, key, start) for key, start in starts.items()}
    waits = {
        key: DelayedRequest({TopicPartition(*key): start}, partial(on_end, key))
        for key, start in starts.items()
        if isinstance(states[key], RequestTimedOutError) and isinstance(start, int)
    }
    if not waits or timeout_ms <= 0 or request.connection.closed:
        return answer(request, states)
    for waiting in waits.values():
        context.effects.deletes.watch(waiting, timeout_ms=timeout_ms)
    request.on_gone = on_gone
    return PENDING


def state_of(context: Context, key: tuple[str, int], start: int | KafkaError) -> int | KafkaError:
    """The low watermark, or an error. RequestTimedOutError means that waiting may help."""
    if not isinstance(start, int):
        return start
    try:
        partition = context.replicas.get(*key)
        low_watermark = partition.low_watermark
    except KafkaError as error:
        return drop_frames(error)
    if partition.log.stored_start_offset < start:
        return KafkaStorageError(f"the log start of {partition.topic_partition} could not be stored")
    if low_watermark >= start:
        return low_watermark if partition.archive is None else min(low_watermark, max(start, partition.start_offset))
    return RequestTimedOutError(
        f"a replica of {partition.topic_partition} still begins at {low_watermark}, before {start}"
    )


def answer(request: Request, states: Offsets) -> bytes:
    topics: defaultdict[str, list[Result]] = defaultdict(list)
    for (name, index), state in states.items():
        topics[name].append(
            Result(index, state, 0) if isinstance(state, int) else Result(index, INVALID_LOW_WATERMARK, state.code)
        )
    results = as_structs(
        DeleteRecordsResponse.DeleteRecordsTopicResult, [TopicResult(*each) for each in topics.items()]
    )
    return respond(request, DeleteRecordsResponse(topics=results))
