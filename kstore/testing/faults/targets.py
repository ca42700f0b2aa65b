"""A request with its targets, including the implied ones."""

from collections.abc import Iterator
from functools import cached_property

from kstore._native.codec.produce_fetch import INITIAL_EPOCH
from kstore.protocol.api_keys import Api
from kstore.protocol.error_responses.targets import Target, key_of, targets_of
from kstore.protocol.messages import schema
from kstore.protocol.schema import MessageStruct
from kstore.server.connections.connection import Request
from kstore.server.context import Context


class DecodedRequest:
    """A request with a copy of its body, which is decoded only if a fault needs it."""

    def __init__(self, context: Context, request: Request) -> None:
        self.context = context
        self.header = request
        self.data = bytes(request.buffer[request.position : request.limit])

    @cached_property
    def body(self) -> MessageStruct:
        """Raises InvalidRequestError."""
        return schema(self.header.api_key)[0].decode(self.data, 0, len(self.data), self.header.api_version)

    @cached_property
    def targets(self) -> list[Target]:
        return targets_of(self._spelled_out(), self.topic_name)

    def topic_name(self, element: MessageStruct, field: str) -> str | None:
        return key_of(element, field) or self.context.topics.name_of(getattr(element, "topic_id", None))

    def _spelled_out(self) -> MessageStruct:
        """The body with the targets that it only implies: all topics, or the partitions of its fetch session."""
        body, kind = self.body, type(self.body)
        if kind.api_key == Api.METADATA and body.topics is None:
            return kind(topics=[kind.MetadataRequestTopic(name=name) for name in self.context.topics.image.topics])
        if kind.api_key == Api.FETCH and body.session_epoch > INITIAL_EPOCH:
            return kind(topics=[*body.topics, *self._session_topics()])
        return body

    def _session_topics(self) -> Iterator[MessageStruct]:
        body, kind = self.body, type(self.body)
        session = self.context.fetch_sessions.sessions.get(body.session_id)
        if session is None:
            return
        forgotten = {
            (self.topic_name(topic, "topic"), index)
            for topic in body.forgotten_topics_data
            for index in topic.partitions
        }
        for each in session.partitions:
            if (each.topic, each.partition) not in forgotten:
                name = {"topic_id": each.topic_id} if session.uses_topic_ids else {"topic": each.topic}
                yield kind.FetchTopic(**name, partitions=[kind.FetchPartition(partition=each.partition)])

    def remove(self, target: Target) -> None:
        """Takes the target out of `body`."""
        parent, level = (self.body, *target.elements)[-2], target.layout[-1]
        elements = getattr(parent, level.request_list)
        if elements is not None:  # None stands for all
            elements.remove(target.elements[-1])
