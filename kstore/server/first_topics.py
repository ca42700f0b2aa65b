"""`--create-topic`: topics that the broker creates at its start, unless they exist."""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Mapping

from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import TopicSize
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ConfigError, KafkaError, NotControllerError
from kstore.protocol.schema import Message
from kstore.server.context import Context

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

RETRY_S = 0.5


async def begin_first_topics(context: Context, topics: Mapping[str, TopicSize]) -> asyncio.Task[None] | None:
    """A broker on its own has the topics afterwards, or raises ConfigError.

    A member of a cluster returns a task, because it may have to wait for more brokers.
    """
    # No client may create them with another size meanwhile.
    context.topics.being_created.update(topics)
    if context.config.is_in_cluster:
        return context.loop.create_task(_create_all(context, topics, is_alone=False))
    await _create_all(context, topics, is_alone=True)
    return None


async def _create_all(context: Context, topics: Mapping[str, TopicSize], *, is_alone: bool) -> None:
    try:
        for name, size in topics.items():
            if (found := context.topics.image.topics.get(name)) and size.partitions not in (-1, len(found.partitions)):
                log.warning("--create-topic: topic %s exists, and keeps its %d partitions", name, len(found.partitions))
        missing = list(topics)
        while missing := [name for name in missing if name not in context.topics.image.topics]:
            context.topics.being_created.difference_update(topics.keys() - missing)
            for name in missing:
                try:
                    await _create(context, name, topics[name])
                except KafkaError as error:
                    if is_alone:
                        raise ConfigError(f"--create-topic {name}: {error}") from None
                    rarely.log(name, logging.WARNING, "--create-topic: topic %s not created yet: %s", name, error)
            if not is_alone:
                await sleep(RETRY_S)
    finally:
        context.topics.being_created.difference_update(topics)


async def _create(context: Context, name: str, size: TopicSize) -> None:
    def decide(image: ClusterImage) -> list[Message]:
        creation = context.topics.creation(image)
        if name not in image.topics:
            creation.check_name(name)
            creation.add(name, size, assignments={}, configs={})
        return creation.records

    try:
        await context.topics.change(decide)
    except NotControllerError:
        await context.topics.create_elsewhere(name, size, {})
