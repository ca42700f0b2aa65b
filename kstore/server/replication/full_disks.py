"""Decides which replicas on a full or hung disk leave their ISR (rules full-disk and hang-handover). A leader also
leaves for a repair that only a follower may complete (rule exact-fit).

A replica leaves only if another ISR member has been heard from since the disk became full, because a dead broker stays
in its ISRs until its session expires.
"""

from collections.abc import Collection, Iterable
from typing import TYPE_CHECKING

from kstore.model import NO_LEADER, TopicPartition
from kstore.replica.fetcher import Fetcher
from kstore.replica.partition import Partition
from kstore.replica.stalls import should_hand_over
from kstore.server.metadata.member import Member

if TYPE_CHECKING:
    from kstore.server.core_context import CoreContext

# A broker that is silent for this time beyond two fetches may be dead.
SILENCE_MS = 2500
HANDOVER_LINE = "%s: handing over leaders and leaving the ISRs, broker=%d"


class FullDisks:
    def __init__(self, context: "CoreContext", member: Member, fetchers: Iterable[Fetcher]) -> None:
        self._context = context
        self._member = member
        self._fetchers = fetchers
        # The full log directories, the time when the last of them became full, and the brokers heard from lately.
        self._full_dirs: set[str] = set()
        self._full_since_ms = 0
        self._responsive: set[int] = set()

    def update(self) -> None:
        """To be called after each check of the disks."""
        full_dirs = {log_dir.path for log_dir in self._context.replicas.logs.dirs if log_dir.space.is_full}
        if full_dirs - self._full_dirs:
            self._full_since_ms = self._context.clock.monotonic_ms()
        self._full_dirs = full_dirs

    @property
    def reason(self) -> str:
        if self._context.hung_disks.stalled_paths:
            return "hung disk"
        return "repair" if self._context.replicas.resigning and not self._full_dirs else "full disk"

    def should_leave(self, partition: Partition, leader_id: int, isr: Collection[int], replica_count: int) -> bool:
        hung = self._context.hung_disks
        if should_hand_over(hung.standing(partition, leader_id, isr, replica_count), hung.responsive):
            return True
        has_successor = self._context.node_id in isr and not self._responsive.isdisjoint(isr)
        is_resigning = (
            leader_id == self._context.node_id and partition.topic_partition in self._context.replicas.resigning
        )
        return (partition.log.log_dir.space.is_full or is_resigning) and leader_id != NO_LEADER and has_successor

    def leaving(self) -> set[TopicPartition]:
        """The replicas on a full or hung disk that are in an ISR with a responsive broker."""
        if not self._full_dirs and not self._context.replicas.resigning:
            self._responsive = set()
            return self._context.hung_disks.to_hand_over(self._member.image)
        recent_ms = 2 * self._context.config.replica_fetch_wait_max_ms + SILENCE_MS
        self._responsive = self._heard_from(max(self._full_since_ms, self._context.clock.monotonic_ms() - recent_ms))
        leaving = set()
        for partition in self._context.replicas:
            state = self._member.image.partition(partition.topic_partition)
            if state is not None and self._context.node_id in state.replicas:
                isr = state.isr if partition.leader is None else partition.leader.isr
                if self.should_leave(partition, state.leader, isr, len(state.replicas)):
                    leaving.add(partition.topic_partition)
        return leaving

    def _heard_from(self, earliest_ms: int) -> set[int]:
        """The leaders that have responded, and the followers that have fetched twice, since `earliest_ms`."""
        brokers = {fetcher.leader_id for fetcher in self._fetchers if fetcher.last_response_ms >= earliest_ms}
        for partition in self._context.replicas:
            if partition.leader is not None:
                followers = partition.leader.followers.items()
                brokers.update(broker for broker, state in followers if state.previous_fetch_ms >= earliest_ms)
        return brokers
