"""The part of the topic catalog that all members of a cluster have: they ask the controller for new topics."""

import logging
import random
from abc import ABC
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

from kstore.cluster.image import BrokerImage, ClusterImage
from kstore.cluster.replica_assignment import Rotation
from kstore.cluster.topic_changes import Placement, TopicCreation, TopicSize
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import (
    NONE,
    BrokerUnreachableError,
    InvalidRequestError,
    TopicAlreadyExistsError,
    TopicAuthorizationError,
)
from kstore.errors.names import error_name
from kstore.model import ZERO_UUID
from kstore.protocol.messages.create_topics import CreateTopicsRequest, CreateTopicsResponse
from kstore.server.connections.connection import Connection
from kstore.server.metadata.catalog import Catalog
from kstore.server.metadata.member import Member

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

CREATE_TOPICS_VERSION = 7
TIMEOUT_MS = 30_000


class MemberTopics(Catalog, ABC):
    def __init__(self, context: CoreContext, member: Member) -> None:
        self._context = context
        self._member = member

    @property
    def image(self) -> ClusterImage:
        return self._member.image

    @property
    def brokers(self) -> Mapping[int, BrokerImage]:
        return self.image.brokers

    def automatic_size(self) -> TopicSize:
        """The size of a topic that is created because a client asked for it. -1 is the controller's default."""
        return TopicSize(-1, -1)

    def creation(self, image: ClusterImage) -> TopicCreation:
        config = self._context.config
        defaults = TopicSize(config.num_partitions, self.default_replication_factor(config))
        return TopicCreation(image, self.placement(), defaults)

    def placement(self) -> Placement:
        """Places new partitions on all live brokers.

        A new topic starts at a random one, so that they do not all have their first partition on the same broker.
        """
        brokers = self.brokers
        count = max(len(brokers), 1)
        return Placement(
            sorted(brokers),
            lambda _broker: ZERO_UUID,
            racks={id: broker.rack for id, broker in brokers.items() if broker.rack},
            rotation=lambda: Rotation(random.randrange(count), random.randrange(count)),
        )

    async def auto_create(self, names: Sequence[str], client: Connection | None = None) -> None:
        size = self.automatic_size()
        await self._ask_controller(
            [
                CreateTopicsRequest.CreatableTopic(
                    name=name, num_partitions=size.partitions, replication_factor=size.replication_factor
                )
                for name in dict.fromkeys(names)
            ],
            client,
        )

    async def create_elsewhere(self, name: str, counts: TopicSize, configs: Mapping[str, str]) -> None:
        await self._ask_controller(
            [
                CreateTopicsRequest.CreatableTopic(
                    name=name,
                    num_partitions=counts.partitions,
                    replication_factor=counts.replication_factor,
                    configs=[
                        CreateTopicsRequest.CreatableTopicConfig(name=key, value=value)
                        for key, value in configs.items()
                    ],
                )
            ]
        )

    async def _send(self, request: CreateTopicsRequest, client: Connection | None) -> CreateTopicsResponse:
        return await self._member.ask_controller(request, CREATE_TOPICS_VERSION, timeout_ms=TIMEOUT_MS)

    async def _ask_controller(
        self, topics: list[CreateTopicsRequest.CreatableTopic], client: Connection | None = None
    ) -> None:
        if not topics:
            return
        request = CreateTopicsRequest(topics=topics, timeout_ms=TIMEOUT_MS)
        try:
            response = await self._send(request, client)
        except (BrokerUnreachableError, InvalidRequestError) as error:
            log.info("topics not created yet: %s", error)
            return
        if any(topic.error_code == TopicAuthorizationError.code for topic in response.topics):
            log.warning("topics not created, error=TOPIC_AUTHORIZATION_FAILED: brokers need Create on the cluster")
        for topic in response.topics:
            if topic.error_code not in (NONE, TopicAlreadyExistsError.code, TopicAuthorizationError.code):
                name = error_name(topic.error_code)
                rarely.log(
                    name, logging.INFO, "topic %s not created, error=%s: %s", topic.name, name, topic.error_message
                )
