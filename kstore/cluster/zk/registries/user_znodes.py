"""SCRAM credentials in ZooKeeper (ScramCredentialUtils.java, Sanitizer.java).

    /config/users/alice   {"version":1,"config":{"SCRAM-SHA-512":"salt=...,stored_key=...,server_key=...,iterations=N"}}

Other keys of a user, such as quotas, are kept. Error messages never quote the content of these znodes.
"""

from base64 import b64decode, b64encode
from urllib.parse import quote, unquote

from kstore.cluster.access.users import MECHANISM_IDS, CredentialChanges, Credentials, check_changes
from kstore.cluster.zk import znodes
from kstore.cluster.zk.registries.notified_update import update_and_notify
from kstore.cluster.zk.session import Create, ZkSession
from kstore.errors import CorruptMetadataError, UnacceptableCredentialError
from kstore.security.scram_credential import ScramCredential

USERS = "/config/users"
BINARY_FIELDS = ("salt", "stored_key", "server_key")
INVALID_NAMES = ("", ".", "..")


class UserZnodes:
    """Reads and writes the SCRAM credentials in ZooKeeper. All methods raise SessionLostError."""

    def __init__(self, session: ZkSession) -> None:
        self._session = session

    async def names(self) -> list[str]:
        return [unquote(name) for name in await self._session.children(USERS)]

    async def read(self, user: str) -> Credentials:
        """Reads the credentials of a user. Raises CorruptMetadataError."""
        path = f"/config/{_entity(user)}"
        znode = None if user in INVALID_NAMES else await self._session.get(path)
        config = parse_secret_config(path, znode.data if znode else b"")
        return {name: parse_credential(path, config[name]) for name in MECHANISM_IDS if name in config}

    async def change(self, user: str, changes: CredentialChanges) -> None:
        """Changes the credentials of a user, and notifies all brokers. Raises KafkaError, CorruptMetadataError."""
        if user in INVALID_NAMES:
            raise UnacceptableCredentialError(f"{user!r} is not a valid user name")
        path = f"/config/{_entity(user)}"

        def changed(data: bytes) -> bytes:
            config = parse_secret_config(path, data)
            check_changes(user, changes, config)
            kept = {key: value for key, value in config.items() if key not in changes}
            return znodes.config_json(kept | {key: format_credential(new) for key, new in changes.items() if new})

        notification = Create(znodes.CHANGE_PREFIX, znodes.config_change_json(_entity(user)), sequential=True)
        await update_and_notify(self._session, path, changed, notification)


def parse_change(path: str, data: bytes) -> str | None:
    """The user that a notification in /config/changes is about, or None. Raises CorruptMetadataError."""
    kind, _, name = znodes.parse_config_change(path, data).partition("/")
    return unquote(name) if kind == "users" and name.isascii() and "/" not in name else None


def format_credential(credential: ScramCredential) -> str:
    fields = [f"{name}={b64encode(getattr(credential, name)).decode()}" for name in BINARY_FIELDS]
    return ",".join([*fields, f"iterations={credential.iterations}"])


def parse_credential(path: str, text: str) -> ScramCredential:
    """Parses a SCRAM credential as a znode stores it. Raises CorruptMetadataError."""
    try:
        fields = dict(field.split("=", 1) for field in text.split(","))
        salt, stored_key, server_key = (b64decode(fields[name], validate=True) for name in BINARY_FIELDS)
        return ScramCredential(salt, stored_key, server_key, int(fields["iterations"]))
    except ValueError, KeyError:
        raise CorruptMetadataError(f"znode {path} holds an invalid SCRAM credential") from None


def _entity(user: str) -> str:
    return f"users/{encode_name(user)}"


def encode_name(name: str) -> str:
    # Encode the tilde too, as Java's URLEncoder does.
    return quote(name, safe="").replace("~", "%7E")


def parse_secret_config(path: str, data: bytes) -> dict[str, str]:
    """Raises a CorruptMetadataError that does not quote the znode."""
    try:
        # The znode is empty if it is only the parent of quotas for client ids.
        return znodes.parse_config(path, data) if data else {}
    except CorruptMetadataError:
        raise CorruptMetadataError(f"znode {path} holds no valid configuration") from None
