"""One partition on this broker: its log, and its role as leader or follower (Partition.scala).

`PartitionCore` (`partition_core.pyx`) appends in both roles, and checks the leader epoch of requests.
"""

import logging
import sys
from collections.abc import Collection, Container
from contextlib import suppress
from typing import override

from kstore._native.log.flush import Scope
from kstore._native.log.log import effective_min_isr
from kstore.errors import (
    KafkaError,
    KafkaStorageError,
    OffsetNotAvailableError,
    OffsetOutOfRangeError,
    PolicyViolationError,
)
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.log.partition.partition_log import (
    PartitionLog,
    TimestampAndOffset,
)
from kstore.log.segment.damaged_range import AwaitsRepairError
from kstore.model import (
    EARLIEST_TIMESTAMP,
    LATEST_TIMESTAMP,
    NO_LEADER,
    ZERO_UUID,
    TopicPartition,
)
from kstore.replica.effects import (
    NO_EFFECTS,
    Effect,
    FollowingBegan,
    FollowingEnded,
    IsrProposed,
    LeadershipBegan,
    LeadershipEnded,
    LeadershipRenewed,
    LogStartAdvanced,
)
from kstore.replica.leader import LAG_TIME_MAX_MS, NO_EPOCH, Leader
from kstore.replica.leader_core import HighWatermarkAdvanced
from kstore.replica.move import NO_MOVE, Move
from kstore.replica.partition_core import PartitionCore
from kstore.replica.truncation import restart_at_first_batch, truncation_offset

logger = logging.getLogger(__name__)

# Replica ids of clients that are no replicas: consumers, and debugging tools that read from any replica
# (FetchRequest.java).
CONSUMER = -1
DEBUGGING_CONSUMER = -2


