"""Decides which replicas on a full or hung disk leave their ISR (rules full-disk and hang-handover). A leader also
leaves for a repair that only a follower may complete (rule exact-fit).

A replica on a full disk leaves only if min ISR other members have said that they have space since the disk became full.
Otherwise its partition needs it: it stays in the ISR or returns to it, and copies records into its reserve.
"""

import logging
from collections import defaultdict
from collections.abc import Collection, Iterator, Mapping, Set
from typing import TYPE_CHECKING

from kstore.cluster.image import PartitionImage
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.model import NO_LEADER, TopicPartition
from kstore.replica.partition import Partition
from kstore.replica.stalls import should_hand_over
from kstore.server.metadata.member import Member
from kstore.server.replication.peer_space import PeerSpace

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)

HANDOVER_LINE = "%s: handing over leaders and leaving the ISRs, broker=%d"
STAYING_LINE = (
    "full disk: too few other replicas have space, so this broker stays in the ISRs and producers are refused,"
    " broker=%d partitions=%d"
)
STAYING_PAUSE_S = 600


class FullDisks:
    def __init__(self, context: CoreContext, member: Member) -> None:
        self._context = context
        self._member = member
        self._peers = PeerSpace(context, member)
        self._full_dirs: set[str] = set()
        # The brokers that have answered lately, each with its replicas that have space.
        self._answers: Mapping[int, Set[TopicPartition]] = {}
        self._needed: list[Partition] = []
        self._rarely = RateLimitedLogger(log, STAYING_PAUSE_S)

    def update(self) -> None:
        """Asks the other brokers, and applies their earlier answers. To be called after each check of the disks."""
        context = self._context
        context.replicas.full_replicas.expire(context.clock.monotonic_ms())
        full_dirs = {log_dir.path for log_dir in context.replicas.logs.dirs if log_dir.space.is_full}
        if full_dirs - self._full_dirs:
            self._peers.forget_answers()
        self._full_dirs = full_dirs
        self._answers = self._peers.answers()
        questions: defaultdict[int, dict[TopicPartition, bool]] = defaultdict(dict)
        for partition, state in self._candidates():
            for broker_id in state.replicas:
                questions[broker_id][partition.topic_partition] = partition.log.log_dir.space.is_full
        questions.pop(context.node_id, None)
        self._peers.ask(questions)
        self._mark_needed()

    def close(self) -> None:
        self._peers.close()

    @property
    def reason(self) -> str:
        if self._context.hung_disks.stalled_paths:
            return "hung disk"
        return "repair" if self._context.replicas.resigning and not self._full_dirs else "full disk"

    def should_leave(self, partition: Partition, leader_id: int, isr: Collection[int], replica_count: int) -> bool:
        context, hung = self._context, self._context.hung_disks
        if should_hand_over(hung.standing(partition, leader_id, isr, replica_count), hung.responsive):
            return True
        if context.node_id not in isr or leader_id == NO_LEADER:
            return False
        if partition.log.log_dir.space.is_full:
            return self._can_be_spared(partition, isr)
        is_resigning = leader_id == context.node_id and partition.topic_partition in context.replicas.resigning
        return is_resigning and bool(self._with_space(partition, isr))

    def leaving(self) -> set[TopicPartition]:
        """The replicas that are to leave their ISR."""
        leaving = self._context.hung_disks.to_hand_over(self._member.image)
        for partition, state in self._candidates():
            isr = state.isr if partition.leader is None else partition.leader.isr
            if self.should_leave(partition, state.leader, isr, len(state.replicas)):
                leaving.add(partition.topic_partition)
        return leaving

    def _candidates(self) -> Iterator[tuple[Partition, PartitionImage]]:
        """The replicas that lie on a full disk, or resign for a repair."""
        replicas = self._context.replicas
        for partition in replicas if self._full_dirs or replicas.resigning else ():
            if partition.log.log_dir.space.is_full or partition.topic_partition in replicas.resigning:
                state = self._member.image.partition(partition.topic_partition)
                if state is not None and self._context.node_id in state.replicas:
                    yield partition, state

    def _mark_needed(self) -> None:
        """A follower copies only after its leader has answered, because the leader refuses producers from then on."""
        for partition in self._needed:
            partition.is_needed_when_full = False
        self._needed, node_id = [], self._context.node_id
        for partition, state in self._candidates():
            if state.leader in self._answers and not self._can_be_spared(partition, isr := state.isr):
                partition.is_needed_when_full = True
                partition.is_optional_when_full = node_id not in isr and len(isr) >= partition.min_isr_with(isr)
                self._needed.append(partition)
        needed = {partition.topic_partition for partition in self._needed}
        for space in (log_dir.space for log_dir in self._context.replicas.logs.dirs):
            space.promised = {key: size for key, size in space.promised.items() if key in needed}
        if self._needed and self._full_dirs:
            self._rarely.log(None, logging.WARNING, STAYING_LINE, self._context.node_id, len(self._needed))

    def _can_be_spared(self, partition: Partition, isr: Collection[int]) -> bool:
        return len(self._with_space(partition, isr)) >= partition.min_isr_with(isr)

    def _with_space(self, partition: Partition, isr: Collection[int]) -> set[int]:
        """The other ISR members that have space. A member's own report may be newer than its answer."""
        key = partition.topic_partition
        return {each for each in isr if key in self._answers.get(each, ())}.difference(partition.full_replicas or ())
