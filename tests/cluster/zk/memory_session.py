"""A session with a ZooKeeper in memory."""

import asyncio

from kstore.cluster.zk.session import CONNECTED, ZkSession
from kstore.testing.znodes.memory_client import MemoryClient
from kstore.testing.znodes.tree import ZnodeTree


def memory_session() -> ZkSession:
    """A connected session on the running loop."""
    client, loop = MemoryClient(ZnodeTree()), asyncio.get_running_loop()
    session = ZkSession("", loop=loop, timeout_ms=1, connection_timeout_ms=1, changed=lambda _: None, client=client)
    session._on_state_change(CONNECTED)
    return session
