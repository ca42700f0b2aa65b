"""The topic catalog under KRaft controllers. It is only read, and topics that this broker needs are requested."""

from collections.abc import Sequence

from kstore.cluster.image import ClusterImage
from kstore.cluster.topic_changes import TopicSize
from kstore.errors import NotControllerError
from kstore.server.backends.kraft.stores import ONLY_CONTROLLERS
from kstore.server.metadata.catalog import Decision
from kstore.server.replication.member_topics import MemberTopics


class KraftTopics(MemberTopics):
    async def change(self, decide: Decision) -> ClusterImage:
        raise NotControllerError(ONLY_CONTROLLERS)

    async def change_configs(self, resources: Sequence[tuple[int, str]], decide: Decision) -> None:
        raise NotControllerError(ONLY_CONTROLLERS)

    async def image_with_configs(self, resources: Sequence[tuple[int, str]]) -> ClusterImage:
        return self.image

    def automatic_size(self) -> TopicSize:
        """The controller's defaults count, unless this broker sets the keys (DefaultAutoTopicCreationManager)."""
        config = self._context.config
        keys = ("num.partitions", "default.replication.factor")
        return TopicSize(*(config.value(key) if config.is_set(key) else -1 for key in keys))
