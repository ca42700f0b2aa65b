"""A short session with ZooKeeper, for commands that need no broker."""

import asyncio
import logging
import os
import sys
from collections.abc import Awaitable, Callable

from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cluster.zk.security import Security
from kstore.cluster.zk.session import ZkSession
from kstore.errors import ConfigError, KstoreError
from kstore.server.config.cluster.zookeeper_security import zookeeper_security
from kstore.server.config.server_config import ServerConfig


def security_from_environment() -> Security:
    """The TLS settings and the login in KAFKA_OPTS. Raises CommandError."""

    def refuse(key: str, description: str) -> None:
        raise CommandError(description if key == "zookeeper.connect" else f"{key}: {description}")

    return zookeeper_security({}, os.environ, refuse, lambda warning: print(f"kstore: {warning}", file=sys.stderr))


def in_session[Result](
    work: Callable[[ZkSession], Awaitable[Result]],
    connect: str,
    timeout: float,
    *,
    security: Security | None = None,
    makes_chroot: bool = False,
    source: str = "--zookeeper",
) -> Result:
    """Runs a coroutine function in a new ZooKeeper session and returns its result.

    `source` is the option or key that gave `connect`. KAFKA_OPTS gives the default of `security`, as in Kafka's tools.
    Raises CommandError.
    """
    chosen = security_from_environment() if security is None else security

    async def run() -> Result:
        session = ZkSession(
            connect,
            loop=asyncio.get_running_loop(),
            timeout_ms=int(timeout * 1000),
            connection_timeout_ms=int(timeout * 1000),
            changed=lambda _: None,
            security=chosen,
        )
        try:
            await session.start(makes_chroot=makes_chroot)
            return await work(session)
        finally:
            await session.close()

    # Silence kazoo's log, because CommandError reports the error once.
    kazoo = logging.getLogger("kazoo")
    kazoo.addHandler(logging.NullHandler())
    kazoo.propagate = False
    try:
        return asyncio.run(run())
    except (KstoreError, OSError) as error:
        raise CommandError(str(error).replace("zookeeper.connect", source)) from None


def read_server_config(path: str) -> ServerConfig:
    """Raises UsageError."""
    try:
        return ServerConfig.from_file(path)
    except ConfigError as error:
        raise UsageError(str(error)) from None


def in_session_of_broker[Result](
    work: Callable[[ZkSession], Awaitable[Result]], config: ServerConfig, timeout: float
) -> Result:
    """`in_session` with the address and the login of a broker."""
    assert config.zookeeper_connect
    return in_session(
        work, config.zookeeper_connect, timeout, security=config.zookeeper_security, source="zookeeper.connect"
    )
