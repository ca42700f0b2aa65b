"""ShareAcknowledge

API 79, versions 1-2
KIP-932; KIP-1222 renewal of locks (2)
Kafka: KafkaApis.handleShareAcknowledgeRequest, ShareAcknowledgeRequest.json

The response waits until the share coordinator has committed the acknowledgements. ShareFetch begins with the same
steps.
"""

from collections.abc import Callable

from kstore.coordinator.group.topics import PartitionId
from kstore.errors import (
    InvalidRequestError,
    KafkaError,
    UnknownTopicIdError,
    UnknownTopicOrPartitionError,
)
from kstore.protocol.messages.share_acknowledge import ShareAcknowledgeRequest
from kstore.protocol.messages.share_acknowledge import ShareAcknowledgeResponse as Response
from kstore.protocol.messages.share_fetch import ShareFetchRequest
from kstore.protocol.schema import MessageStruct
from kstore.server.access.actions import (
    READ_GROUP,
    READ_TOPIC,
)
from kstore.server.connections.connection import PENDING, Request
from kstore.server.context import Context
from kstore.server.responses.failure import fail_request
from kstore.server.responses.leader_hints import NOBODY, LeaderHints, is_hinted
from kstore.server.responses.respond import error_fields, respond
from kstore.server.shares.sessions import CLOSING_EPOCH, ShareSession

MAX_MEMBER_ID_LENGTH = 36

type Asked = ShareAcknowledgeRequest | ShareFetchRequest


def handle(context: Context, request: Request) -> object:
    asked = ShareAcknowledgeRequest.decode(request.buffer, request.position, request.limit, request.api_version)
    try:
        session = context.shares.sessions.resume(*identify(context, request, asked), asked.share_session_epoch)
    except KafkaError as error:
        return respond(request, Response(**error_fields(error)))
    return ShareRequest(context, request, session).start(asked)


def identify(context: Context, request: Request, asked: Asked) -> tuple[str, str]:
    """The group id and the member id. Raises KafkaError."""
    context.shares.check_enabled()
    if not asked.group_id:
        raise InvalidRequestError("the group id is empty")
    context.authorizer.require(request, READ_GROUP, asked.group_id)
    if not asked.member_id or len(asked.member_id) > MAX_MEMBER_ID_LENGTH:
        raise InvalidRequestError(f"the member id must have 1 to {MAX_MEMBER_ID_LENGTH} characters")
    return asked.group_id, asked.member_id


class ShareRequest:
    """One request in a session, from its acknowledgements to its response."""

    RESPONSE: MessageStruct = Response
    TOPIC: MessageStruct = Response.ShareAcknowledgeTopicResponse
    # Whether a partition without acknowledgements gets a result for them.
    ACKNOWLEDGES_ALL = True

    def __init__(self, context: Context, request: Request, session: ShareSession) -> None:
        self.context = context
        self.request = request
        self.session = session
        self.lock_ms = session.group.update_settings().lock_ms
        self.results: dict[PartitionId, MessageStruct] = {}
        self._hints: LeaderHints | None = None
        self._outstanding = 1  # steps before `proceed`
        self._frame: bytes | None = None
        self._is_awaited = False

    def start(self, asked: Asked) -> object:
        """Returns the response, or PENDING."""
        for topic in asked.topics:
            for part in topic.partitions:
                if part.acknowledgement_batches or self.ACKNOWLEDGES_ALL:
                    self._acknowledge((topic.topic_id, part.partition_index), part, asked.is_renew_ack)
        if asked.share_session_epoch == CLOSING_EPOCH:
            self.context.shares.sessions.close(self.session)
        self.prepare()
        self._end_step()
        self._is_awaited = True
        return self._frame or PENDING

    def _acknowledge(self, key: PartitionId, part: MessageStruct, is_renewal: bool) -> None:
        group, waiter = self.session.group, self.begin_step(self.on_acknowledged, key)
        try:
            topic, share = self.readable_topic(key), group.partitions.get(key)
            if share is None or not share.is_current or not share.is_loaded:
                group.led_partition(topic, key)
                raise UnknownTopicOrPartitionError("the group has acquired no records from this leader")
            share.acknowledge(part.acknowledgement_batches, self.session.owner, waiter, is_renewal=is_renewal)
        except KafkaError as error:
            waiter(error)

    def readable_topic(self, key: PartitionId) -> str:
        """Raises KafkaError."""
        topic = self.context.topics.name_of(key[0])
        if topic is None:
            raise UnknownTopicIdError("there is no topic with this id")
        self.context.authorizer.require(self.request, READ_TOPIC, topic)
        return topic

    # --- waiting for the share coordinator ---

    def begin_step(
        self, on_result: Callable[[PartitionId, KafkaError | None], None], key: PartitionId
    ) -> Callable[[KafkaError | None], None]:
        """Holds back `proceed` until the returned function is called."""

        def waiter(error: KafkaError | None) -> None:
            on_result(key, error)
            self._end_step()

        self._outstanding += 1
        return waiter

    def _end_step(self) -> None:
        self._outstanding -= 1
        if not self._outstanding:
            self.guarded(self.proceed)

    def guarded(self, step: Callable[[], None]) -> None:
        """Raises only within the handler. Later, other requests are completed after this one."""
        try:
            step()
        except Exception as error:
            if not self._is_awaited:
                raise
            fail_request(self.request, error)

    # --- the steps that ShareFetch replaces ---

    def on_acknowledged(self, key: PartitionId, error: KafkaError | None) -> None:
        self.report(key, error)

    def prepare(self) -> None:
        """May begin further steps."""

    def proceed(self) -> None:
        self.respond()

    # --- responding ---

    def report(self, key: PartitionId, error: KafkaError | None = None, field_prefix: str = "") -> MessageStruct:
        """The result of a partition, which is now part of the response."""
        topic_id, index = key
        result = self.results.get(key)
        if result is None:
            result = self.results[key] = self.RESPONSE.PartitionData(partition_index=index)
        if error is not None:
            for name, value in error_fields(error).items():
                setattr(result, field_prefix + name, value)
            if is_hinted(error):
                self._hints = self._hints or LeaderHints(self.context, self.request)
                hint = self._hints.of(self.context.topics.name_of(topic_id), index)
                result.current_leader.leader_id, result.current_leader.leader_epoch = hint or NOBODY
        return result

    def respond(self, throttle_time_ms: int = 0) -> None:
        topics: dict[bytes, list[MessageStruct]] = {}
        for (topic_id, _), result in self.results.items():
            topics.setdefault(topic_id, []).append(result)
        response = self.RESPONSE(
            throttle_time_ms=throttle_time_ms,
            acquisition_lock_timeout_ms=self.lock_ms,
            responses=[self.TOPIC(topic_id=topic_id, partitions=results) for topic_id, results in topics.items()],
        )
        for node_id, host, port, rack in () if self._hints is None else self._hints.endpoints.values():
            response.node_endpoints.append(response.NodeEndpoint(node_id=node_id, host=host, port=port, rack=rack))
        if self._is_awaited:
            self.request.complete(respond(self.request, response))
        else:
            self._frame = respond(self.request, response)
