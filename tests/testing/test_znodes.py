"""The same seeded calls go to a real ZooKeeper and to the znodes in memory, through the broker's own ZkSession."""

import asyncio
import random
import uuid
from functools import partial

import pytest
from kazoo.exceptions import KazooException

from kstore.cluster.zk.session import Check, Create, Delete, OperationFailed, SetData, ZkSession
from kstore.errors import SessionLostError
from kstore.testing.znodes.memory_client import MemoryClient
from kstore.testing.znodes.tree import ZnodeTree
from tests.marks import slow

PATHS = ["/a", "/b", "/a/x", "/a/y", "/b/x", "/a/x/deep"]
STEPS = 400


class Run:
    """A writer whose session sometimes ends, and a reader with watches. `trace` has every result and watch."""

    def __init__(self, seed, root, address, new_client):
        self.random = random.Random(seed)
        self.root, self.address, self.new_client = root, address, new_client
        self.trace, self.fired, self.zxids = [], [], []

    async def open(self):
        times = {"timeout_ms": 30_000, "connection_timeout_ms": 60_000}
        loop = asyncio.get_running_loop()
        session = ZkSession(self.address, loop=loop, changed=lambda _: None, client=self.new_client(), **times)
        await session.start()
        return session

    async def run(self):
        self.reader, self.writer = await self.open(), await self.open()
        await self.writer.create(f"{self.root}/barrier")
        for number in range(STEPS):
            try:
                result = await self.step(partial(self.fired.append, number))
            except (KazooException, SessionLostError) as error:
                result = repr(error)
            await self.wait_for_watches()
            self.trace.append((number, result, sorted(self.fired)))
            self.fired.clear()
        await self.reader.close()
        await self.writer.close()
        order = sorted(set(self.zxids))
        return self.trace, [order.index(each) for each in self.zxids]

    async def wait_for_watches(self):
        """Watches fire in order, so all earlier ones have fired before this one."""
        fired = asyncio.Event()
        await self.reader.exists(f"{self.root}/barrier", watcher=fired.set)
        await self.writer.set(f"{self.root}/barrier", b"", -1)
        await fired.wait()

    def arguments(self):
        choice = self.random.choice
        return self.root + choice(PATHS), choice([b"", b"1", b"22"]), choice([-1, -1, 0, 1])

    def operation(self):
        path, data, version = self.arguments()
        create = Create(path, data, ephemeral=self.random.random() < 0.3, sequential=self.random.random() < 0.1)
        return self.random.choice(
            [create, SetData(path, data, version), Delete(path), Delete(path, version), Check(path, version)]
        )

    async def step(self, watcher):
        path, data, version = self.arguments()
        match self.random.choices(
            ["get", "exists", "children", "listing", "create", "set", "multi", "end"], [8, 4, 2, 3, 3, 4, 20, 1]
        ):
            case ["get"]:
                found = await self.reader.get(path, watcher=watcher)
                self.zxids += [found.created, found.modified] if found else []
                return found and (found.data, found.version, found.owner == self.writer.id)
            case ["exists"]:
                return await self.reader.exists(path, watcher=watcher)
            case ["children"]:
                return sorted(await self.reader.children(path, watcher=watcher))
            case ["listing"]:
                listing = await self.reader.listing(path, watcher=watcher)
                return listing and (sorted(listing.names), listing.creations)
            case ["create"]:
                return await self.writer.create(path, data, sequential=self.random.random() < 0.1)
            case ["set"]:
                return await self.writer.set(path, data or None, version)
            case ["multi"]:
                done = await self.writer.multi([self.operation() for _ in range(self.random.randint(1, 3))])
                return done if isinstance(done, OperationFailed) else [getattr(each, "version", each) for each in done]
        await self.writer.close()
        self.writer = await self.open()


@pytest.mark.extended
@pytest.mark.kafka
@pytest.mark.parametrize("seed", [0, slow(1)])
def test_memory_behaves_like_zookeeper(zookeeper, seed):
    root, tree = f"/{uuid.uuid4()}", ZnodeTree()
    real_trace, real_order = asyncio.run(Run(seed, root, f"127.0.0.1:{zookeeper.port}", lambda: None).run())
    trace, order = asyncio.run(Run(seed, root, "memory", lambda: MemoryClient(tree)).run())
    assert trace == real_trace
    assert order == real_order
    reasons = {result.reason for _, result, _ in trace if isinstance(result, OperationFailed)}
    assert reasons == {"bad_version", "no_node", "exists", "not_empty"}
    assert sum(len(fired) for _, _, fired in trace) > 20
