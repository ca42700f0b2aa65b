"""Finds and closes the znodes of a cluster that a client without a login may change, or whose secrets it may read.

A znode keeps the ACL that it was created with, so `zookeeper.set.acl` alone protects only new ones. Znodes of other
programs beside the cluster's are left alone (ZkSecurityMigrator.scala).
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from contextlib import suppress
from typing import NamedTuple

from kazoo.security import Permissions

from kstore.cluster.zk import znodes
from kstore.cluster.zk.security import SENSITIVE, is_sensitive
from kstore.cluster.zk.session import ZkSession, ZnodeAcl
from kstore.errors import ConfigError, CorruptMetadataError

ROOT = "/"
# ZkData.SecureRootPaths, and the persistent root that only kstore has.
CLUSTER_ROOTS = (
    "/admin",
    "/brokers",
    "/cluster",
    "/config",
    "/controller",
    "/controller_epoch",
    "/delegation_token",
    "/feature",
    "/isr_change_notification",
    "/kafka-acl",
    "/kafka-acl-changes",
    "/kafka-acl-extended",
    "/kafka-acl-extended-changes",
    "/latest_producer_id_block",
    "/log_dir_event_notification",
    "/migration",
    znodes.STAMPS,
)
# Parts of a password's hash, and of an encrypted password. Quotas and other settings are no secrets.
SECRET_MARKS = (b"stored_key", b"encryptedPassword")
# Requests in flight. Other requests of the session wait behind them.
AT_ONCE = 100


class Closing(NamedTuple):
    total: int
    were_open: int
    refusals: list[str]  # about znodes that belong to another identity


def is_open(path: str, acl: ZnodeAcl) -> bool:
    harmless = 0 if is_sensitive(path) else Permissions.READ
    return any(entry.id.scheme == "world" and entry.perms & ~harmless for entry in acl.entries)


async def find_open_znode(session: ZkSession) -> str | None:
    """The path of one open znode, or None. Raises SessionLostError.

    It looks at only one partition of each topic, because a cluster may have very many.
    """

    async def visit(path: str) -> list[str]:
        try:
            acl = await session.get_acl(path)
            if acl is None:
                return []
            if is_open(path, acl):
                found.append(path)
            children = await _children(session, path, acl)
            return children[-1:] if path.startswith(f"{znodes.TOPICS}/") else children
        except CorruptMetadataError:
            return []  # closed, even to this client

    found: list[str] = []
    async for _ in _walk([*CLUSTER_ROOTS, ROOT], visit):
        if found:
            return min(found, key=lambda path: (path == ROOT, path))
    return None


async def refuse_open_secrets(session: ZkSession) -> None:
    """For a broker with `zookeeper.set.acl`. Raises ConfigError, SessionLostError.

    Open secrets are accepted while a broker runs without that key, because `close_znodes` would lock it out.
    """
    if await _open_children(session, znodes.BROKER_IDS):
        return
    paths = [path for parent in SENSITIVE for path in await _open_children(session, parent)]
    for path, znode in zip(paths, await session.get_all(paths), strict=True):
        if znode is not None and any(mark in (znode.data or b"") for mark in SECRET_MARKS):
            raise ConfigError(
                f"zookeeper.set.acl=true protects only new znodes, and every client of ZooKeeper can read the secrets"
                f" in {path}. Run `kstore cluster close-zookeeper --server-config FILE`, and start the broker again"
            )


async def _open_children(session: ZkSession, parent: str) -> list[str]:
    async def visit(path: str) -> list[str]:
        with suppress(CorruptMetadataError):  # closed, even to this client
            acl = await session.get_acl(path)
            if acl is not None and path == parent:
                return await _children(session, path, acl)
            if acl is not None and is_open(path, acl):
                found.append(path)
        return []

    found: list[str] = []
    async for _ in _walk([parent], visit):
        pass
    return found


async def close_znodes(session: ZkSession) -> Closing:
    """Gives each znode the ACL of a new one. Raises ConfigError before any change, and SessionLostError.

    A parent is closed before its children are listed, so no other client can add a child unnoticed.
    """
    if not await session.exists(znodes.CLUSTER_ID):
        raise ConfigError(f"znode {znodes.CLUSTER_ID} does not exist: no broker has ever started with this path")
    await _check_live_brokers(session)
    were_open: list[bool] = []
    refusals: list[str] = []

    async def visit(path: str) -> list[str]:
        try:
            acl = await session.get_acl(path)
            if acl is None:
                return []
            await session.set_acl(path)
            were_open.append(is_open(path, acl))
            return await _children(session, path, acl._replace(has_children=True))
        except CorruptMetadataError as error:
            refusals.append(str(error))
            return []

    async for _ in _walk([ROOT, *CLUSTER_ROOTS], visit):
        pass
    return Closing(len(were_open), sum(were_open), refusals)


async def _check_live_brokers(session: ZkSession) -> None:
    """Raises ConfigError if closed znodes would lock a running broker out. Its registration shows its identity."""
    for name in sorted(await session.children(znodes.BROKER_IDS)):
        path = f"{znodes.BROKER_IDS}/{name}"
        if (acl := await session.get_acl(path)) is None:
            continue
        if is_open(path, acl):
            raise ConfigError(f"broker {name} runs without zookeeper.set.acl=true; restart it with that key first")
        try:
            # Write the same ACL again, which only a client with one of the broker's identities may do.
            await session.set_acl(path, acl.entries)
        except CorruptMetadataError as error:
            raise ConfigError(f"broker {name} has another identity: {error}") from None


async def _children(session: ZkSession, path: str, acl: ZnodeAcl) -> list[str]:
    if path == ROOT or not acl.has_children:
        return []
    return [f"{path}/{name}" for name in await session.children(path)]


async def _walk(roots: Sequence[str], visit: Callable[[str], Awaitable[list[str]]]) -> AsyncIterator[None]:
    """Visits znodes level by level, and yields after each group. `visit` returns the children to visit."""
    waiting = deque(roots)
    while waiting:
        group = [waiting.popleft() for _ in range(min(AT_ONCE, len(waiting)))]
        for children in await asyncio.gather(*map(visit, group)):
            waiting.extend(children)
        yield
