"""The topic catalog under KRaft controllers. It is only read, and topics that this broker needs are requested."""

from collections.abc import Sequence

from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import TopicSize
from kstore.errors import BrokerUnreachableError, NotControllerError, RequestTimedOutError
from kstore.errors.names import error_name
from kstore.protocol.headers import encode_request_header
from kstore.protocol.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kstore.server.backends.kraft import envelope
from kstore.server.backends.kraft.member import KraftMember
from kstore.server.backends.kraft.registries import ONLY_CONTROLLERS
from kstore.server.connections.connection import Connection
from kstore.server.metadata.catalog import Decision
from kstore.server.replication.member_topics import CREATE_TOPICS_VERSION, TIMEOUT_MS, MemberTopics

# The correlation id, and no tagged fields.
RESPONSE_HEADER_BYTES = 5


class KraftTopics(MemberTopics):
    _member: KraftMember

    async def change(self, decide: Decision) -> ClusterImage:
        raise NotControllerError(ONLY_CONTROLLERS)

    async def change_configs(self, resources: Sequence[tuple[int, str]], decide: Decision) -> None:
        raise NotControllerError(ONLY_CONTROLLERS)

    async def image_with_configs(self, resources: Sequence[tuple[int, str]]) -> ClusterImage:
        return self.image

    async def refresh_configs(self, resources: Sequence[tuple[int, str]]) -> None:
        try:
            await self._member.read_committed_metadata()
        except BrokerUnreachableError as error:
            raise RequestTimedOutError(str(error)) from None

    def automatic_size(self) -> TopicSize:
        """The controller's defaults count, unless this broker sets the keys (DefaultAutoTopicCreationManager)."""
        config = self._context.config
        keys = ("num.partitions", "default.replication.factor")
        return TopicSize(*(config.value(key) if config.is_set(key) else -1 for key in keys))

    async def _send(self, request: CreateTopicsRequest, client: Connection | None) -> CreateTopicsResponse:
        """A topic for a client is created with its permissions, so that brokers need no right to create topics."""
        if client is None:
            return await super()._send(request, client)
        header = encode_request_header(request.api_key, CREATE_TOPICS_VERSION, 0, client.client_id)
        wrapped = envelope.envelope(client, header + request.encode(CREATE_TOPICS_VERSION))
        response = await self._member.ask_controller(wrapped, envelope.VERSION, timeout_ms=TIMEOUT_MS)
        if response.error_code:
            raise BrokerUnreachableError(f"the controller refuses the request with {error_name(response.error_code)}")
        data = bytes(response.response_data or b"")
        return CreateTopicsResponse.decode(data, RESPONSE_HEADER_BYTES, len(data), CREATE_TOPICS_VERSION)
