"""A copy of znodes in memory, in which each key is read by itself: the ACLs of a pattern, a user, or a quota."""

from abc import abstractmethod
from collections.abc import Collection

from kstore.cluster.zk.client_calls import zookeeper_call
from kstore.cluster.zk.pipeline import pipelined
from kstore.errors import CorruptMetadataError
from kstore.server.backends.zookeeper.registries.change_listener import ChangeListener


class ZnodeMirror[Key, Value](ChangeListener[Key]):
    """A damaged znode fails the first update with CorruptMetadataError. Later it is logged, and its value stays."""

    _has_loaded = False

    @abstractmethod
    async def _read(self, key: Key) -> Value:
        """Reads the value of a key from ZooKeeper. Raises CorruptMetadataError."""

    @abstractmethod
    def _apply(self, key: Key, value: Value) -> None: ...

    async def refresh(self) -> None:
        """Applies all changes so far, for a client's request. Raises KafkaError."""
        async with zookeeper_call():
            # Check first, because during an outage an update of the background holds the lock.
            await self._session.client_calls.wait_for_connection()
            await self.update()

    async def _reload(self, keys: Collection[Key]) -> None:
        values = await pipelined(self._read_if_valid, keys)
        # All values are applied in one turn of the event loop, so no request sees half of a full read.
        for key, value in zip(keys, values, strict=True):
            if value is not None:
                self._apply(key, value)
        self._has_loaded = True

    async def _read_if_valid(self, key: Key) -> Value | None:
        try:
            return await self._read(key)
        except CorruptMetadataError as error:
            if not self._has_loaded:
                raise
            self._log_damage(error, "its last valid content stays in force")
            return None
