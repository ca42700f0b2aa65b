"""Znodes that tools and brokers write for the controller: requests of administrators, and notifications of brokers.

Kafka's current tools send requests instead. Older tools and scripts write these znodes (ZkData.scala). The controller
deletes notifications after it has read them. A new controller also deletes the notifications that it finds, because it
reads all metadata anyway.
"""

import logging
from collections.abc import Callable, Iterable, Mapping

from kstore.cluster.zk import znodes
from kstore.cluster.zk.fencing import fenced_multi
from kstore.cluster.zk.session import Delete, Operation, SetData, ZkSession
from kstore.cluster.zk.znodes import ControllerEpoch
from kstore.errors import CorruptMetadataError
from kstore.model import TopicPartition

log = logging.getLogger(__name__)

type Watcher = Callable[[], None]


class AdminZnodes:
    def __init__(self, session: ZkSession) -> None:
        self._session = session

    # --- /admin/reassign_partitions ---

    async def reassignment(self, *, watcher: Watcher | None = None) -> dict[TopicPartition, tuple[int, ...]]:
        """The target replicas in /admin/reassign_partitions; empty if there is no request.

        A damaged znode is logged, counts as empty and is not deleted.
        """
        data = await self._get(znodes.REASSIGN_PARTITIONS, watcher)
        try:
            return {} if data is None else znodes.parse_reassignment(data)
        except CorruptMetadataError as error:
            log.error("%s", error)
            return {}

    async def remove_reassignment(self, done: Iterable[TopicPartition], controller_epoch: ControllerEpoch) -> None:
        """Removes partitions from the znode, and deletes it with the last one. Raises ControllerMovedError."""
        znode = await self._session.get(znodes.REASSIGN_PARTITIONS)
        if znode is None:
            return
        try:
            wanted = znodes.parse_reassignment(znode.data)
        except CorruptMetadataError:
            return
        gone = frozenset(done)
        left = {key: target for key, target in wanted.items() if key not in gone}
        if left and len(left) == len(wanted):
            return
        change: Operation = Delete(znodes.REASSIGN_PARTITIONS, znode.version)
        if left:
            change = SetData(znodes.REASSIGN_PARTITIONS, znodes.reassignment_json(left), znode.version)
        # If the znode has changed, this write fails, and the watch makes the controller read it again.
        await fenced_multi(self._session, controller_epoch, [change])

    # --- /admin/preferred_replica_election ---

    async def preferred_election(self, *, watcher: Watcher | None = None) -> list[TopicPartition] | None:
        """The partitions in /admin/preferred_replica_election; None if there is no request."""
        data = await self._get(znodes.PREFERRED_ELECTION, watcher)
        try:
            return None if data is None else znodes.parse_partitions(znodes.PREFERRED_ELECTION, data)
        except CorruptMetadataError as error:
            log.error("%s", error)
            return []

    async def delete_preferred_election(self, controller_epoch: ControllerEpoch) -> None:
        await fenced_multi(self._session, controller_epoch, [Delete(znodes.PREFERRED_ELECTION)])

    # --- notifications of brokers ---

    async def log_dir_events(self, *, watcher: Watcher | None = None) -> dict[str, int | None]:
        """Path -> the broker whose log directory failed; None if the data is damaged."""
        return await self._notifications(znodes.LOG_DIR_EVENTS, znodes.parse_log_dir_event, watcher)

    async def isr_changes(self, *, watcher: Watcher | None = None) -> dict[str, list[TopicPartition] | None]:
        """Path -> partitions whose state a broker has written itself; None if the data is damaged."""
        return await self._notifications(znodes.ISR_CHANGES, znodes.parse_partitions, watcher)

    async def delete_notifications(self, found: Mapping[str, object], controller_epoch: ControllerEpoch) -> None:
        for path in found:
            await fenced_multi(self._session, controller_epoch, [Delete(path)])

    # --- helpers ---

    async def _get(self, path: str, watcher: Watcher | None) -> bytes | None:
        """The data of a znode, or None if it does not exist. `watcher` is also called when the znode is created."""
        if watcher is not None and not await self._session.exists(path, watcher=watcher):
            return None
        znode = await self._session.get(path)
        return None if znode is None else znode.data

    async def _notifications[Found](
        self, parent: str, parse: Callable[[str, bytes], Found], watcher: Watcher | None
    ) -> dict[str, Found | None]:
        found: dict[str, Found | None] = {}
        names = [f"{parent}/{name}" for name in sorted(await self._session.children(parent, watcher=watcher))]
        for path, znode in zip(names, await self._session.get_all(names), strict=True):
            try:
                found[path] = None if znode is None else parse(path, znode.data)
            except CorruptMetadataError as error:
                log.error("%s", error)
                found[path] = None
        return found
