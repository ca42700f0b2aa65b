"""Configurations of topics, groups and brokers in ZooKeeper. Every broker may change them.

A write succeeds only if the znode still has the version that was read. In the same transaction it adds a change
notification, which all brokers watch.

Kafka: AdminZkClient.changeEntityConfig, ZkConfigManager.scala, ZkNodeChangeNotificationListener.scala.
"""

from collections.abc import Iterable, Mapping
from typing import NamedTuple
from urllib.parse import quote, unquote

from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE
from kstore.cluster.topic_names import LEGAL
from kstore.cluster.zk import znodes
from kstore.cluster.zk.session import Check, Create, Operation, OperationFailed, SetData, ZkSession
from kstore.errors import UnknownTopicOrPartitionError

# The znode of the defaults for all brokers (ConfigEntityName.DEFAULT).
ALL_BROKERS = "<default>"

Resource = tuple[int, str]


class StoredConfig(NamedTuple):
    configs: dict[str, str]
    version: int = -1  # of the znode; -1 if it does not exist


class ConfigZnodes:
    def __init__(self, session: ZkSession) -> None:
        self._session = session

    async def all(self, broker_id: int) -> dict[Resource, dict[str, str]]:
        """The stored configurations of all topics, of all brokers and of this one. Raises CorruptMetadataError."""
        stored = await self.read([*await self.resources(), (BROKER_RESOURCE, str(broker_id))])
        return {resource: found.configs for resource, found in stored.items() if found.version >= 0}

    async def resources(self) -> list[Resource]:
        """All topics, the groups with a configuration, and the defaults for all brokers."""
        names = await self._session.children(znodes.CONFIG_TOPICS)
        groups = [(GROUP_RESOURCE, unquote(name)) for name in await self._session.children(znodes.CONFIG_GROUPS)]
        return [*((TOPIC_RESOURCE, name) for name in names), *groups, (BROKER_RESOURCE, "")]

    async def sync(self) -> None:
        await self._session.sync(znodes.CONFIG_CHANGES)

    async def read(self, resources: Iterable[Resource]) -> dict[Resource, StoredConfig]:
        """Reads the configurations of these resources, with their znode versions.

        Raises CorruptMetadataError, SessionLostError.
        """
        found = dict.fromkeys(resources, StoredConfig({}))
        found |= await self._read_existing([resource for resource in found if _may_exist(resource)])
        absent = [each for each in found if each[0] == TOPIC_RESOURCE and found[each].version < 0 and _may_exist(each)]
        if absent:
            await self.sync()  # The topics may be too new for this session's server.
            found |= await self._read_existing(absent)
        return found

    async def _read_existing(self, resources: list[Resource]) -> dict[Resource, StoredConfig]:
        found_znodes = await self._session.get_all([path_of(resource) for resource in resources])
        return {
            resource: StoredConfig(znodes.parse_config(path_of(resource), znode.data), znode.version)
            for resource, znode in zip(resources, found_znodes, strict=True)
            if znode is not None
        }

    async def write(self, resource: Resource, configs: Mapping[str, str], version: int) -> bool:
        """Writes a configuration and notifies all brokers, in one transaction. Returns False if the znode's version has
        changed. Raises UnknownTopicOrPartitionError for a deleted topic."""
        path, data = path_of(resource), znodes.config_json(configs)
        change: Operation = Create(path, data) if version < 0 else SetData(path, data, version)
        operations = [
            change,
            Create(znodes.CHANGE_PREFIX, znodes.config_change_json(_entity(resource)), sequential=True),
        ]
        kind, name = resource
        if kind == TOPIC_RESOURCE:
            operations.append(Check(znodes.topic(name), -1))
        elif kind == GROUP_RESOURCE and version < 0:
            await self._session.create(znodes.CONFIG_GROUPS)
        done = await self._session.multi(operations)
        if isinstance(done, OperationFailed) and done.number == 2:
            raise UnknownTopicOrPartitionError(f"there is no topic {name!r}")
        return not isinstance(done, OperationFailed)

    async def topic_exists(self, name: str) -> bool:
        return _may_exist((TOPIC_RESOURCE, name)) and await self._session.exists(znodes.topic(name))


def _may_exist(resource: Resource) -> bool:
    """True if the name is valid in a znode path."""
    kind, name = resource
    if kind == TOPIC_RESOURCE:
        return bool(name) and name not in (".", "..") and LEGAL.issuperset(name)
    if kind == GROUP_RESOURCE:
        return bool(name)
    return kind == BROKER_RESOURCE and (not name or (name.isascii() and name.isdecimal()))


def _entity(resource: Resource) -> str:
    kind, name = resource
    if kind == GROUP_RESOURCE:
        return "groups/" + quote(name, safe="").replace(".", "%2E")  # "." and ".." are not valid znode names
    return f"topics/{name}" if kind == TOPIC_RESOURCE else f"brokers/{name or ALL_BROKERS}"


def path_of(resource: Resource) -> str:
    return f"/config/{_entity(resource)}"


def changed_resource(path: str, data: bytes) -> Resource | None:
    """The resource that a change notification is about, or None for another type. Raises CorruptMetadataError."""
    kind, _, name = znodes.parse_config_change(path, data).partition("/")
    if kind == "topics":
        return TOPIC_RESOURCE, name
    if kind == "groups":
        return GROUP_RESOURCE, unquote(name)
    if kind == "brokers":
        return BROKER_RESOURCE, "" if name == ALL_BROKERS else name
    return None
