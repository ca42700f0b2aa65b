"""OffsetFetch

API 9, versions 0-10
Every partition, errors of the group (2), KIP-320 leader epochs (5), KIP-447 stable offsets (7), KIP-709 many groups
(8), KIP-848 member epochs (9) and topic ids (10)
Kafka: KafkaApis.handleOffsetFetchRequest, OffsetFetchRequest.json, OffsetFetchResponse.java

A partition that nothing was committed for has offset -1 and no error.
"""

from collections.abc import Sequence
from operator import attrgetter, itemgetter

from kstore.common.steps import Steps
from kstore.coordinator.group.offsets_core import with_topic_ids
from kstore.coordinator.group.rows import FetchedOffset, FetchedTopic, FetchedTopicById
from kstore.errors import KafkaError, UnknownTopicIdError
from kstore.protocol.messages.offset_fetch import OffsetFetchRequest, OffsetFetchResponse
from kstore.protocol.schema import as_structs
from kstore.server.access.actions import DESCRIBE_GROUP, DESCRIBE_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context
from kstore.server.responses.respond import respond, respond_in_slices

ERROR_OF_GROUP_FROM = 2
MANY_GROUPS_FROM = 8
IDS_FROM = 10

NO_EPOCH = -1
NAME_OF = attrgetter("name")

# Names and partitions. None asks for all offsets of the group.
type Topics = Sequence[tuple[str, Sequence[int]]] | None
AskedGroup = OffsetFetchRequest.OffsetFetchRequestGroup
GroupResult = OffsetFetchResponse.OffsetFetchResponseGroup


def handle(context: Context, request: Request) -> object:
    asked = OffsetFetchRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    if request.api_version >= MANY_GROUPS_FROM:
        return respond_in_slices(context, request, answer_groups(context, request, asked))
    return respond(request, answer_one(context, request, asked))


def fetch(
    context: Context,
    request: Request,
    group_id: str,
    topics: Topics,
    require_stable: bool,
    *,
    member_id: str | None = None,
    member_epoch: int = NO_EPOCH,
) -> list[FetchedTopic]:
    """The committed offsets of a group, after checking the client's permissions. Raises KafkaError."""
    authorizer = context.authorizer
    authorizer.require(request, DESCRIBE_GROUP, group_id)
    denials = authorizer.denials(request, DESCRIBE_TOPIC, map(itemgetter(0), topics)) if topics else {}
    wanted = [(name, each) for name, each in topics if name not in denials] if topics and denials else topics
    found = context.groups.ask(
        group_id,
        lambda shard, _: shard.fetch_offsets(
            group_id, wanted, require_stable=require_stable, member_id=member_id, member_epoch=member_epoch
        ),
    )
    if topics is None:
        visible = authorizer.allowed(request, DESCRIBE_TOPIC, map(NAME_OF, found))
        return found if len(visible) == len(found) else only(found, set(visible))
    if denials:
        found += [FetchedTopic(name, refused(each, denials[name].code)) for name, each in topics if name in denials]
    return found


def only(found: list[FetchedTopic], names: set[str]) -> list[FetchedTopic]:
    return [topic for topic in found if topic.name in names]


def refused(partitions: Sequence[int], error_code: int) -> list[FetchedOffset]:
    return [FetchedOffset(index, error_code=error_code) for index in partitions]


def answer_one(context: Context, request: Request, asked: OffsetFetchRequest) -> OffsetFetchResponse:
    """The answer to a request for one group."""
    topics = None if asked.topics is None else [(topic.name, topic.partition_indexes) for topic in asked.topics]
    try:
        found = fetch(context, request, asked.group_id, topics, asked.require_stable)
    except KafkaError as error:
        if request.api_version >= ERROR_OF_GROUP_FROM:
            return OffsetFetchResponse(error_code=error.code)
        # This version has no error field for the group, so each partition gets the error.
        found = [FetchedTopic(name, refused(partitions, error.code)) for name, partitions in topics or ()]
    return OffsetFetchResponse(topics=as_structs(OffsetFetchResponse.OffsetFetchResponseTopic, found))


def answer_groups(context: Context, request: Request, asked: OffsetFetchRequest) -> Steps[OffsetFetchResponse]:
    results: list[GroupResult] = []
    # A group that is named twice gets one result, for its last entry, because a response may be far larger than its
    # request.
    for group in {group.group_id: group for group in asked.groups}.values():
        if results:
            yield
        results.append(answer_group(context, request, group, asked.require_stable))
    return OffsetFetchResponse(groups=results)


def answer_group(context: Context, request: Request, group: AskedGroup, require_stable: bool) -> GroupResult:
    """The result of one group, in a request for several groups."""
    image, version = context.topics.image, request.api_version
    topics: Topics = None
    if group.topics is not None and version < IDS_FROM:
        topics = [(topic.name, topic.partition_indexes) for topic in group.topics]
    elif group.topics is not None:
        names = image.topic_names
        topics = [(name, topic.partition_indexes) for topic in group.topics if (name := names.get(topic.topic_id))]
    try:
        member_id, epoch = group.member_id, group.member_epoch
        found = fetch(context, request, group.group_id, topics, require_stable, member_id=member_id, member_epoch=epoch)
    except KafkaError as error:
        return GroupResult(group_id=group.group_id, error_code=error.code)
    kind = OffsetFetchResponse.OffsetFetchResponseTopics
    rows = as_structs(kind, found if version < IDS_FROM else with_ids(context, found, group))
    return GroupResult(group_id=group.group_id, topics=OffsetFetchResponse.encoded(kind, rows, version))


def with_ids(context: Context, found: list[FetchedTopic], group: AskedGroup) -> list[FetchedTopicById]:
    """A topic without an id, such as a deleted one, is left out, because the response cannot name it."""
    topics = context.groups.topics()
    results = with_topic_ids(found, topics.by_name)
    for topic in group.topics or ():
        if topic.topic_id not in topics.names:
            results.append(FetchedTopicById(topic.topic_id, refused(topic.partition_indexes, UnknownTopicIdError.code)))
    return results