class Partition(PartitionCore):
    """One partition on this broker.

    `leader` is None while this broker is not the leader. It then follows `leader_id`, or waits for a leader
    (NO_LEADER). `leader_epoch` is the latest one from the controller. A leader that `awaits_epoch` accepts no records.
    """

    __slots__ = (
        "adding",
        "is_adding",
        "is_needed_when_full",
        "is_optional_when_full",
        "leader_since_epoch",
        "may_be_elected",
        "replica_count",
        "unstamped_truncations",
    )

    def __init__(self, log: PartitionLog) -> None:
        self.log = log
        self.topic_partition: TopicPartition = log.topic_partition
        self.leader: Leader | None = None
        self.leader_id = NO_LEADER
        self.leader_epoch = NO_EPOCH
        # On a follower: the epoch since which `leader_id` is known to lead without a break.
        self.leader_since_epoch = NO_EPOCH
        # From the latest metadata (`one_source.take_standing`).
        self.may_be_elected = True
        self.is_adding = False
        # All replicas that a reassignment is adding.
        self.adding: tuple[int, ...] = ()
        # The number of replicas without those. Until the metadata tells it, it limits no min ISR.
        self.replica_count = sys.maxsize
        self.awaits_epoch = False
        # The number of truncations that the broker's stamp does not cover yet (rule newest-copy).
        self.unstamped_truncations = 0
        # True while this follower has to copy records although its disk is full (rule full-disk).
        self.is_needed_when_full = False
        # True if it is needed only in case of another failure, because the ISR has its min ISR without it.
        self.is_optional_when_full = False

    # --- roles ---

    def become_leader(
        self,
        *,
        broker_id: int,
        epoch: int,
        replicas: tuple[int, ...],
        isr: frozenset[int],
        partition_epoch: int = 0,
        move: Move = NO_MOVE,
        alive: Container[int] | None = None,
        lag_time_max_ms: int = LAG_TIME_MAX_MS,
        monotonic_ms: int = 0,
    ) -> tuple[Effect, ...]:
        """Leads from `epoch` on. If this broker led in the epoch before, follower states and waiting requests are kept
        (rule new-leader-watermark; Partition.makeLeader).

        Every election raises the epoch by one. If an epoch was missed, another broker may have led in it, and followers
        may have truncated their logs, so what is known of them no longer counts. Kafka keeps it.
        """
        self.log.set_copy_mark(None)
        self.log.awaits_leader = False
        self._note_if_new(epoch)
        previous = self.leader if self.leader is not None and epoch == self.leader_epoch + 1 else None
        began: tuple[Effect, ...]
        if previous is None:
            began = (*self._end_role(), LeadershipBegan(self.topic_partition, epoch))
        else:
            began = (LeadershipRenewed(self.topic_partition, epoch),)
        self.leader = Leader(
            self.log,
            broker_id=broker_id,
            epoch=epoch,
            replicas=replicas,
            isr=isr,
            partition_epoch=partition_epoch,
            move=move,
            last_term=previous,
            alive=alive,
            lag_time_max_ms=lag_time_max_ms,
            monotonic_ms=monotonic_ms,
        )
        self.leader_id, self.leader_epoch = broker_id, epoch
        self.awaits_epoch = False
        if self.log.must_flush:
            # No request would flush these records, and the high watermark waits for that.
            self.log.log_dir.unflushed_partitions.append(self.topic_partition)
            if len(replicas) - len(move.copying(isr)) == 1 and previous is None and self.log.log_dir.space.is_short:
                # A full disk refuses the indexes of that flush, which must not hide acknowledged records.
                with suppress(KafkaStorageError):
                    self.log.flush(Scope.RECORD_FILES)
                    self.log.update_high_watermark(self.log.log_end_offset)
        return (*began, *self.leader.advance_high_watermark())

    def _note_if_new(self, epoch: int) -> None:
        """An empty log in the first epoch belongs to a new partition, so it has lost nothing (rule wait-briefly)."""
        if epoch == 0 and self.log.log_end_offset == 0:
            self.log.end_partial()

    def restart_as_leader(self, offset: int, *, now_ms: int) -> tuple[Effect, ...]:
        """Empties a log that ends below its archive (rule compare-first). Raises KafkaError, DiskWaitError."""
        leader = self.require_leader(NO_EPOCH)
        self.log.begin_again(offset, now_ms=now_ms, wait=False)
        leader.epoch_start_offset = offset
        self.log.assign_epoch_start_offset(leader.epoch, offset)
        return LogStartAdvanced(self.topic_partition, offset), HighWatermarkAdvanced(self.topic_partition, offset)

    def interrupt_term(self, since_epoch: int) -> tuple[Effect, ...]:
        """Makes all who rely on the log read it again, because the library has changed it without them.

        The partition keeps a leader throughout, because other threads take one without a leader for deleted.
        """
        self.require_leader(NO_EPOCH).since_epoch = since_epoch
        return LeadershipEnded(self.topic_partition), LeadershipBegan(self.topic_partition, self.leader_epoch)

    def wait_for_epoch(self) -> None:
        """Refuses records until the next epoch, because the last ones of this epoch may be lost (KIP-320)."""
        self.awaits_epoch = True

    def become_follower(self, *, leader_id: int, epoch: int) -> tuple[Effect, ...]:
        """Follows `leader_id` from `epoch` on, or waits for a leader if `leader_id` is NO_LEADER. The log is not
        truncated here, only when a response of the leader says so (rule truncate-on-fetch)."""
        self._note_if_new(epoch)
        ended = self._end_role()
        if (leader_id, epoch) != (self.leader_id, self.leader_epoch + 1):
            self.leader_since_epoch = epoch
        self.leader_id, self.leader_epoch = leader_id, epoch
        self.log.awaits_leader = leader_id < 0
        if leader_id < 0:
            return ended
        if self.log.latest_epoch < 0 and self.log.log_end_offset > self.log.high_watermark:
            # Truncate a log from before leader epochs to its high watermark, because nothing else can be compared
            # (rule truncate-on-fetch; ReplicaManager.initialFetchOffset).
            self.log.truncate_to(self.log.high_watermark, now_ms=0)
        return (*ended, FollowingBegan(self.topic_partition, leader_id, epoch))

    def resign(self) -> tuple[Effect, ...]:
        """Stops leading or following, because the replica is stopped, deleted or offline."""
        ended = self._end_role()
        self.leader_id = NO_LEADER
        return ended

    def _end_role(self) -> tuple[Effect, ...]:
        if self.leader is not None:
            self.end_term()
            return (LeadershipEnded(self.topic_partition),)
        return (FollowingEnded(self.topic_partition),) if self.leader_id >= 0 else NO_EFFECTS

    def replace_log(self, log: PartitionLog) -> None:
        """Uses a copy of the log in another log directory."""
        self.log = log
        if self.leader is not None:
            self.leader.log = log

    # --- follower ---

    @override
    def restart_log_for(self, error: KafkaError, leader_start_offset: int, now_ms: int) -> bool:
        """True if the append that has raised `error` can be repeated."""
        return restart_at_first_batch(self.log, error, leader_start_offset, now_ms=now_ms, wait=False)

    def truncate_to_diverging(self, leader_end: EpochEndOffset, *, now_ms: int, wait: bool = True) -> int:
        """Truncates what the leader does not have, and returns the new log end (rule truncation-point)."""
        log = self.log
        offset = truncation_offset(leader_end, log.epoch_end_offset(leader_end.epoch), log.log_end_offset)
        if (damaged := log.damage_at(offset)) is not None and damaged.first_offset < offset:
            # As a leader it would make the others drop the committed part of the damaged range.
            if self.may_be_elected:
                raise AwaitsRepairError(f"{self.topic_partition}: the log diverges within the damaged {damaged}")
            offset = damaged.first_offset
        if offset < log.high_watermark:
            logger.warning(
                "%s: truncating below the high watermark, offset=%d high_watermark=%d log_end=%d leader_epoch=%d",
                self.topic_partition,
                offset,
                log.high_watermark,
                log.log_end_offset,
                self.leader_epoch,
            )
        # Compaction may have left the leader no record of our last epoch, and so none of its tombstones. Or the cut
        # records have replaced older ones here (rule one-source).
        if offset < (old_end := max(min(log.high_watermark, leader_end.end_offset), log.first_dirty_offset)):
            log.require_full_copy(old_end)
        log.truncate_to(offset, now_ms=now_ms, wait=wait)
        return log.log_end_offset

    # --- leader ---

    @override
    def require_space(self, leader: Leader) -> None:
        """Raises KafkaStorageError if a full disk, here or on a follower, allows no records of producers."""
        space = self.log.log_dir.space
        # Followers would spend their reserves on the records. And during a loan they would take the lent space.
        if space.is_full and (space.loans or (leader.followers and not leader.is_standalone)):
            raise KafkaStorageError(f"{self.topic_partition}: no space left on the disk")
        # Without a full member of the ISR, the ordinary rules for a small ISR apply.
        if self.lacks_followers_with_space and not leader.isr.isdisjoint(self.full_replicas or ()):
            brokers = sorted(self.full_replicas or ())
            raise KafkaStorageError(f"{self.topic_partition}: no space left on the disks of brokers {brokers}")

    @property
    def lacks_followers_with_space(self) -> bool:
        """True if a follower's disk is full, and the other ISR members are too few to commit (rule full-disk)."""
        if self.leader is None or self.full_replicas is None:
            return False
        return len(self.leader.isr - self.full_replicas) < self.leader.min_isr()

    def min_isr_with(self, isr: Collection[int]) -> int:
        """The min ISR that the leader applies to this ISR (rule added-replica). A follower may ask too."""
        if self.leader is not None:
            return self.leader.min_isr()
        added = sum(each in isr for each in self.adding)
        return effective_min_isr(self.log.config.min_insync_replicas, min(self.replica_count + added, sys.maxsize))

    def maybe_shrink_isr(self, monotonic_ms: int) -> tuple[Effect, ...]:
        if self.leader is None:
            return NO_EFFECTS
        return self.leader.maybe_shrink_isr(self.log.topic_id or ZERO_UUID, monotonic_ms)

    def on_isr_confirmed(self, isr: frozenset[int], *, leader_epoch: int, partition_epoch: int) -> tuple[Effect, ...]:
        if self.leader is None:
            return NO_EFFECTS
        return self.leader.on_isr_confirmed(isr, leader_epoch=leader_epoch, partition_epoch=partition_epoch)

    def on_isr_refused(self, error_code: int, proposal: IsrProposed) -> tuple[Effect, ...]:
        return NO_EFFECTS if self.leader is None else self.leader.on_isr_refused(error_code, proposal)

    def list_offset(
        self,
        timestamp: int,
        *,
        isolation_level: int,
        current_leader_epoch: int,
        wait: bool = True,
        replica_id: int = CONSUMER,
    ) -> TimestampAndOffset | None:
        """The first record at or after `timestamp`, or the offset that a negative timestamp stands for; None if there
        is no such record. Without `wait` it raises NotCachedError instead of reading from the disk.

        The latest offset is the last committed one for consumers, and the log end for followers: a follower that
        truncated its log to the high watermark could never catch up.

        `find_ends` in `server/handlers/list_offsets_core.pyx` answers most questions for an end itself. A new
        reason for a refusal belongs into its `is_ordinary` too.
        """
        self.check_can_read(current_leader_epoch, leader_only=replica_id != DEBUGGING_CONSUMER)
        leader, is_end_known, last_fetchable = self.leader, True, self.log.log_end_offset
        if replica_id >= 0 and leader is not None:
            leader.check_replica(replica_id, current_leader_epoch=current_leader_epoch)
        if replica_id == DEBUGGING_CONSUMER and self.log.gap_offset >= 0 and self._requires_two_copies():
            # Another replica has all committed records, so this log must lose a comparison (rule complete-data).
            last_fetchable = self.log.gap_offset
        if replica_id == CONSUMER:
            last_fetchable, is_end_known = self.last_fetchable_offset(isolation_level), self.is_end_known()
        if timestamp == LATEST_TIMESTAMP:
            if not is_end_known:
                raise self._end_not_known()
            return TimestampAndOffset(-1, last_fetchable, self.leader_epoch)
        found = self.log.offset_for_timestamp(timestamp, wait=wait)
        if found is not None and (timestamp == EARLIEST_TIMESTAMP or found.offset < last_fetchable):
            return found
        if not is_end_known:
            raise self._end_not_known()
        return None

    def deletion_offset(self, before_offset: int) -> int:
        """The new log start for DeleteRecords, where -1 stands for the high watermark.

        Raises PolicyViolationError if cleanup.policy is only "compact", OffsetOutOfRangeError.
        """
        self.require_leader(NO_EPOCH)
        if self.log.config.compact and not self.log.config.delete:
            raise PolicyViolationError(f"cleanup.policy of {self.topic_partition} has no delete")
        start = self.log.high_watermark if before_offset == -1 else before_offset
        if start < 0:
            raise OffsetOutOfRangeError(f"offset {before_offset} of {self.topic_partition} is negative")
        self.log.check_start_offset(start)
        return start

    def delete_records(self, before_offset: int) -> tuple[int, tuple[Effect, ...]]:
        """Moves the log start to the `deletion_offset` and returns it. The records are deleted everywhere when the low
        watermark has reached that offset (rule offset-order)."""
        start = self.deletion_offset(before_offset)
        if not self.log.maybe_increment_log_start_offset(start):
            return start, NO_EFFECTS
        return start, (LogStartAdvanced(self.topic_partition, start),)

    @property
    def low_watermark(self) -> int:
        """The smallest log start offset of the live replicas. Raises NotLeaderOrFollowerError."""
        return self.require_leader(NO_EPOCH).low_watermark

    # --- metrics ---

    @property
    def is_under_replicated(self) -> bool:
        return self.leader is not None and self.leader.is_under_replicated

    def _requires_two_copies(self) -> bool:
        return effective_min_isr(self.log.config.min_insync_replicas, self.replica_count) > 1

    @property
    def is_under_min_isr(self) -> bool:
        return self.leader is not None and self.leader.is_under_min_isr

    @property
    def is_at_min_isr(self) -> bool:
        return self.leader is not None and self.leader.is_at_min_isr

    def _end_not_known(self) -> OffsetNotAvailableError:
        return OffsetNotAvailableError(f"{self.topic_partition}: the new leader's high watermark is not known yet")
