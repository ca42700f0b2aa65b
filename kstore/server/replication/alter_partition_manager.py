"""Sends ISR proposals of all partitions to the controller, with one AlterPartition request in flight.

Kafka: AlterPartitionManager.scala. A proposal is sent again until a controller has decided on it. The leader reacts to
the response (rules maximal-isr and isr-proposal). The pauses between retries grow, because the controller may be busy,
or may not know the current registration of this broker yet.
"""

import logging
from asyncio.tasks import sleep
from itertools import islice
from typing import TYPE_CHECKING

from kstore.errors import BrokerUnreachableError, InvalidRequestError, NotControllerError, StaleBrokerEpochError
from kstore.errors.names import error_name
from kstore.model import ZERO_UUID, TopicPartition
from kstore.protocol.messages.alter_partition import AlterPartitionRequest, AlterPartitionResponse
from kstore.replica.effects import IsrProposed
from kstore.replica.partition import Partition
from kstore.server.metadata.contact import Contact
from kstore.server.metadata.member import Member

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

VERSION = 3
RETRY_MS = 50
MAX_RETRY_MS = 500
TIMEOUT_MS = 30_000
# The controller decides on a request in one turn of its event loop, and this broker applies the response in one.
MAX_PROPOSALS = 1000


class AlterPartitionManager:
    def __init__(self, context: CoreContext, broker: Member) -> None:
        self._context = context
        self._broker = broker
        self._waiting: dict[TopicPartition, IsrProposed] = {}
        self._sending = False
        self.contact = Contact(None, "sending ISR changes to")
        # True if the last response left a proposal undecided.
        self._has_undecided = False

    def add(self, proposal: IsrProposed) -> None:
        self._waiting[proposal.topic_partition] = proposal
        if not self._sending:
            self._sending = True
            self._context.start_task(self._send_all())

    async def _send_all(self) -> None:
        retry_ms = RETRY_MS
        try:
            while self._waiting and not self._broker.is_stopping:
                # Yield once, so that proposals of the same turn of the event loop go into one request.
                await sleep(0)
                taken = [self._waiting.pop(key) for key in list(islice(self._waiting, MAX_PROPOSALS))]
                proposals = {each.topic_partition: each for each in taken if self._is_current(each)}
                if not proposals:
                    continue
                self._has_undecided = False
                if not await self._send(list(proposals.values())):
                    # A newer proposal for the same partition replaces the old one.
                    self._waiting = proposals | self._waiting
                    self._has_undecided = True
                if not self._has_undecided:
                    retry_ms = RETRY_MS
                elif self._waiting:
                    await sleep(retry_ms / 1000)
                    retry_ms = min(2 * retry_ms, MAX_RETRY_MS)
        finally:
            self._sending = False
            self.contact.on_success()  # Nothing is left to send.

    def _partition_of(self, proposal: IsrProposed) -> Partition | None:
        """None if the topic was deleted. A new topic of its name goes through the same epochs."""
        partition = self._context.replicas.partitions.get(proposal.topic_partition)
        if partition is None or (partition.log.topic_id or ZERO_UUID) != proposal.topic_id:
            return None
        return partition

    def _is_current(self, proposal: IsrProposed) -> bool:
        """True if the leader still waits for the response."""
        partition = self._partition_of(proposal)
        leader = None if partition is None else partition.leader
        if leader is None or leader.isr_state.proposed is None:
            return False
        return (leader.epoch, leader.partition_epoch) == (proposal.leader_epoch, proposal.partition_epoch)

    async def _send(self, proposals: list[IsrProposed]) -> bool:
        """Sends one AlterPartition request.

        Returns False if all proposals have to be sent again. The request has the current broker epoch, because the
        controller refuses that of an earlier registration.
        """
        request = AlterPartitionRequest(
            broker_id=self._context.node_id, broker_epoch=self._broker.broker_epoch, topics=_topics(proposals)
        )
        try:
            response = await self._broker.ask_controller(request, VERSION, timeout_ms=TIMEOUT_MS)
        except (BrokerUnreachableError, InvalidRequestError) as error:
            log.info("ISR changes not sent yet, retrying: %s", error)
            self.contact.on_failure(error)
            return False
        if response.error_code:
            is_expected = response.error_code in (NotControllerError.code, StaleBrokerEpochError.code)
            level = logging.INFO if is_expected else logging.ERROR
            log.log(level, "AlterPartition failed, retrying, error=%s", error_name(response.error_code))
            self.contact.on_failure(error_name(response.error_code))
            return False
        results = {
            (topic.topic_id, part.partition_index): part for topic in response.topics for part in topic.partitions
        }
        if any(part.error_code == NotControllerError.code for part in results.values()):
            self.contact.on_failure(error_name(NotControllerError.code))
            return False
        self.contact.on_success()
        for proposal in proposals:
            self._on_result(proposal, results.get((proposal.topic_id, proposal.topic_partition.partition)))
        return True

    def _on_result(self, proposal: IsrProposed, result: AlterPartitionResponse.PartitionData | None) -> None:
        partition = self._partition_of(proposal)
        if partition is None:
            return
        replicas = self._context.replicas
        if result is None:
            self._has_undecided = True
            self._waiting.setdefault(proposal.topic_partition, proposal)
        elif result.error_code:
            replicas.failed_isr_updates += 1
            isr = [broker_id for broker_id, _ in proposal.isr]
            error = error_name(result.error_code)
            log.warning("%s: ISR change refused, isr=%s error=%s", proposal.topic_partition, isr, error)
            effects = partition.on_isr_refused(result.error_code, proposal)
            self._has_undecided |= any(isinstance(effect, IsrProposed) for effect in effects)
            self._context.effects.deliver(effects)
        elif partition.leader is None or partition.leader.partition_epoch <= proposal.partition_epoch:
            # Otherwise the metadata log has brought this change, and another proposal may be pending.
            log.info("%s: ISR changed, isr=%s", proposal.topic_partition, result.isr)
            before = len(partition.leader.isr) if partition.leader is not None else len(result.isr)
            replicas.isr_expands += len(result.isr) > before
            replicas.isr_shrinks += len(result.isr) < before
            effects = partition.on_isr_confirmed(
                frozenset(result.isr), leader_epoch=result.leader_epoch, partition_epoch=result.partition_epoch
            )
            self._context.effects.deliver(effects)


def _topics(proposals: list[IsrProposed]) -> list[AlterPartitionRequest.TopicData]:
    topics: dict[bytes, list[AlterPartitionRequest.PartitionData]] = {}
    for proposal in proposals:
        topics.setdefault(proposal.topic_id, []).append(
            AlterPartitionRequest.PartitionData(
                partition_index=proposal.topic_partition.partition,
                leader_epoch=proposal.leader_epoch,
                new_isr_with_epochs=[
                    AlterPartitionRequest.BrokerState(broker_id=replica, broker_epoch=epoch)
                    for replica, epoch in proposal.isr
                ],
                partition_epoch=proposal.partition_epoch,
            )
        )
    return [AlterPartitionRequest.TopicData(topic_id=id, partitions=parts) for id, parts in topics.items()]
