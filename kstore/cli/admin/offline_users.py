"""Stores a user without a running broker. A broker that demands a login needs its first user before it starts."""

import argparse
import sys
from contextlib import ExitStack

from kstore._native.system_clock import SystemClock
from kstore.cli.clients.zookeeper import in_session, security_from_environment
from kstore.cli.terminal.errors import CommandError
from kstore.cluster.access.records import credential_records
from kstore.cluster.access.users import CredentialChanges
from kstore.cluster.zk.open_znodes import is_open
from kstore.cluster.zk.registries.user_znodes import USERS, UserZnodes
from kstore.cluster.zk.session import ZkSession
from kstore.errors import DirectoryInUseError, KstoreError
from kstore.server.app import open_logs
from kstore.server.backends.standalone.metadata_dir import open_metadata
from kstore.server.config.server_config import ServerConfig


def store_user(options: argparse.Namespace, changes: CredentialChanges) -> None:
    """Writes a user's credentials to ZooKeeper or to the metadata log. Raises CommandError."""

    async def write_znode(session: ZkSession) -> None:
        # Create /config first, because as an implicit parent it would get the stricter ACL of the users.
        await session.create("/config")
        await UserZnodes(session).change(options.name, changes)

    try:
        if options.zookeeper is not None:
            security = security_from_environment()
            is_closed = in_session(
                has_closed_users, options.zookeeper, options.timeout, security=security, makes_chroot=True
            )
            in_session(write_znode, options.zookeeper, options.timeout, security=security._replace(set_acl=is_closed))
            if not is_closed:
                print("kstore: this znode has no ACL; with zookeeper.set.acl use --server-config", file=sys.stderr)
        elif options.data_dir is not None:
            write_record(ServerConfig.from_arguments(options.data_dir, 0), options.name, changes)
        elif connect := (config := ServerConfig.from_file(options.server_config)).zookeeper_connect:
            security, source = config.zookeeper_security, "zookeeper.connect"
            in_session(write_znode, connect, options.timeout, security=security, makes_chroot=True, source=source)
        elif config.controllers is not None:
            raise CommandError(
                "the KRaft controllers store the users: use --bootstrap-server, or kafka-storage.sh format --add-scram"
                " on the controllers"
            )
        else:
            write_record(config, options.name, changes)
    except DirectoryInUseError as error:
        raise CommandError(f"{error}; add the user through the running broker, with --bootstrap-server") from None
    except KstoreError as error:
        raise CommandError(str(error)) from None


async def has_closed_users(session: ZkSession) -> bool:
    """True if the znodes show that the brokers have `zookeeper.set.acl`. A new znode does not inherit an ACL."""
    for path in (USERS, "/config"):
        if (acl := await session.get_acl(path)) is not None:
            return not is_open(path, acl)
    return False


def write_record(config: ServerConfig, user: str, changes: CredentialChanges) -> None:
    """Writes a user's credentials to the metadata log. Opens only the metadata log, and no partition."""
    now_ms = SystemClock().now_ms()
    with ExitStack() as opened:
        logs = open_logs(config)
        opened.callback(logs.close_handles)
        metadata = open_metadata(config, logs, now_ms=now_ms, check_tiered=None)
        opened.callback(metadata.close, now_ms=now_ms)
        written = metadata.append(credential_records(metadata.image, user, changes), now_ms=now_ms)
        written.run()
        metadata.complete(written, now_ms=now_ms)
