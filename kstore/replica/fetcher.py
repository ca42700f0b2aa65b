"""Fetching from one leader, without I/O of its own. `fetcher_core.pyx` has the work of every request.

All that is known of a fetched partition is in its `PartitionFetchState`, and ends with it. A response only counts for
partitions that have not changed since the request: the same leader epoch and the same offset (rules no-later-epoch and
follower-out-of-range; AbstractFetcherThread.scala, ReplicaFetcherThread.scala).

No append or truncation waits for the disk. The state notes a `Need` instead, and its partition is left out of the
requests until the caller has done the work (`take_disk_work`, `on_disk_work_ended`), while the others continue.

A partition on a full disk is fetched only if the other replicas need it, and the reserve has room for its backlog (rule
full-disk). Otherwise it stays behind, and only asks for the leader's log bounds. When the log start has moved, it
fetches to take it over and to report it, so that DeleteRecords succeeds and frees space here too.
"""

import logging
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager
from itertools import islice
from typing import NamedTuple, override

from kstore._native.batches.batch import iter_batches
from kstore._native.codec.follower_fetch import FetchedPartition
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.common.steps import Steps
from kstore.errors import (
    NONE,
    CorruptRecordError,
    DiskWaitError,
    FencedLeaderEpochError,
    KafkaError,
    KafkaStorageError,
    OffsetOutOfRangeError,
    UnsupportedForMessageFormatError,
)
from kstore.errors.names import error_codes, error_name
from kstore.log.partition.damage import UnexpectedAppendOffsetError
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.log.storage.log_dir import LogDir
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, TopicPartition
from kstore.protocol.messages.fetch import FetchResponse
from kstore.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kstore.replica.backlog import estimate_backlog
from kstore.replica.effects import NO_EFFECTS, Effect
from kstore.replica.fetcher_core import FetcherCore, FollowerSession, Need, PartitionFetchState
from kstore.replica.leader_core import NEVER_MS, HighWatermarkAdvanced
from kstore.replica.one_source import CopyDroppedError, end_copy, is_copying, note_compaction, prepare_copy
from kstore.replica.partition import Partition
from kstore.replica.suspicions import AfterGap, FirstOfEpoch, Suspicion
from kstore.replica.throttle import ReplicationQuotas

logger = logging.getLogger(__name__)

# The leader has no such session, or another state of it. The next request creates a new one.
SESSION_ERRORS = error_codes(
    "FETCH_SESSION_ID_NOT_FOUND",
    "INVALID_FETCH_SESSION_EPOCH",
    "UNKNOWN_TOPIC_ID",
    "INCONSISTENT_TOPIC_ID",
    "FETCH_SESSION_TOPIC_ID_ERROR",
)

# The leader has not applied the controller's decision yet. Thousands of partitions may get these in each retry.
NOT_READY_ERRORS = error_codes(
    "UNKNOWN_LEADER_EPOCH", "UNKNOWN_TOPIC_ID", "UNKNOWN_TOPIC_OR_PARTITION", "NOT_LEADER_OR_FOLLOWER"
)

# The leader does not take this broker for a follower.
DENIALS = error_codes("CLUSTER_AUTHORIZATION_FAILED", "TOPIC_AUTHORIZATION_FAILED")

LIST_OFFSETS_VERSION = 9

# How often a partition on a full disk asks for the leader's log bounds.
FULL_DISK_BOUNDS_MS = 1000


class FetchLimits(NamedTuple):
    """The size and time limits of a follower's fetches (`replica.fetch.*`)."""

    max_bytes: int = 1 << 20
    response_max_bytes: int = 10 << 20
    min_bytes: int = 1
    wait_max_ms: int = 500
    backoff_ms: int = 1000


class LogBounds(NamedTuple):
    """Log start and log end of a partition at the leader."""

    start: int
    end: int


class WaitingWriter(NamedTuple):
    """A writer that has to wait for a disk, and the partitions that are not fetched meanwhile."""

    log_dir: LogDir
    writer: object
    partitions: list[Partition]


