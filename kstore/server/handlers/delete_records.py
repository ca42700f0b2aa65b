"""DeleteRecords

API 21, versions 0-2
KIP-107: the log start moves up to the offset; the files follow when retention looks at them
Kafka: KafkaApis.handleDeleteRecordsRequest, Partition.deleteRecordsOnLeader, DelayedDeleteRecords.scala,
DeleteRecordsRequest.json

The response waits until all live replicas have stored the new log start (rule start-before-response). The low watermark
is their smallest log start.
"""

from collections.abc import Callable
from functools import partial
from typing import NamedTuple

from kstore._native.network.connection import PENDING, Request
from kstore.cluster.topic_names import INTERNAL_TOPICS
from kstore.errors import (
    InvalidTopicError,
    KafkaError,
    KafkaStorageError,
    RequestTimedOutError,
    UnknownTopicOrPartitionError,
)
from kstore.log.cleaner import deleted_head
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.protocol.messages.delete_records import DeleteRecordsRequest, DeleteRecordsResponse
from kstore.server.access.actions import DELETE_TOPIC
from kstore.server.context import Context
from kstore.server.requests.purgatory import DelayedRequest
from kstore.server.responses.failure import kept_body
from kstore.server.responses.respond import complete_request, respond, run_for
from kstore.server.time_slices import TimeSlices

INVALID_LOW_WATERMARK = -1


class Deletion(NamedTuple):
    """A deletion of all records below `offset`, or the reason for its refusal."""

    offset: int
    error: KafkaError | None = None


def handle(context: Context, request: Request) -> object:
    asked = DeleteRecordsRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    # For a partition that is named twice, the last offset counts.
    offsets = {
        TopicPartition(topic.name, part.partition_index): part.offset
        for topic in asked.topics
        for part in topic.partitions
    }
    # All log starts move in this turn, because a later one may find later records or another topic of that name.
    deletions = {key: begin(context, request, key, offset) for key, offset in offsets.items()}
    logs = [context.replicas.get(*key).log for key, each in deletions.items() if each.error is None]
    unstored = [log for log in logs if log.stored_start_offset < log.log_start_offset]
    body = kept_body(request)
    go_on = partial(wait_for_followers, context, request, deletions, asked.timeout_ms, body)
    if not unstored:
        return go_on()
    run_for(context, request, store(context, unstored, lambda: complete_request(request, go_on, body)))
    return PENDING


async def store(context: Context, logs: list[PartitionLog], on_done: Callable[[], None]) -> None:
    """Writes the cleaner notes in slices, because each log has its own file, and then the log starts."""
    slices = TimeSlices()
    for log in logs:
        partition = context.replicas.partitions.get(log.topic_partition)
        if partition is not None and partition.log is log:
            deleted_head.note(log, context.clock.now_ms())
        await slices.give_way()
    context.log_starts.store(logs, on_done)


def wait_for_followers(
    context: Context, request: Request, deletions: dict[TopicPartition, Deletion], timeout_ms: int, body: bytes | None
) -> object:
    """Each partition waits on its own and keeps its result, so a change of one leader does not affect the others."""

    def on_end(key: TopicPartition, _timed_out: bool) -> None:
        states[key] = state_of(context, key, deletions[key])
        del waits[key]
        if not waits:
            complete_request(request, partial(answer, request, states), body)

    def on_gone() -> None:
        for waiting in waits.values():
            context.effects.deletes.forget(waiting)

    states = {key: state_of(context, key, each) for key, each in deletions.items()}
    waits = {
        key: DelayedRequest({key: deletions[key].offset}, partial(on_end, key))
        for key, state in states.items()
        if isinstance(state, RequestTimedOutError)
    }
    if not waits or timeout_ms <= 0 or request.connection.closed:
        return answer(request, states)
    for waiting in waits.values():
        context.effects.deletes.watch(waiting, timeout_ms=timeout_ms)
    request.on_gone = on_gone
    return PENDING


def begin(context: Context, request: Request, key: TopicPartition, offset: int) -> Deletion:
    """Authorizes DeleteRecords for one partition, and moves the start of this broker's log."""
    try:
        context.authorizer.require(request, DELETE_TOPIC, key.topic)
        known = context.topics.image.topics.get(key.topic)
        if known is None or key.partition not in known.partitions:
            raise UnknownTopicOrPartitionError(f"there is no partition {key}")
        if key.topic in INTERNAL_TOPICS:
            raise InvalidTopicError(f"{key.topic!r} is internal, its records are not deleted by request")
        start, effects = context.replicas.get(*key).delete_records(offset)
    except KafkaError as error:
        return Deletion(offset, error)
    context.effects.deliver(effects)
    return Deletion(start)


def state_of(context: Context, key: TopicPartition, deletion: Deletion) -> int | KafkaError:
    """The low watermark, or an error. RequestTimedOutError means that waiting may help."""
    if deletion.error is not None:
        return deletion.error
    try:
        partition = context.replicas.get(*key)
        low_watermark = partition.low_watermark
    except KafkaError as error:
        return error
    if partition.log.stored_start_offset < deletion.offset:
        return KafkaStorageError(f"the log start of {key} could not be stored")
    if low_watermark >= deletion.offset:
        return low_watermark
    return RequestTimedOutError(f"a replica of {key} still begins at {low_watermark}, before {deletion.offset}")


def answer(request: Request, states: dict[TopicPartition, int | KafkaError]) -> bytes:
    topics: dict[str, list[DeleteRecordsResponse.DeleteRecordsPartitionResult]] = {}
    for key, state in states.items():
        result = DeleteRecordsResponse.DeleteRecordsPartitionResult(partition_index=key.partition)
        if isinstance(state, KafkaError):
            result.low_watermark, result.error_code = INVALID_LOW_WATERMARK, state.code
        else:
            result.low_watermark = state
        topics.setdefault(key.topic, []).append(result)
    return respond(
        request,
        DeleteRecordsResponse(
            topics=[
                DeleteRecordsResponse.DeleteRecordsTopicResult(name=name, partitions=partitions)
                for name, partitions in topics.items()
            ]
        ),
    )
