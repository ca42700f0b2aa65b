"""Tells the controller in which log directory each replica lies (KIP-858; AssignmentsManager.java).

The controller needs that to elect other leaders when a directory fails. A replica that is offline in a working
directory is reported as lost, which has the same effect.

A replica on a full disk is reported as lost until it has left the ISR (rule full-disk). It then stays out, because it
fetches no records. A report of its real directory elects no leader, but a repetition of that report does. So a
partition whose other replicas have failed meanwhile gets this one back (PartitionChangeBuilder.build).
"""

import logging
from asyncio.tasks import sleep

from kstore.cluster.image import PartitionImage
from kstore.cluster.registrations import LOST
from kstore.errors import BrokerUnreachableError
from kstore.errors.names import error_name
from kstore.model import NO_LEADER, TopicPartition
from kstore.protocol.messages.assign_replicas_to_dirs import AssignReplicasToDirsRequest
from kstore.server.context import Context
from kstore.server.metadata.lost_logs import may_be_elected
from kstore.server.metadata.member import Member
from kstore.server.replication.full_disks import HANDOVER_LINE, FullDisks

log = logging.getLogger(__name__)

VERSION = 0
TIMEOUT_MS = 30_000
RETRY_S = 0.5
# The controller refuses more (AssignReplicasToDirsRequest.MAX_ASSIGNMENTS_PER_REQUEST).
MAX_ASSIGNMENTS = 2250


class Directories:
    def __init__(self, context: Context, member: Member, full_disks: FullDisks) -> None:
        self._context = context
        self._member = member
        self._full_disks = full_disks
        self._leaving: set[TopicPartition] = set()
        self._waiting: dict[TopicPartition, None] = {}
        self._is_sending = False

    @property
    def is_reported(self) -> bool:
        return not self._is_sending

    def check_full_disks(self) -> None:
        """To be called after each check of the disks."""
        self._full_disks.update()
        leaving = self._full_disks.leaving()
        if leaving and not self._leaving:
            log.warning(HANDOVER_LINE, self._full_disks.reason, self._context.node_id)
        changed, self._leaving = leaving | self._leaving, leaving
        for key in changed:
            self.check(key)

    def check(self, key: TopicPartition) -> None:
        """Starts a report if the controller has another directory for this replica."""
        if self._news(key) is not None:
            self._waiting[key] = None
            if not self._is_sending:
                self._is_sending = True
                self._context.start_task(self._send_all())

    def _news(self, key: TopicPartition) -> bytes | None:
        replicas, state = self._context.replicas, self._member.image.partition(key)
        assigned = None if state is None else state.directory_of(self._context.node_id)
        if state is None or assigned is None:
            return None
        if (held := replicas.partitions.get(key)) is not None:
            actual = replicas.logs.directory_ids[held.log.log_dir.path]
            if key in self._leaving and self._full_disks.should_leave(
                held, state.leader, state.isr, len(state.replicas)
            ):
                return LOST
            if state.leader == NO_LEADER and self._may_lead(state):
                return actual
        elif key in replicas.logs.offline:
            actual = assigned if key in replicas.logs.without_space else LOST
        else:
            # A log that could not be created is tried again. It is given up only if another replica can lead.
            actual = LOST if key in replicas.offline and len(state.isr) > 1 else assigned
        return None if actual == assigned else actual

    def _may_lead(self, state: PartitionImage) -> bool:
        node_id = self._context.node_id
        return node_id in (self._context.replicas.alive or ()) and may_be_elected(state, node_id)

    async def _send_all(self) -> None:
        try:
            while self._waiting and not self._member.is_stopping:
                keys = list(self._waiting)[:MAX_ASSIGNMENTS]
                for key in keys:
                    del self._waiting[key]
                if not await self._send(keys):
                    self._waiting |= dict.fromkeys(keys)
                    await sleep(RETRY_S)
        finally:
            self._is_sending = False

    async def _send(self, keys: list[TopicPartition]) -> bool:
        """An error of one partition means that it has changed, and `check` is called for it again."""
        kind, found = AssignReplicasToDirsRequest, dict[bytes, dict[bytes, list[int]]]()
        for key in keys:
            if (directory_id := self._news(key)) is not None:
                topic_id = self._member.image.topics[key.topic].id
                found.setdefault(directory_id, {}).setdefault(topic_id, []).append(key.partition)
        directories = [
            kind.DirectoryData(
                id=directory_id,
                topics=[
                    kind.TopicData(
                        topic_id=topic_id, partitions=[kind.PartitionData(partition_index=i) for i in indexes]
                    )
                    for topic_id, indexes in topics.items()
                ],
            )
            for directory_id, topics in found.items()
        ]
        request = kind(broker_id=self._context.node_id, broker_epoch=self._member.broker_epoch, directories=directories)
        try:
            response = await self._member.ask_controller(request, VERSION, timeout_ms=TIMEOUT_MS)
        except BrokerUnreachableError as error:
            log.info("directories of replicas not reported yet: %s", error)
            return False
        if response.error_code:
            log.info("directories of replicas not reported yet, error=%s", error_name(response.error_code))
        return not response.error_code
