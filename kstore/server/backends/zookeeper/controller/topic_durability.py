"""How many copies of an acknowledged record each topic guarantees, and which topics allow unclean elections.

Both are read from ZooKeeper at each election, because a configuration may have just changed
(PartitionStateMachine.collectUncleanLeaderElectionState).
"""

import logging
from collections.abc import Callable, Iterable, Mapping

from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.zk.configs import ConfigZnodes
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.znodes import INT32_MAX
from kstore.common.config_def import KeyValue
from kstore.errors import CorruptMetadataError, InvalidConfigError
from kstore.log.topic_keys import TOPIC_KEYS
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)


UNCLEAN = "unclean.leader.election.enable"
MIN_ISR = "min.insync.replicas"


class TopicDurability:
    """Reads the topic settings that elections depend on.

    `config` returns the current configuration of this broker, which has the defaults. It may change at run time.
    """

    def __init__(self, config: Callable[[], ServerConfig], configs: ConfigZnodes) -> None:
        self._config = config
        self._configs = configs

    async def topics_allowing_unclean(self, names: Iterable[str]) -> frozenset[str]:
        """The topics among `names` that allow unclean elections. Raises SessionLostError."""
        topics = list(names)
        allowed = await pipelined(lambda name: self._read(name, self._allows_unclean, damaged=False), topics)
        return frozenset(name for name, is_allowed in zip(topics, allowed, strict=True) if is_allowed)

    async def guaranteed_copies(self, names: Iterable[str]) -> dict[str, int]:
        """min.insync.replicas by topic, and 0 for topics that allow unclean elections. Raises SessionLostError."""
        topics = list(names)
        copies = await pipelined(lambda name: self._read(name, self._guaranteed, damaged=INT32_MAX), topics)
        return dict(zip(topics, copies, strict=True))

    async def _read[Value](self, name: str, evaluate: Callable[[Mapping[str, str]], Value], *, damaged: Value) -> Value:
        """Evaluates a topic's configuration. `damaged` is the safe value if it cannot be read."""
        resource = (TOPIC_RESOURCE, name)
        try:
            stored = await self._configs.read([resource])
            return evaluate(stored[resource].configs)
        except (CorruptMetadataError, InvalidConfigError) as error:
            log.error("topic %s: only ISR members may lead, because its configuration is damaged: %s", name, error)
            return damaged

    def _allows_unclean(self, overrides: Mapping[str, str]) -> bool:
        """True if a topic with these overrides allows unclean elections. Raises InvalidConfigError."""
        return bool(self._value(overrides, UNCLEAN))

    def _guaranteed(self, overrides: Mapping[str, str]) -> int:
        """The topic's min.insync.replicas, or 0 if it allows unclean elections. Raises InvalidConfigError."""
        return 0 if self._allows_unclean(overrides) else int(self._value(overrides, MIN_ISR))

    def _value(self, overrides: Mapping[str, str], name: str) -> KeyValue:
        if name in overrides:
            return TOPIC_KEYS[name].parse(overrides[name])
        return getattr(self._config().default_log_config, name.replace(".", "_"))
