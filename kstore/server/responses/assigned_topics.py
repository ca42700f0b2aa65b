"""Only a client that may see all assigned topics of a group gets its description (KafkaApis.scala)."""

from collections.abc import Iterable
from itertools import chain
from operator import itemgetter

from kstore.coordinator.group.topics import PartitionId
from kstore.server.access.actions import DESCRIBE_TOPIC
from kstore.server.connections.connection import Request
from kstore.server.context import Context


def visible_topics(
    context: Context, request: Request, assignments: Iterable[Iterable[PartitionId]]
) -> dict[bytes, str]:
    """The names of the assigned topics that exist, by id. Raises TopicAuthorizationFailedError."""
    topic_ids = set(map(itemgetter(0), chain.from_iterable(assignments)))
    existing = context.topics.image.topic_names
    names = {topic_id: existing[topic_id] for topic_id in topic_ids if topic_id in existing}
    if len(context.authorizer.allowed(request, DESCRIBE_TOPIC, names.values())) < len(names):
        for name in names.values():
            context.authorizer.require(request, DESCRIBE_TOPIC, name)
    return names
