"""Writes the metadata of a standalone broker into an unused path of ZooKeeper, for `kstore cluster join`.

A mark reserves the path first, and the cluster's id replaces that mark last. No broker starts in between, so the
znodes can be written in any order, and again after an interruption.
"""

from collections import defaultdict
from collections.abc import Iterator, Mapping
from enum import Enum, auto
from itertools import groupby

from kstore.cluster.access.records import StoredUsers, stored_acls
from kstore.cluster.access.rules import group_by_pattern
from kstore.cluster.image import BROKER_RESOURCE, GROUP_RESOURCE, TOPIC_RESOURCE, ClusterImage
from kstore.cluster.quotas.entity import Entity
from kstore.cluster.quotas.records import stored_quotas
from kstore.cluster.zk import configs, znodes
from kstore.cluster.zk.cluster_znodes import ClusterZnodes, assignment_of
from kstore.cluster.zk.open_znodes import CLUSTER_ROOTS
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.registries import acl_znodes, quota_znodes
from kstore.cluster.zk.registries.user_znodes import format_credential
from kstore.cluster.zk.session import Create, Delete, Operation, OperationFailed, ZkSession
from kstore.errors import ConfigError, InvalidRequestError

# A request may have 1 MiB (jute.maxbuffer), and also contains the path and the ACL.
MAX_ZNODE_BYTES = 1_000_000
NO_BROKER = -1


class Stage(Enum):
    UNUSED = auto()
    # It has this broker's mark, and perhaps some of its znodes.
    BEGUN = auto()
    COMPLETE = auto()


def znodes_of(image: ClusterImage) -> dict[str, bytes]:
    """The znodes that describe the same cluster. Raises ConfigError with all that ZooKeeper cannot hold."""
    faults: list[str] = []
    found = dict(_topics(image))
    for resource, values in image.configs.items():
        if resource[0] in (BROKER_RESOURCE, GROUP_RESOURCE) and values:
            found[configs.path_of(resource)] = znodes.config_json(values)
    for pattern, acls in group_by_pattern(acl for _, acl in stored_acls(image)).items():
        if acl_znodes.INVALID_NAME.search(pattern.name):
            faults.append(f"the ACLs of the {pattern.resource_type.label} {pattern.name!r:.100}, because of its name")
        found[acl_znodes.path_of(pattern)] = acl_znodes.acls_json(acls)
    for entity, values in _users_and_quotas(image).items():
        try:
            quota_znodes.check_names(entity)
        except InvalidRequestError as error:
            faults.append(f"a user or a quota: {error}")
        found[f"/config/{quota_znodes.entity_path(entity)}"] = znodes.config_json(values)
    faults += [f"the {len(data):,} bytes of {path}" for path, data in found.items() if len(data) > MAX_ZNODE_BYTES]
    if faults:
        raise ConfigError("\n".join(f"ZooKeeper cannot hold {each}" for each in faults))
    return found


def _topics(image: ClusterImage) -> Iterator[tuple[str, bytes]]:
    for name, topic in image.topics.items():
        yield configs.path_of((TOPIC_RESOURCE, name)), znodes.config_json(image.topic_config(name))
        yield znodes.topic(name), znodes.topic_json(assignment_of(topic))
        yield znodes.partitions(name), b""
        for index, partition in topic.partitions.items():
            yield znodes.partition(name, index), b""
            yield znodes.state(name, index), znodes.state_json(partition._replace(controller_epoch=0))


def _users_and_quotas(image: ClusterImage) -> Mapping[Entity, Mapping[str, str]]:
    """The znode of a user has both its credentials and its quotas."""
    found: defaultdict[Entity, dict[str, str]] = defaultdict(dict)
    for user, credentials in StoredUsers().of(image).items():
        found[Entity(user=user)] |= {mechanism: format_credential(each) for mechanism, each in credentials.items()}
    for entity, values in stored_quotas(image).items():
        found[entity] |= {key: quota_znodes.format_value(key, value) for key, value in values.items()}
    return found


class Joining:
    """Its methods raise ConfigError, CorruptMetadataError and SessionLostError."""

    def __init__(self, session: ZkSession, cluster_id: str, version: str) -> None:
        """Equal `version`s mean equal znodes with equal ACLs."""
        self._session = session
        self._cluster_id = cluster_id
        self._mark = f"{cluster_id} {version}".encode()

    async def stage(self) -> Stage:
        """Raises ConfigError if the path belongs to another cluster."""
        await self._session.sync("/")
        if (found_id := await ClusterZnodes(self._session).stored_cluster_id()) == self._cluster_id:
            return Stage.COMPLETE
        mark = await self._session.get(znodes.JOINING)
        if mark is not None and mark.data == self._mark:
            return Stage.BEGUN
        used = [path for path in CLUSTER_ROOTS if await self._session.exists(path)]
        if used or not (mark is None or mark.data.startswith(f"{self._cluster_id} ".encode())):
            content = f"cluster {found_id}" if found_id else f"the znode {(*used, znodes.JOINING)[0]}"
            raise ConfigError(
                f"zookeeper.connect leads to a path that already has {content}. Name an unused path at its end, such"
                " as /kstore, and start no other broker there before this command has finished"
            )
        return Stage.UNUSED

    async def begin(self) -> None:
        """It replaces the mark of an attempt that has written nothing else."""
        old = await self._session.get(znodes.JOINING) if await self.stage() is Stage.UNUSED else None
        removals = [] if old is None else [Delete(znodes.JOINING, old.version)]
        await self._session.multi([*removals, Create(znodes.JOINING, self._mark)])
        if await self.stage() is not Stage.BEGUN:
            raise ConfigError("another process is using the path of zookeeper.connect")

    async def complete(self, content: Mapping[str, bytes], next_producer_id: int) -> None:
        session = self._session
        await ClusterZnodes(session).prepare()
        await acl_znodes.AclZnodes(session).prepare()
        # A parent comes first, because a child would create it without its data.
        for _, paths in groupby(sorted(content, key=_depth), _depth):
            await pipelined(lambda path: session.create(path, content[path]), paths)
        if next_producer_id:
            await session.set(znodes.PRODUCER_IDS, znodes.producer_ids_json(NO_BROKER, 0, next_producer_id - 1), -1)
        await session.create(znodes.CLUSTER_ID.rpartition("/")[0])
        cluster_id = znodes.cluster_id_json(self._cluster_id)
        last: list[Operation] = [Create(znodes.CLUSTER_ID, cluster_id), Delete(znodes.JOINING, -1)]
        if isinstance(await session.multi(last), OperationFailed) and await self.stage() is not Stage.COMPLETE:
            raise ConfigError(f"another process has removed the znode {znodes.JOINING}")


def _depth(path: str) -> int:
    return path.count("/")
