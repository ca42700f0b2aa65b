"""The internal topics of the coordinators, and their creation with the first request."""

import logging
from asyncio.tasks import sleep
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple

from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import TopicSize
from kstore.errors import InvalidReplicationFactorError, NotControllerError, PartlyRefusedError
from kstore.protocol.schema import Message

if TYPE_CHECKING:
    from kstore.server.config.server_config import ServerConfig
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

# How long a request waits for the first leaders of a new topic. It holds up its connection meanwhile.
FIRST_LEADERS_S = 10.0
POLL_S = 0.02
# The request for the topic is repeated, because it is lost if there is no controller at that moment.
RETRY_S = 1.0


class InternalTopic(NamedTuple):
    name: str
    partition_count: Callable[[ServerConfig], int]
    replication_factor: Callable[[ServerConfig], int]
    replication_factor_key: str
    configs: Callable[[ServerConfig], Mapping[str, str]]


def missing_brokers_text(context: CoreContext, topic: InternalTopic) -> str | None:
    """Says that too few brokers are running to create the topic. None if there are enough, or if it exists."""
    brokers, factor = len(context.backend.live_brokers), _replication_factor(context, topic)
    if brokers >= factor or topic.name in context.topics.image.topics:
        return None
    return f"{topic.replication_factor_key} is {factor}, but the number of running brokers is {brokers}"


async def create_internal_topic(context: CoreContext, topic: InternalTopic, is_stopping: Callable[[], bool]) -> None:
    """Creates the topic if it does not exist, and waits until this broker knows it. Raises KafkaError.

    The controller responds before its metadata arrives, above all if another broker has asked first. librdkafka hangs
    in a transaction if it is refused a coordinator three times meanwhile (librdkafka issue 5456).
    """
    size = TopicSize(topic.partition_count(context.config), _replication_factor(context, topic))
    loop = context.loop
    next_attempt_s, deadline_s = loop.time(), loop.time() + FIRST_LEADERS_S
    while loop.time() < deadline_s and not is_stopping():
        if loop.time() >= next_attempt_s:
            await _request_creation(context, topic, size)
            next_attempt_s = loop.time() + RETRY_S
        is_refused = len(context.backend.live_brokers) < size.replication_factor
        if is_refused or topic.name in context.topics.image.topics:
            return
        await sleep(POLL_S)


async def _request_creation(context: CoreContext, topic: InternalTopic, size: TopicSize) -> None:
    try:
        await create_topic(context, topic.name, size, dict(topic.configs(context.config)))
    except InvalidReplicationFactorError as error:
        log.warning("%s cannot be created, %s: %s", topic.name, topic.replication_factor_key, error)
        raise


async def create_topic(context: CoreContext, name: str, size: TopicSize, configs: dict[str, str]) -> None:
    """Creates a topic for the broker's own use, if it does not exist. Raises KafkaError."""

    def decide(image: ClusterImage) -> list[Message]:
        if name in image.topics:
            return []
        creation = context.topics.creation(image)
        creation.add(name, size, assignments={}, configs=configs)
        return creation.records

    try:
        await context.topics.change(decide)
    except NotControllerError:
        await context.topics.create_elsewhere(name, size, configs)
    except PartlyRefusedError as error:
        log.info("another broker has created the topic: %s", error)


def _replication_factor(context: CoreContext, topic: InternalTopic) -> int:
    """On a single broker, Kafka's default of 3 would prevent the topic, so a smaller factor is used unless the key is
    set. A cluster waits until it has enough brokers (KIP-115), because a topic created by the first one alone would
    keep one replica."""
    factor = topic.replication_factor(context.config)
    if context.backend.has_other_brokers or context.config.is_set(topic.replication_factor_key):
        return factor
    return min(factor, len(context.topics.placement().brokers))