class Fetcher(FetcherCore):
    """Builds the fetches to one leader and applies their responses.

    `partitions` returns the replica of a partition, or None if it is gone.
    """

    __slots__ = ("_quotas", "_rarely", "denial", "failed_partitions", "leader_id")

    def __init__(
        self,
        leader_id: int,
        partitions: Callable[[TopicPartition], Partition | None],
        *,
        broker_id: int,
        limits: FetchLimits,
        quotas: ReplicationQuotas | None = None,
    ) -> None:
        self.leader_id = leader_id
        self.broker_id = broker_id
        self.limits = limits
        self.fetch_states: dict[TopicPartition, PartitionFetchState] = {}
        # Not fetched until the controller sends them again.
        self.failed_partitions: set[TopicPartition] = set()
        # The name of the last error in DENIALS. The caller resets it.
        self.denial = ""
        # Size of all records received.
        self.bytes_in = 0
        self.last_response_ms = NEVER_MS
        # Requests before this time wait only briefly. `has_long_wait` tells whether the last one may wait longer.
        self.short_waits_until_ms = NEVER_MS
        self._is_storing = False
        # The number of running disk jobs of each partition. They outlive its state, and hold back the next one too.
        self._on_disk: dict[TopicPartition, int] = {}
        self._partitions = partitions
        self._quotas = quotas or ReplicationQuotas(broker_id)
        self._session = FollowerSession()
        self._session_errors = 0
        self._rarely = RateLimitedLogger(logger)

    def add(self, partition: Partition) -> None:
        """Adds a partition.

        It is fetched from the log end, not from the high watermark: the leader's response says whether the log has to
        be truncated (rule truncate-on-fetch).
        """
        key = partition.topic_partition
        self.remove(key)
        state = self.fetch_states[key] = PartitionFetchState(key, partition.leader_epoch, partition.log.log_end_offset)
        self.mark_changed(state)
        self.after_copy(partition, state)
        if partition.log.must_flush:
            self.require(state, Need.FLUSH)
        if partition.unstamped_truncations:
            self.require(state, Need.SYNC)

    def remove(self, topic_partition: TopicPartition) -> None:
        self.drop_state(topic_partition)
        self.failed_partitions.discard(topic_partition)

    def mark_failed(self, topic_partition: TopicPartition) -> None:
        """Stops fetching the partition until the next LeaderAndIsr request or restart."""
        self.remove(topic_partition)
        self.failed_partitions.add(topic_partition)

    @property
    def max_lag(self) -> int:
        return max((state.lag for state in self.fetch_states.values()), default=0)

    # --- full disks and throttles ---

    @override
    def stays_behind(self, partition: Partition, state: PartitionFetchState) -> bool:
        has_backlog = state.backlog is not None and state.backlog.offset == state.offset
        return partition.log.log_dir.space.is_full and (has_backlog or not partition.is_needed_when_full)

    @override
    def loan_for_copy(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition
    ) -> AbstractContextManager[object] | None:
        if not partition.is_needed_when_full:
            return None
        key, space, size = partition.topic_partition, partition.log.log_dir.space, len(data.records)
        space.promised.pop(key, None)
        backlog = estimate_backlog(partition.log, data)
        if backlog.fits(partition):
            if backlog.size > size:
                space.promised[key] = backlog.size - size
            return space.loan_for_append(size)
        state.backlog = backlog
        line = "%s: the reserve of the full disk is too small to catch up, leader=%d missing_bytes=%d"
        self._rarely.log("backlog", logging.WARNING, line, key, self.leader_id, backlog.size)
        return None

    @override
    def on_full_disk(self, state: PartitionFetchState, monotonic_ms: int) -> None:
        if monotonic_ms - state.bounds_asked_ms >= FULL_DISK_BOUNDS_MS:
            self.require(state, Need.BOUNDS)
            state.bounds_asked_ms = monotonic_ms

    @override
    def is_throttled(self, partition: Partition, lag: int, monotonic_ms: int) -> bool:
        quotas = self._quotas
        return quotas.limits_fetching(partition, lag, monotonic_ms) and quotas.follower.is_exceeded(monotonic_ms)

    @override
    def count_for_throttle(self, partition: Partition, lag: int, size: int, monotonic_ms: int) -> None:
        if self._quotas.limits_fetching(partition, lag, monotonic_ms):
            self._quotas.follower.record(size, monotonic_ms)

    # --- unfinished copies (rule one-source) ---

    @override
    def before_copy(self, partition: Partition, data: FetchedPartition, now_ms: int) -> None:
        prepare_copy(
            partition, high_watermark=data.high_watermark, log_start_offset=data.log_start_offset, now_ms=now_ms
        )

    @override
    def after_copy(self, partition: Partition, state: PartitionFetchState) -> None:
        """The flush comes before the next fetch, so that no power cut makes an ISR member an unfinished copy."""
        log, mark = partition.log, partition.log.copy_mark
        end_copy(partition)
        if mark is not None and log.durable_offset < mark.end_offset <= log.log_end_offset:
            self.require(state, Need.FLUSH)
            self.mark_changed(state)
        state.is_copying = is_copying(partition)

    # --- damage on the leader (rule check-before-copy) ---

    @override
    def on_odd_batch(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, monotonic_ms: int
    ) -> int:
        log = partition.log
        first, *others = islice(iter_batches(bytes(data.records), allow_partial_tail=True), 2)
        follows_gap, rise = first.base_offset > state.offset, first.partition_leader_epoch - log.latest_epoch
        if state.cleared_offset == state.offset:
            if follows_gap:
                note_compaction(log)
            return first.size_in_bytes
        if others or rise < 0:
            self._question(partition, state, monotonic_ms)
        elif follows_gap and not log.config.compact:
            self._question(partition, state, monotonic_ms, AfterGap(partition, state.offset, first))
        elif rise > 0 and log.latest_epoch >= 0:
            self._question(partition, state, monotonic_ms, FirstOfEpoch(partition, state.offset, first))
        else:
            return first.size_in_bytes
        return 0

    @override
    def on_useless_records(self, partition: Partition, state: PartitionFetchState, monotonic_ms: int) -> None:
        key, line = partition.topic_partition, "%s: batch is torn or has a wrong leader epoch, leader=%d offset=%d"
        self._rarely.log("useless", logging.WARNING, line, key, self.leader_id, state.offset)
        self._question(partition, state, monotonic_ms)

    def _question(
        self, partition: Partition, state: PartitionFetchState, monotonic_ms: int, cheap: Suspicion | None = None
    ) -> None:
        self._retry_later(partition, state, monotonic_ms)
        state.suspicion = cheap or Suspicion(partition, state.offset)
        self.require(state, Need.ANSWER)

    def take_suspicions(self) -> Iterator[Suspicion]:
        """Takes the questions for the leader one at a time, because partitions may be removed while one is asked.

        A question that gets no `on_answer` arises again at the next fetch.
        """
        while states := self.waiting_for(Need.ANSWER):
            for state in states:
                # The state must not keep the question, which may hold a whole batch.
                suspicion, state.suspicion = state.suspicion, None
                if suspicion is not None and state.needs & Need.ANSWER:
                    self.satisfy(state, Need.ANSWER)
                    yield suspicion

    def on_answer(self, suspicion: Suspicion, response: FetchResponse) -> None:
        key = suspicion.partition.topic_partition
        if (state := self.fetch_states.get(key)) is None or state.offset != suspicion.offset:
            return
        if suspicion.is_cleared_by(response):
            if state.cleared_offset != state.offset:
                state.cleared_offset, state.delayed_until_ms = state.offset, 0
                self._session.ask_again(key)
        elif isinstance(suspicion, FirstOfEpoch):
            state.suspicion = Suspicion(suspicion.partition, state.offset)
            self.require(state, Need.ANSWER)
        else:
            line = "%s: replication waits, because the leader's log may be damaged, leader=%d offset=%d"
            self._rarely.log("suspicion", logging.WARNING, line, key, self.leader_id, state.offset)

    # --- errors ---

    @override
    def on_fetch_error(self, error_code: int, monotonic_ms: int) -> None:
        self._note_denial(error_code)
        self._session.on_error(error_code)
        self._session_errors += 1
        if error_code in SESSION_ERRORS and self._session_errors == 1:
            logger.info("fetch session ended, leader=%d error=%s", self.leader_id, error_name(error_code))
            return
        logger.warning("fetch failed, leader=%d error=%s", self.leader_id, error_name(error_code))
        self._delay_requested(monotonic_ms)

    @override
    def on_partition_error(
        self, partition: Partition, state: PartitionFetchState, error_code: int, monotonic_ms: int
    ) -> None:
        key = partition.topic_partition
        self._note_denial(error_code)
        if error_code == OffsetOutOfRangeError.code:
            self.require(state, Need.BOUNDS)
        elif error_code == FencedLeaderEpochError.code:
            # Stop fetching the partition until the controller names its newer leader (rule no-later-epoch).
            logger.info("%s: fetch fenced, leader=%d leader_epoch=%d", key, self.leader_id, state.leader_epoch)
            self.mark_failed(key)
        else:
            line = "%s: fetch failed, leader=%d error=%s", key, self.leader_id, error_name(error_code)
            if error_code in NOT_READY_ERRORS:
                self._rarely.log(error_code, logging.INFO, *line)
            else:
                logger.info(*line)
            state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms

    def _note_denial(self, error_code: int) -> None:
        if error_code in DENIALS:
            self.denial = error_name(error_code)

    @override
    def on_append_error(
        self,
        partition: Partition,
        state: PartitionFetchState,
        data: FetchedPartition,
        error: Exception,
        monotonic_ms: int,
    ) -> None:
        key = partition.topic_partition
        if isinstance(error, DiskWaitError):
            self._wait_for_disk(partition, state, data, error)
        elif isinstance(error, CorruptRecordError | UnsupportedForMessageFormatError):
            # The records may have been damaged on their way, so they are fetched again.
            logger.error("%s: damaged records received, leader=%d: %s", key, self.leader_id, error)
            self._question(partition, state, monotonic_ms)
        elif isinstance(error, UnexpectedAppendOffsetError) and state.cleared_offset != state.offset:
            self._question(partition, state, monotonic_ms)  # a damaged offset is one reason for it
        else:
            self._retry_or_fail(partition, state, "append", error, monotonic_ms)

    def _retry_or_fail(
        self, partition: Partition, state: PartitionFetchState, step: str, error: Exception, monotonic_ms: int
    ) -> None:
        """Retries only after a storage error that leaves the directory online: a full disk may have room later."""
        key = partition.topic_partition
        if isinstance(error, KafkaStorageError) and partition.log.log_dir.failure is None:
            self._rarely.log(step, logging.ERROR, "%s: %s failed, retrying: %s", key, step, error)
            self._retry_later(partition, state, monotonic_ms)
        else:
            logger.error("%s: replication stopped: %s", key, error, exc_info=not isinstance(error, KafkaError))
            self.mark_failed(key)

    def _wait_for_disk(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, error: DiskWaitError
    ) -> None:
        key, end_offset = partition.topic_partition, partition.log.log_end_offset
        # An empty log may have started again at the first batch, whose offset is out of the leader's range (rule
        # log-start-inside-batch). And the read of a cold page is quicker than another fetch.
        should_keep = end_offset != state.offset or partition.log.cold_file is not None
        if data.records and should_keep and not isinstance(error, CopyDroppedError):
            data.copy_records()
            state.kept = data
        state.offset = end_offset
        self.require(state, Need.SYNC)
        self._session.ask_again(key)

    def _retry_later(self, partition: Partition, state: PartitionFetchState, monotonic_ms: int) -> None:
        # Retry from the current log end, which a failed append may have moved: an empty log starts at the first batch
        # (rule log-start-inside-batch).
        state.offset = partition.log.log_end_offset
        state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms

    @override
    def truncate(self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, now_ms: int) -> None:
        leader_end = EpochEndOffset(data.diverging_epoch, data.diverging_end_offset)
        try:
            with self._stamping_truncation(partition, state):
                state.offset = partition.truncate_to_diverging(leader_end, now_ms=now_ms, wait=False)
        finally:
            state.is_copying = is_copying(partition)
        if state.last_truncation == (leader_end, state.offset):
            # The same records were fetched again, so the leader's batches contradict its epochs.
            self.on_useless_records(partition, state, self.last_response_ms)
        state.last_truncation = leader_end, state.offset

    @override
    def restart_at(self, partition: Partition, state: PartitionFetchState, offset: int, now_ms: int) -> None:
        self._session.on_error()  # The response is not used, and a leader sends its offsets only once in a session.
        partition.log.begin_again(offset, now_ms=now_ms, wait=False)
        state.offset = offset

    @contextmanager
    def _stamping_truncation(self, partition: Partition, state: PartitionFetchState) -> Iterator[None]:
        """If records are removed in this context, the next fetch waits for a sync and a new stamp."""
        end_offset = partition.log.log_end_offset
        try:
            yield
        finally:
            if partition.log.log_end_offset < end_offset:
                partition.unstamped_truncations += 1
                self.require(state, Need.SYNC)

    # --- waiting for the disk ---

    def on_disk_work_ended(
        self, need: Need, partition: Partition, error: KafkaError | None, *, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]:
        """Ends one `hold` of the partition, for a SYNC or a PAUSE."""
        if (state := self.end_hold(partition)) is None:
            return NO_EFFECTS
        if error is not None:
            self._on_disk_error(partition, state, error, monotonic_ms)
        elif state.kept is not None and need is Need.SYNC:
            return self._apply_kept(partition, state, now_ms, monotonic_ms)
        return NO_EFFECTS

    @override
    def on_flush_error(
        self, partition: Partition, state: PartitionFetchState, error: KafkaError, monotonic_ms: int
    ) -> None:
        self.require(state, Need.FLUSH)  # No request may report the records before they are flushed.
        self._on_disk_error(partition, state, error, monotonic_ms)

    def _on_disk_error(
        self, partition: Partition, state: PartitionFetchState, error: KafkaError, monotonic_ms: int
    ) -> None:
        state.kept = None
        self._retry_or_fail(partition, state, "fsync", error, monotonic_ms)

    def _apply_kept(
        self, partition: Partition, state: PartitionFetchState, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]:
        kept, state.kept = state.kept, None
        if kept is None or partition.leader_epoch != state.leader_epoch:
            return NO_EFFECTS
        has_committed = self.apply(partition, state, kept, now_ms, monotonic_ms)
        if self.has_other_work():  # it may begin only after the next response
            self._shorten_waits(monotonic_ms)
        if not has_committed:
            return NO_EFFECTS
        return (HighWatermarkAdvanced(partition.topic_partition, partition.log.high_watermark),)

    def _shorten_waits(self, monotonic_ms: int) -> None:
        self.short_waits_until_ms = max(self.short_waits_until_ms, monotonic_ms + self.limits.wait_max_ms)

    @override
    def on_congestion(self, partition: Partition, state: PartitionFetchState, size: int) -> None:
        if partition.log.log_dir.charge(self._writer_of(partition), size):
            self.require(state, Need.PAUSE)

    def _writer_of(self, partition: Partition) -> Partition | Fetcher:
        """All partitions that catch up have one share of the disk together (rule largest-writer-waits)."""
        return self if self.fetch_states[partition.topic_partition].lag > 0 else partition

    def take_waiting_writers(self) -> list[WaitingWriter]:
        """The writers that need a PAUSE. Each of their partitions is not fetched until `on_disk_work_ended`."""
        if not (paused := self.take(Need.PAUSE)):
            return []
        writers = []
        for log_dir, writer in {(each.log.log_dir, self._writer_of(each)): None for each in paused}:
            lagging = (state for state in self.fetch_states.values() if state.lag > 0)
            members = [writer] if isinstance(writer, Partition) else self.partitions_of(lagging)
            held = self.hold([each for each in members if each.log.log_dir is log_dir])
            writers.append(WaitingWriter(log_dir, writer, held))
        return writers

    def take_unstored(self) -> list[Partition]:
        """The partitions that need a STORE. If there are any, later ones wait for `on_store_ended`."""
        if self._is_storing or not (waiting := self.take(Need.STORE)):
            return []
        taken = [each for each in waiting if each.log.stored_start_offset < each.log.log_start_offset]
        self._is_storing = bool(taken)
        return taken

    def on_store_ended(self, partitions: list[Partition]) -> None:
        self._is_storing = False
        for partition in partitions:
            if (state := self.fetch_states.get(partition.topic_partition)) is not None:
                self.mark_changed(state)

    # --- failed requests ---

    def on_request_failed(self, monotonic_ms: int) -> None:
        """Resets the session and delays the requested partitions, because no response arrived."""
        self._session.on_error()
        self._delay_requested(monotonic_ms)
        for state in self.waiting_for(Need.BOUNDS, take=True):
            # Go back to fetching after the backoff. That fetch finds again that the offset is out of range, and the
            # leader's log start and end are requested after it.
            state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms

    def on_request_cancelled(self) -> None:
        """Resets the session, so the next request is a full fetch. A request is cancelled when partitions are added."""
        self._session.on_error()

    def _delay_requested(self, monotonic_ms: int) -> None:
        for state in self.fetch_states.values():
            if state.requested is not None:
                state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
                self.mark_changed(state)

    # --- offsets out of range ---

    def bounds_request(self, timestamp: int) -> ListOffsetsRequest | None:
        """Requests the log starts (EARLIEST_TIMESTAMP) or log ends (LATEST_TIMESTAMP) of the partitions that need them;
        None if there are none."""
        assert timestamp in (EARLIEST_TIMESTAMP, LATEST_TIMESTAMP)
        topics: dict[str, list[ListOffsetsRequest.ListOffsetsPartition]] = {}
        for state in self.waiting_for(Need.BOUNDS):
            topic, index = state.topic_partition
            topics.setdefault(topic, []).append(
                ListOffsetsRequest.ListOffsetsPartition(
                    partition_index=index, current_leader_epoch=state.leader_epoch, timestamp=timestamp
                )
            )
        if not topics:
            return None
        return ListOffsetsRequest(
            replica_id=self.broker_id,
            topics=[ListOffsetsRequest.ListOffsetsTopic(name=name, partitions=parts) for name, parts in topics.items()],
        )

    def on_bounds_in_steps(
        self, starts: ListOffsetsResponse, ends: ListOffsetsResponse, *, now_ms: int, monotonic_ms: int
    ) -> Steps[None]:
        """Fits each log to the bounds in the two responses, and fetches it again (rule follower-out-of-range).

        Partitions may be added and removed between the steps.
        """
        self.last_response_ms = monotonic_ms
        first, last = _offsets_in(starts), _offsets_in(ends)
        for state in self.waiting_for(Need.BOUNDS):
            yield
            partition = self._partitions(key := state.topic_partition)
            if not state.needs & Need.BOUNDS or partition is None or state.leader_epoch != partition.leader_epoch:
                continue
            start, end = first.get(key, -1), last.get(key, -1)
            self.satisfy(state, Need.BOUNDS)
            if start < 0 or end < 0:
                state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
                continue
            try:
                if self.stays_behind(partition, state) and not state.reports_start:
                    if state.backlog is not None and state.backlog.fits(partition):
                        state.backlog = None
                    state.reports_start = start > partition.log.log_start_offset or 0 <= state.leader_start < start
                    state.leader_start = start
                    if state.reports_start:
                        # The fetch may put this replica into the ISR. Leaving it again would cancel a long wait.
                        self._shorten_waits(monotonic_ms)
                elif not self._fit_to_bounds(partition, state, LogBounds(start, end), now_ms):
                    state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
            except DiskWaitError:
                # The next fetch finds again that the offset is out of range.
                self.require(state, Need.SYNC)
            except KafkaError as error:
                self._retry_or_fail(partition, state, "truncation", error, monotonic_ms)
            state.offset = partition.log.log_end_offset

    def _fit_to_bounds(self, partition: Partition, state: PartitionFetchState, bounds: LogBounds, now_ms: int) -> bool:
        """Truncates a log that is ahead of the leader's, and restarts one that ends before the leader's log start.
        Returns False if the log does not change."""
        log = partition.log
        # A full disk asks for the bounds without any error, and may have space again when they arrive.
        logger.log(
            logging.DEBUG if bounds.start <= log.log_end_offset <= bounds.end else logging.WARNING,
            "%s: fetch offset out of range, log_end=%d leader_log_start=%d leader_log_end=%d",
            partition.topic_partition,
            log.log_end_offset,
            bounds.start,
            bounds.end,
        )
        if bounds.end < log.log_end_offset:
            with self._stamping_truncation(partition, state):
                log.truncate_to(bounds.end, now_ms=now_ms, wait=False)
        elif bounds.start > log.log_end_offset:
            log.truncate_fully_and_start_at(bounds.start, now_ms=now_ms, wait=False)
        else:
            log.request_check(log.log_end_offset - 1)  # The leader may not know our last epoch because it is damaged.
            return False
        return True


def _offsets_in(response: ListOffsetsResponse) -> dict[TopicPartition, int]:
    return {
        TopicPartition(topic.name, part.partition_index): part.offset
        for topic in response.topics
        for part in topic.partitions
        if part.error_code == NONE
    }
