"""The quotas of a cluster, in ZooKeeper. Every broker may change them, and has a copy in memory.

A damaged or unreadable znode is logged and does not stop the start, because the broker is safe without its quota.
"""

from collections.abc import Iterable, Mapping

from kstore.clock import Clock
from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.keys import QuotaChanges, QuotaValues
from kstore.cluster.zk import znodes
from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.cluster.zk.registries import quota_znodes
from kstore.cluster.zk.session import ZkSession
from kstore.errors import CorruptMetadataError, KafkaError, RequestTimedOutError
from kstore.errors.frames import drop_frames
from kstore.server.backends.zookeeper.registries.change_listener import StartTask
from kstore.server.backends.zookeeper.registries.znode_mirror import ZnodeMirror
from kstore.server.quotas.client_quotas import ClientQuotas


class ZooKeeperQuotas(ZnodeMirror[Entity, QuotaValues]):
    def __init__(self, session: ZkSession, quotas: ClientQuotas, clock: Clock, start_task: StartTask) -> None:
        super().__init__(session, [znodes.CONFIG_CHANGES], clock, start_task)
        self._quotas = quotas
        self._znodes = quota_znodes.QuotaZnodes(session)

    def check(self, entity: Entity) -> None:
        quota_znodes.check_names(entity)

    async def change(self, changes: Mapping[Entity, QuotaChanges]) -> Mapping[Entity, KafkaError]:
        failures = {}
        for entity in changes:
            try:
                async with zookeeper_call():
                    await self._znodes.change(entity, changes[entity])
            except RequestTimedOutError:
                raise  # give up, because each further entity would wait as long
            except KafkaError as error:
                failures[entity] = drop_frames(error)
        await self.refresh()
        return failures

    async def _all_keys(self) -> Iterable[Entity]:
        try:
            return [*await self._znodes.entities(), *self._quotas.values]
        except CorruptMetadataError as error:
            self._log_damage(error, "stored quotas may not be in force")
            return list(self._quotas.values)

    def _changed_key(self, path: str, data: bytes) -> Entity | None:
        return quota_znodes.parse_entity(znodes.parse_config_change(path, data))

    async def _read(self, key: Entity) -> QuotaValues:
        try:
            return await self._znodes.read(key)
        except CorruptMetadataError as error:
            self._log_damage(error, "its last valid quotas stay in force")
            return self._quotas.values.get(key, {})

    def _apply(self, key: Entity, value: QuotaValues) -> None:
        self._quotas.replace(key, value)
