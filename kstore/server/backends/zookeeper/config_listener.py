"""Topic, group and broker configurations of a cluster member, read from ZooKeeper.

They are read at startup, when the broker gets a replica of a new topic, and after every change, which a znode in
/config/changes announces. A read that fails with the session is retried until it succeeds. A znode that is missing or
damaged never brings the defaults back, because they may delete records (rule no-default-setting). Kafka:
ZkConfigManager.scala, ConfigHandler.scala, DynamicBrokerConfig.scala.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Callable, Container, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING

from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.zk import znodes
from kstore.cluster.zk.configs import Resource, changed_resource
from kstore.errors import CorruptMetadataError, SessionLostError
from kstore.log.topic_keys import KEEP_EVERYTHING
from kstore.model import TopicPartition
from kstore.server.backends.zookeeper.interfaces import ClusterBroker
from kstore.server.backends.zookeeper.registries.change_listener import RETRY_S, ChangeListener
from kstore.server.config.config_keys import without_secrets
from kstore.server.groups.group_configs import OFFSET_RESET
from kstore.server.metadata.catalog import configure_logs

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

# Retention waits if the settings have not been confirmed for this long (rule current-retention).
CURRENT_S = 10
SAFE_CONFIGS = {TOPIC_RESOURCE: KEEP_EVERYTHING, GROUP_RESOURCE: {OFFSET_RESET: "earliest"}}


class ConfigListener(ChangeListener[Resource]):
    """Keeps the configurations in the image up to date. `on_change` is called after each change."""

    _interval_s = CURRENT_S / 2

    def __init__(self, context: CoreContext, broker: ClusterBroker, on_change: Callable[[], None]) -> None:
        super().__init__(broker.session, [znodes.CONFIG_CHANGES], context.clock, context.start_task)
        self._context = context
        self._broker = broker
        self._on_change = on_change
        # Applies a changed configuration of this broker. `app` sets it.
        self.reconfigure_broker: Callable[[ClusterImage], None] = lambda _image: None
        # Resources whose last read failed.
        self._missing: set[Resource] = set()
        self._found_at_start: set[Resource] = set()
        self._reading: asyncio.Task[None] | None = None
        # Held from a read until its values are applied. A short read could overtake a long one, whose older values
        # would then stay.
        self._read_lock = asyncio.Lock()

    async def read_all(self, broker_id: int) -> None:
        """Reads all configurations into the image.

        To be called before the logs are loaded. Raises CorruptMetadataError, SessionLostError.
        """
        image = self._broker.image
        # No watch yet, because a change could not be applied without the logs.
        unread = [await each.read(watches=False) for each in self._directories]
        found = await self._broker.configs.all(broker_id)
        self._broker.image = image._replace(configs={resource: each for resource, each in found.items() if each})
        self._found_at_start = set(found)
        self._mark_read(unread)

    def on_logs_loaded(self) -> None:
        """Protects the logs of the topics that `read_all` has not found."""
        topics = {(TOPIC_RESOURCE, key.topic) for key in self._context.replicas.logs.logs}
        self._set({each: self._without_znode(each) for each in sorted(topics - self._found_at_start)})
        self._found_at_start = set()

    async def read_topics(self, names: Iterable[str]) -> None:
        """Reads the configurations of topics that are new to this broker, and waits for ZooKeeper if it has to."""
        wanted = [(TOPIC_RESOURCE, name) for name in names]
        while True:
            await self._reload(wanted, are_new=True)
            if not (wanted := [each for each in wanted if each in self._missing]) or self._broker.is_stopping:
                break
            await sleep(RETRY_S)
        for resource in wanted:
            self._keep_records(resource)

    async def refresh(self, resources: Sequence[Resource]) -> None:
        """Reads configurations without waiting for their notifications. Raises SessionLostError."""
        await self._broker.configs.sync()
        await self._reload(resources)
        if not self._missing.isdisjoint(resources):
            raise SessionLostError("a configuration was not read")

    @property
    def is_current(self) -> bool:
        """True if all changes that were notified `CURRENT_S` ago have taken effect."""
        return not self._missing and self.was_updated_within(CURRENT_S)

    def was_updated_within(self, seconds: float) -> bool:
        """True if ZooKeeper has answered requests that were sent in this time, and in the last `CURRENT_S`."""
        return asyncio.get_running_loop().time() < self._updated_s + min(seconds, CURRENT_S)

    @property
    def _is_stopped(self) -> bool:
        return self._broker.is_stopping

    async def _all_keys(self) -> Iterable[Resource]:
        own = (BROKER_RESOURCE, str(self._context.node_id))
        return [*await self._broker.configs.resources(), own, *self._broker.image.configs]

    def _changed_key(self, path: str, data: bytes) -> Resource | None:
        resource = changed_resource(path, data)
        if resource is not None and resource[0] == BROKER_RESOURCE:
            return resource if resource[1] in ("", str(self._context.node_id)) else None
        return resource

    async def _reload(self, resources: Iterable[Resource], *, are_new: bool = False) -> None:
        wanted = list(resources)
        if not wanted:
            return
        try:
            async with self._read_lock:
                stored = await self._broker.configs.read(wanted)
                configs: dict[Resource, Mapping[str, str]] = {key: found.configs for key, found in stored.items()}
                absent = [resource for resource, found in stored.items() if found.version < 0]
                for resource in absent if are_new else self._in_use(absent):
                    configs[resource] = self._without_znode(resource)
                self._set(configs)
            self._missing.difference_update(wanted)
        except SessionLostError as error:
            if not self._missing.issuperset(wanted):
                log.warning("configuration not read yet, resources=%s: %s", [name for _, name in wanted], error)
            self._missing.update(wanted)
            if self._reading is None:
                self._reading = self._context.start_task(self._read_missing())
        except CorruptMetadataError as error:
            if len(wanted) == 1:
                self._log_damage(error, "its last known values stay, and without any no record is deleted")
                self._missing.discard(wanted[0])
                self._keep_records(wanted[0])
            else:
                # Halve the list, so that a damaged znode does not keep the others from being read.
                await self._reload(wanted[: len(wanted) // 2], are_new=are_new)
                await self._reload(wanted[len(wanted) // 2 :], are_new=are_new)

    def _in_use(self, resources: list[Resource]) -> list[Resource]:
        """Leaves out the topics without logs here, because deleted topics have no znode either."""
        known = [each for each in resources if each[0] != TOPIC_RESOURCE and each in self._broker.image.configs]
        names = {name for kind, name in resources if kind == TOPIC_RESOURCE}
        here = names and names & {key.topic for key in self._context.replicas.logs.logs}
        return known + [(TOPIC_RESOURCE, name) for name in sorted(here)]

    def _without_znode(self, resource: Resource) -> Mapping[str, str]:
        """Kafka's tools and kstore write a znode for each topic, and remove none while its owner exists."""
        known, name = self._broker.image.configs.get(resource), resource[1] or "all brokers"
        if known is not None and known != KEEP_EVERYTHING:
            line = "configuration is missing in ZooKeeper, and its last values stay, resource=%s"
            self._rarely.log(resource, logging.WARNING, line, name)
            return known
        self._rarely.log(
            resource,
            logging.WARNING,
            "topic %s: ZooKeeper has no configuration, so no record is deleted. Set its configuration again (with"
            " remote.storage.enable if it was tiered), or move its directories out of log.dirs if the topic was"
            " deleted",
            name,
        )
        return KEEP_EVERYTHING

    def _keep_records(self, damaged: Resource) -> None:
        """A topic without known values deletes nothing, and a group skips nothing, because the znode may say so."""
        if damaged[0] in SAFE_CONFIGS and damaged not in self._broker.image.configs:
            self._set({damaged: SAFE_CONFIGS[damaged[0]]})

    async def _read_missing(self) -> None:
        try:
            while self._missing and not self._broker.is_stopping:
                await sleep(RETRY_S)
                await self._reload(list(self._missing))
        finally:
            self._reading = None

    def _set(self, configs: Mapping[Resource, Mapping[str, str]]) -> None:
        """Applies all changes together, because one visits all configurations and all logs."""
        image = self._broker.image
        changed = {resource: each for resource, each in configs.items() if image.configs.get(resource, {}) != each}
        if not changed:
            return
        merged = {resource: each for resource, each in {**image.configs, **changed}.items() if each}
        image = self._broker.image = image._replace(configs=merged)
        has_broker_change = any(kind == BROKER_RESOURCE for kind, _ in changed)
        if has_broker_change:
            self.reconfigure_broker(image)
        self._configure_logs(None if has_broker_change else {name for _, name in changed})
        for (kind, name), config in changed.items():
            shown = without_secrets(config) if kind == BROKER_RESOURCE else dict(config)
            log.info("configuration changed, resource=%s config=%s", name or "all brokers", shown)
        self._on_change()

    def _configure_logs(self, only_topics: Container[str] | None) -> None:
        context, topics = self._context, dict[str, list[TopicPartition]]()
        for key in context.replicas.logs.logs:
            if only_topics is None or key.topic in only_topics:
                topics.setdefault(key.topic, []).append(key)
        offline = len(context.replicas.offline)
        for topic, keys in topics.items():
            configure_logs(topic, keys, self._broker.image, context.config, context.replicas, context.effects)
        if len(context.replicas.offline) > offline:
            self._broker.on_log_dir_failure()
