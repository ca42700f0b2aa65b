"""The topics and times that groups read from the broker's metadata."""

from collections.abc import Mapping
from functools import lru_cache
from typing import TYPE_CHECKING

from kstore.cluster.image import GROUP_RESOURCE, TopicImage
from kstore.coordinator.group.config import Timing
from kstore.coordinator.group.decision_context import Metadata
from kstore.coordinator.group.group import Group
from kstore.coordinator.group.topics import NO_TOPICS, Topic, Topics
from kstore.model import ZERO_UUID
from kstore.server.config.server_config import ServerConfig
from kstore.server.groups.group_configs import timing

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext


class GroupMetadata(Metadata):
    """One for all shards of a broker."""

    def __init__(self, context: CoreContext) -> None:
        self._context = context
        self._source: Mapping[str, TopicImage] = {}
        self._topics = NO_TOPICS

    def topics(self) -> Topics:
        """The same object until a topic is created, deleted or gets more partitions. New leaders do not count."""
        source = self._context.topics.image.topics
        if source is not self._source:
            self._source = source
            by_name = {
                name: Topic(each.id, len(each.partitions)) for name, each in source.items() if each.id != ZERO_UUID
            }
            if by_name != self._topics.by_name:
                self._topics = Topics(by_name)
        return self._topics

    def timing(self, group: Group) -> Timing:
        own = self._context.topics.image.configs.get((GROUP_RESOURCE, group.group_id), {})
        return _timing(group.TYPE, tuple(own.items()), self._context.config)


@lru_cache(maxsize=64)
def _timing(group_type: str, configs: tuple[tuple[str, str], ...], config: ServerConfig) -> Timing:
    """Cached, because each heartbeat needs it."""
    return timing(group_type, dict(configs), config)
