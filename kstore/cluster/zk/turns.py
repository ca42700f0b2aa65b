"""A queue in ZooKeeper in which brokers take short turns: ZooKeeper's lock recipe with a time limit.

Each broker has an ephemeral sequential znode below the root, and the lowest one has the turn. The znode of a dead
broker stays until its session expires, so the others delete it after `max_turn_ms`. They cannot delete a later turn by
mistake, because no name is used twice.
"""

from kstore.cluster.zk.session import Create, Delete, ZkSession


class TurnQueue:
    """One broker's place in the queue. The methods raise SessionLostError, and may be called again after it."""

    def __init__(self, session: ZkSession, prefix: str, *, max_turn_ms: int) -> None:
        self._session = session
        self._prefix = prefix
        self._max_turn_ms = max_turn_ms
        # The znode that had the turn at the last try, and the time when it was first seen with it.
        self._first = ""
        self._first_since_ms = 0
        # True until this broker's znode is known to be deleted.
        self.may_be_queued = False

    async def try_turn(self, monotonic_ms: int) -> bool:
        """Joins the queue if needed. True if this broker has the turn, which lasts until `leave`."""
        self.may_be_queued = True
        queue, own = await self._read()
        if not own:
            await self._session.multi([Create(self._prefix, b"", ephemeral=True, sequential=True)])
            queue, own = await self._read()
        if not own:
            return False
        if queue[0] in own:
            return True
        if queue[0] != self._first:
            self._first, self._first_since_ms = queue[0], monotonic_ms
        elif monotonic_ms - self._first_since_ms >= self._max_turn_ms:
            await self._session.multi([Delete(self._first)])
        return False

    async def leave(self) -> None:
        _, own = await self._read()
        for path in own:
            await self._session.multi([Delete(path)])
        self.may_be_queued = False

    async def _read(self) -> tuple[list[str], list[str]]:
        """The paths of the queue in order, and those of this session."""
        paths = (f"/{name}" for name in await self._session.children("/"))
        queue = sorted(path for path in paths if path.startswith(self._prefix))
        znodes = await self._session.get_all(queue)
        return queue, [
            path for path, znode in zip(queue, znodes, strict=True) if znode and znode.owner == self._session.id
        ]
