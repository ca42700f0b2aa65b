"""A short session with ZooKeeper, for commands that need no broker."""

import asyncio
import logging
from collections.abc import Awaitable, Callable
from typing import TypeVar

from kstore.cli.errors import CommandError
from kstore.cluster.zk.security import NO_SECURITY, Security
from kstore.cluster.zk.session import Session
from kstore.errors import KstoreError

Result = TypeVar("Result")


def in_session(
    work: Callable[[Session], Awaitable[Result]],
    connect: str,
    timeout: float,
    *,
    security: Security = NO_SECURITY,
    makes_chroot: bool = False,
    source: str = "--zookeeper",
) -> Result:
    """Runs a coroutine function in a new ZooKeeper session and returns its result.

    `source` is the option or key that gave `connect`. Raises CommandError.
    """

    async def run() -> Result:
        session = Session(
            connect,
            loop=asyncio.get_running_loop(),
            timeout_ms=int(timeout * 1000),
            connection_timeout_ms=int(timeout * 1000),
            changed=lambda _: None,
            security=security,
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
