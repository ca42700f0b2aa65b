"""Errors in Fetch responses."""

from kstore._native.codec.produce_fetch import NO_SESSION, FetchPayload, FetchResult, encode_fetch_response
from kstore.errors import (
    NONE,
    FetchSessionIdNotFoundError,
    KafkaError,
    NotLeaderOrFollowerError,
    TopicAuthorizationError,
    UnknownLeaderEpochError,
    UnknownTopicIdError,
    UnknownTopicOrPartitionError,
    UnsupportedCompressionTypeError,
)
from kstore.errors.frames import drop_frames
from kstore.server.connections.connection import Request
from kstore.server.context import Context

# After these errors Kafka responds with an empty list of aborted transactions, after all others with null.
NOT_READ = (TopicAuthorizationError, UnknownTopicIdError, UnknownTopicOrPartitionError, UnsupportedCompressionTypeError)


def error_result(index: int, error: KafkaError) -> FetchResult:
    return FetchResult(index, error.code, aborted_transactions=[] if isinstance(error, NOT_READ) else None)


def refuse_fetch(context: Context, request: Request, payload: FetchPayload, *, is_denied: bool) -> object:
    """The response to a fetch that names a replica but comes from no broker: an error for each partition."""
    if payload.session_id != NO_SESSION:
        code = FetchSessionIdNotFoundError.code
        return encode_fetch_response(request.correlation_id, request.api_version, 0, code, NO_SESSION, [])
    denial = TopicAuthorizationError("a follower needs ClusterAction on the cluster") if is_denied else None
    topics = []
    for key, partitions in payload.topics:
        topic = context.topics.name_of(key) if payload.uses_topic_ids else key
        results = [
            error_result(
                each["partition"], denial or _refusal(context, topic, each["partition"], each["current_leader_epoch"])
            )
            for each in partitions
        ]
        topics.append((key, key, results))
    return encode_fetch_response(request.correlation_id, request.api_version, 0, NONE, NO_SESSION, topics)


def _refusal(context: Context, topic: str | None, index: int, current_leader_epoch: int) -> KafkaError:
    """The error of one partition for a fetch that comes from no follower (Partition.followerReplicaOrThrow)."""
    if topic is None:
        return UnknownTopicIdError("there is no topic with this id")
    try:
        context.replicas.get(topic, index).require_leader(current_leader_epoch)
    except KafkaError as error:
        return drop_frames(error)
    facts = f"the request does not come from a follower of {topic}-{index}"
    return NotLeaderOrFollowerError(facts) if current_leader_epoch < 0 else UnknownLeaderEpochError(facts)
