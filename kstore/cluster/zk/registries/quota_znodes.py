"""Quotas in ZooKeeper (ZkAdminManager.alterClientQuotas, AdminZkClient.changeEntityConfig).

    /config/users/alice                {"version":1,"config":{"producer_byte_rate":"1000000"}}
    /config/users/alice/clients/app
    /config/clients/<default>
    /config/ips/10.0.0.1

The znode of a user also has the SCRAM credentials. They are kept, and error messages never quote a znode's content.
"""

import asyncio
from urllib.parse import unquote

from kstore.cluster.quotas.entity import ABSENT, DEFAULT, Entity
from kstore.cluster.quotas.keys import LARGEST, QuotaChanges, keys_of, with_changes
from kstore.cluster.zk import znodes
from kstore.cluster.zk.pipeline import pipelined
from kstore.cluster.zk.registries.notified_update import update_and_notify
from kstore.cluster.zk.registries.user_znodes import INVALID_NAMES, encode_name, parse_secret_config
from kstore.cluster.zk.session import Create, Delete, OperationFailed, ZkSession
from kstore.errors import CorruptMetadataError, InvalidRequestError

DEFAULT_NAME = "<default>"


class QuotaZnodes:
    """Reads and writes the quotas in ZooKeeper. All methods raise SessionLostError, CorruptMetadataError."""

    def __init__(self, session: ZkSession) -> None:
        self._session = session

    async def entities(self) -> list[Entity]:
        """All entities that have a znode. It may have no quota."""
        users, clients, ips = await asyncio.gather(*map(self._children, ("users", "clients", "ips")))
        users_clients = await pipelined(self._children, [f"{user}/clients" for user in users])
        paths = [*users, *clients, *ips, *(path for children in users_clients for path in children)]
        return [entity for path in paths if (entity := parse_entity(path)) is not None]

    async def _children(self, entity_path: str) -> list[str]:
        return [f"{entity_path}/{name}" for name in await self._session.children(f"/config/{entity_path}")]

    async def read(self, entity: Entity) -> dict[str, float]:
        path = f"/config/{entity_path(entity)}"
        znode = await self._session.get(path)
        config = parse_secret_config(path, znode.data if znode else b"")
        try:
            return {key: float(config[key]) for key in keys_of(entity) if key in config}
        except ValueError:
            raise CorruptMetadataError(f"znode {path} holds a quota that is not a number") from None

    async def change(self, entity: Entity, changes: QuotaChanges) -> None:
        """Changes the quotas of an entity after `check_names`, and notifies all brokers. Raises KafkaError."""
        path = f"/config/{entity_path(entity)}"
        texts = {key: format_value(key, value) for key, value in with_changes({}, changes).items()}
        if not texts and not await self._session.exists(path):
            return

        def changed(data: bytes) -> bytes:
            kept = {key: text for key, text in parse_secret_config(path, data).items() if key not in changes}
            return znodes.config_json(kept | texts)

        notification = Create(znodes.CHANGE_PREFIX, znodes.config_change_json(entity_path(entity)), sequential=True)
        await update_and_notify(self._session, path, changed, notification)
        if not texts:
            await self._delete_if_empty(path)

    async def _delete_if_empty(self, path: str) -> None:
        """Deletes a znode without a configuration and without children, and then such parents below /config/TYPE."""
        while path not in znodes.PERSISTENT:
            znode = await self._session.get(path)
            if znode is None or parse_secret_config(path, znode.data):
                return
            if isinstance(await self._session.multi([Delete(path, znode.version)]), OperationFailed):
                return
            path = path.rpartition("/")[0]


def check_names(entity: Entity) -> None:
    """Raises InvalidRequestError if the entity can have no znode."""
    for entity_type, name in entity.parts.items():
        if name in INVALID_NAMES:
            raise InvalidRequestError(f"{entity_type} {name!r} is not a valid znode name")
    # Kafka looks up the name of the znode without decoding it, and does not start if that fails (IpConfigHandler).
    if entity.ip and encode_name(entity.ip) != entity.ip:
        raise InvalidRequestError(f"with ZooKeeper an ip is an IPv4 address or a host name, not {entity.ip!r:.100}")


def entity_path(entity: Entity) -> str:
    """The path below /config, as a change notification has it."""
    names = {"users": entity.user, "clients": entity.client_id, "ips": entity.ip}
    return "/".join(
        f"{directory}/{DEFAULT_NAME if name is None else encode_name(name)}"
        for directory, name in names.items()
        if name != ABSENT
    )


def parse_entity(path: str) -> Entity | None:
    """The entity with this path below /config; None for another path, such as that of a topic."""
    words = path.split("/")
    if any(word in INVALID_NAMES for word in map(unquote, words)):
        return None
    match words:
        case ["users", user]:
            return Entity(user=_decode_name(user))
        case ["users", user, "clients", client_id]:
            return Entity(user=_decode_name(user), client_id=_decode_name(client_id))
        case ["clients", client_id]:
            return Entity(client_id=_decode_name(client_id))
        case ["ips", ip]:
            return Entity(ip=_decode_name(ip))
    return None


def _decode_name(name: str) -> str | None:
    return DEFAULT if name == DEFAULT_NAME else unquote(name)


def format_value(key: str, value: float) -> str:
    # Kafka fails on a whole number that is written with a fraction.
    return str(min(int(value), LARGEST[key])) if key in LARGEST else repr(value)
