"""Fetching from one leader: the next request, and what its response does to the logs. No I/O of its own.

Each partition is in one of these states: fetched; delayed after an error; waiting for the leader's log bounds because
its offset was out of range; throttled; or failed, which lasts until the controller sends the partition again. A
response only counts for partitions that have not changed since the request: the same leader epoch and the same offset
(rules no-later-epoch and follower-out-of-range; AbstractFetcherThread.scala, ReplicaFetcherThread.scala).

No append or truncation waits for the disk. A partition that needs an fsync is left out of the requests until the caller
has run it (`take_blocked`, `take_unflushed`), and the others go on.

A partition on a full disk is not fetched, because it would join the ISR again (rule full-disk). It only asks for the
leader's log bounds. When the log start has moved, it fetches to take it over and to report it, so that DeleteRecords
succeeds and frees space here too.
"""

import logging
from collections.abc import Callable, Iterable
from typing import NamedTuple

from kstore.error_names import error_codes, error_name
from kstore.errors import (
    NONE,
    CorruptRecordError,
    DiskWaitError,
    FencedLeaderEpochError,
    KafkaError,
    KafkaStorageError,
    OffsetOutOfRangeError,
)
from kstore.log.partition.leader_epoch import EpochEndOffset
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, ZERO_UUID, TopicPartition
from kstore.protocol.messages.fetch import FetchRequest
from kstore.protocol.messages.list_offsets import ListOffsetsRequest, ListOffsetsResponse
from kstore.replica.effects import NO_EFFECTS, Effect
from kstore.replica.fetch_session import FetchSession, RequestedPartition
from kstore.replica.fetched_data import FetchedPartition, FollowerFetchResponse
from kstore.replica.partition import Partition
from kstore.replica.replica_state import NEVER_MS
from kstore.replica.throttle import ReplicationQuotas, is_listed

logger = logging.getLogger(__name__)

# The leader has no such session, or another state of it. The next request creates a new one.
SESSION_ERRORS = error_codes(
    "FETCH_SESSION_ID_NOT_FOUND",
    "INVALID_FETCH_SESSION_EPOCH",
    "UNKNOWN_TOPIC_ID",
    "INCONSISTENT_TOPIC_ID",
    "FETCH_SESSION_TOPIC_ID_ERROR",
)

FETCH_VERSION = 17
LIST_OFFSETS_VERSION = 9

# How often the log starts are checked: retention moves them, and the leader has to know (rule offset-order).
LOG_START_CHECK_MS = 1000
# How often a partition on a full disk asks for the leader's log bounds.
FULL_DISK_BOUNDS_MS = 1000
# The longest wait of a request while a partition waits for the disk, because only the next request can fetch that one.
DISK_WAIT_MS = 20


class FetchLimits(NamedTuple):
    """The size and time limits of a follower's fetches (`replica.fetch.*`)."""

    max_bytes: int = 1 << 20
    response_max_bytes: int = 10 << 20
    min_bytes: int = 1
    wait_max_ms: int = 500
    backoff_ms: int = 1000


class PartitionFetchState:
    """From which offset a partition is fetched, and in which leader epoch. `lag` is the number of records behind the
    leader's high watermark, -1 while unknown.

    On a full disk `leader_start` is the leader's log start at `bounds_asked_ms`, -1 before. `reports_start` is true
    from a move of that start until the leader has got a fetch with the follower's new one.

    `kept` is a response that is applied again after a wait for the disk.
    """

    __slots__ = (
        "bounds_asked_ms",
        "delayed_until_ms",
        "kept",
        "lag",
        "leader_epoch",
        "leader_start",
        "needs_bounds",
        "offset",
        "reports_start",
    )

    def __init__(self, leader_epoch: int, offset: int) -> None:
        self.leader_epoch = leader_epoch
        self.offset = offset
        self.delayed_until_ms = 0
        self.needs_bounds = False
        self.lag = -1
        self.leader_start = -1
        self.bounds_asked_ms = -FULL_DISK_BOUNDS_MS
        self.reports_start = False
        self.kept: FetchedPartition | None = None


class LogBounds(NamedTuple):
    """Log start and log end of a partition at the leader."""

    start: int
    end: int


class Fetcher:
    """Builds the fetches to one leader and applies their responses.

    `partitions` returns the replica of a partition, or None if it is gone.
    """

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
        # Size of all records received.
        self.bytes_in = 0
        self.last_response_ms = NEVER_MS
        # Partitions on a full disk whose log start the request in flight reports.
        self._start_reports: dict[TopicPartition, PartitionFetchState] = {}
        self._unflushed: dict[TopicPartition, Partition] = {}
        self._blocked: dict[TopicPartition, Partition] = {}
        # Number of fsyncs that the caller has taken for a partition and not ended yet.
        self._on_disk: dict[TopicPartition, int] = {}
        self._partitions = partitions
        self._quotas = quotas
        self._session = FetchSession()
        # Partitions whose state may have changed since the last request. The session covers all others.
        self._changed: dict[TopicPartition, None] = {}
        # Partitions added since the last request.
        self._added: set[TopicPartition] = set()
        # The state of each partition that the request in flight fetches.
        self._requested: dict[TopicPartition, PartitionFetchState] = {}
        self._topic_names: dict[bytes, str] = {}
        self._log_starts_checked_ms = 0
        self._session_errors = 0

    def add(self, partition: Partition) -> None:
        """Adds a partition.

        It is fetched from the log end, not from the high watermark: the leader's response says whether the log has to
        be truncated (rule truncate-on-fetch).
        """
        key = partition.topic_partition
        self.fetch_states[key] = PartitionFetchState(partition.leader_epoch, partition.log.log_end_offset)
        self.failed_partitions.discard(key)
        self._changed[key] = None
        self._added.add(key)
        if partition.log.must_flush:
            self._unflushed[key] = partition

    def remove(self, topic_partition: TopicPartition) -> None:
        self.fetch_states.pop(topic_partition, None)
        self.failed_partitions.discard(topic_partition)
        self._unflushed.pop(topic_partition, None)
        self._blocked.pop(topic_partition, None)
        self._changed[topic_partition] = None
        self._added.discard(topic_partition)

    def mark_failed(self, topic_partition: TopicPartition) -> None:
        """Stops fetching the partition until the next LeaderAndIsr request or restart."""
        self.remove(topic_partition)
        self.failed_partitions.add(topic_partition)

    @property
    def max_lag(self) -> int:
        return max((state.lag for state in self.fetch_states.values()), default=0)

    @property
    def has_added_partitions(self) -> bool:
        """True if a partition was added that the request in flight does not fetch."""
        return bool(self._added)

    # --- fetching ---

    def fetch_request(self, *, broker_epoch: int, monotonic_ms: int) -> FetchRequest | None:
        """The next request, or None if no partition may be fetched now."""
        session = self._session
        if not session.is_full and monotonic_ms - self._log_starts_checked_ms >= LOG_START_CHECK_MS:
            self._check_log_starts(monotonic_ms)
        topics: dict[bytes, list[FetchRequest.FetchPartition]] = {}
        forgotten: dict[bytes, list[int]] = {}
        keys: Iterable[TopicPartition] = list(self._changed)
        if session.is_full:
            session.start_full_request()
            self._requested = {}
            keys = list(self.fetch_states)
        self._changed = {}
        self._added.clear()
        for key in keys:
            state = self.fetch_states.get(key)
            partition = None if state is None else self._partitions(key)
            if state is None or partition is None or not self._may_fetch(key, state, partition, monotonic_ms):
                if state is not None:
                    self._changed[key] = None  # check it again for the next request
                old = session.forget(key)
                self._requested.pop(key, None)
                if old is not None:
                    forgotten.setdefault(old.topic_id, []).append(key.partition)
                continue
            self._requested[key] = state
            if state.reports_start:
                self._start_reports[key] = state
            self._add_to_request(key, state, partition, topics, forgotten)
        if not session.partitions:
            # Reset the empty session. The leader may still have it, and the next full request closes it.
            session.on_error()
            return None
        return FetchRequest(
            replica_state=FetchRequest.ReplicaState(replica_id=self.broker_id, replica_epoch=broker_epoch),
            max_wait_ms=min(self.limits.wait_max_ms, DISK_WAIT_MS) if self._on_disk else self.limits.wait_max_ms,
            min_bytes=self.limits.min_bytes,
            max_bytes=self.limits.response_max_bytes,
            session_id=session.id,
            session_epoch=session.epoch,
            topics=[FetchRequest.FetchTopic(topic_id=id, partitions=parts) for id, parts in topics.items()],
            forgotten_topics_data=[
                FetchRequest.ForgottenTopic(topic_id=id, partitions=parts) for id, parts in forgotten.items()
            ],
        )

    def _add_to_request(
        self,
        key: TopicPartition,
        state: PartitionFetchState,
        partition: Partition,
        topics: dict[bytes, list[FetchRequest.FetchPartition]],
        forgotten: dict[bytes, list[int]],
    ) -> None:
        log = partition.log
        topic_id = log.topic_id or ZERO_UUID
        epoch, offset, start = log.latest_epoch, state.offset, log.log_start_offset
        wanted = RequestedPartition(topic_id, state.leader_epoch, offset, epoch, start)
        has_changed, old = self._session.request(key, wanted)
        if old is not None:
            forgotten.setdefault(old.topic_id, []).append(key.partition)
        if has_changed:
            self._topic_names[topic_id] = key.topic
            topics.setdefault(topic_id, []).append(
                FetchRequest.FetchPartition(
                    partition=key.partition,
                    current_leader_epoch=state.leader_epoch,
                    fetch_offset=offset,
                    last_fetched_epoch=epoch,
                    log_start_offset=start,
                    partition_max_bytes=self.limits.max_bytes,
                )
            )

    def _may_fetch(
        self, key: TopicPartition, state: PartitionFetchState, partition: Partition, monotonic_ms: int
    ) -> bool:
        if state.needs_bounds or monotonic_ms < state.delayed_until_ms:
            return False
        if key in self._unflushed or key in self._blocked or key in self._on_disk:
            return False
        if partition.log.log_dir.space.is_full and not state.reports_start:
            if monotonic_ms - state.bounds_asked_ms >= FULL_DISK_BOUNDS_MS:
                state.needs_bounds, state.bounds_asked_ms = True, monotonic_ms
            return False
        throttled = partition.log.config.follower_replication_throttled_replicas
        if not throttled or self._quotas is None or state.lag == 0:
            return True
        return not self._quotas.is_follower_throttled(key, throttled, monotonic_ms)

    def _check_log_starts(self, monotonic_ms: int) -> None:
        self._log_starts_checked_ms = monotonic_ms
        for key, requested in self._session.partitions.items():
            partition = self._partitions(key)
            if partition is not None and partition.log.log_start_offset != requested.log_start_offset:
                self._changed[key] = None

    def on_fetch_response(
        self, response: FollowerFetchResponse, *, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]:
        """Appends the records of the response, or truncates the logs."""
        self.last_response_ms = monotonic_ms
        if response.error_code != NONE:
            self._on_fetch_error(response.error_code, monotonic_ms)
            return NO_EFFECTS
        self._session_errors = 0
        self._session.on_response(response.session_id)
        has_no_session = self._session.is_full
        effects = NO_EFFECTS
        for topic in response.responses:
            name = self._topic_names.get(topic.topic_id, "")
            for data in topic.partitions:
                key = TopicPartition(name, data.partition_index)
                state, requested = self.fetch_states.get(key), self._session.partitions.get(key)
                partition = self._partitions(key)
                if state is None or requested is None or partition is None or self._requested.get(key) is not state:
                    continue
                if state.offset != requested.offset or partition.leader_epoch != state.leader_epoch:
                    continue
                self._changed[key] = None
                effects += self._on_partition_data(partition, state, data, now_ms, monotonic_ms)
                if has_no_session and data.records and key in self.fetch_states:
                    # Fetch it last next time, so that the size limit of a response starves no partition. Within a
                    # session the leader does this.
                    self.fetch_states[key] = self.fetch_states.pop(key)
        self._end_start_reports()
        return effects

    def _end_start_reports(self) -> None:
        """Ends the reports of partitions that the response has left out, because the leader has nothing new."""
        while self._start_reports:
            key, state = self._start_reports.popitem()
            if key not in self._changed:
                state.reports_start = False
                self._changed[key] = None

    def _on_fetch_error(self, error_code: int, monotonic_ms: int) -> None:
        self._session.on_error(error_code)
        self._session_errors += 1
        if error_code in SESSION_ERRORS and self._session_errors == 1:
            logger.info("fetch session ended, leader=%d error=%s", self.leader_id, error_name(error_code))
            return
        logger.warning("fetch failed, leader=%d error=%s", self.leader_id, error_name(error_code))
        self._delay_requested(monotonic_ms)

    def _on_partition_data(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]:
        key = partition.topic_partition
        if data.error_code == NONE:
            try:
                return self._append(partition, state, data, now_ms, monotonic_ms)
            except DiskWaitError:
                self._wait_for_disk(partition, state, data)
            except CorruptRecordError as error:
                # The records may have been damaged on their way, so they are fetched again.
                logger.error("%s: damaged records received, leader=%d: %s", key, self.leader_id, error)
                self._retry_later(partition, state, monotonic_ms)
            except KafkaStorageError as error:
                if partition.log.log_dir.failure is None:  # a full disk may have room again later
                    logger.error("%s: append failed, retrying: %s", key, error)
                    self._retry_later(partition, state, monotonic_ms)
                else:
                    self.mark_failed(key)
            except Exception as error:  # one partition must not stop the others
                logger.error("%s: replication stopped: %s", key, error, exc_info=not isinstance(error, KafkaError))
                self.mark_failed(key)
        elif data.error_code == OffsetOutOfRangeError.code:
            state.needs_bounds = True
        elif data.error_code == FencedLeaderEpochError.code:
            # Stop fetching the partition until the controller names its newer leader (rule no-later-epoch).
            logger.info("%s: fetch fenced, leader=%d leader_epoch=%d", key, self.leader_id, state.leader_epoch)
            self.mark_failed(key)
        else:
            logger.info("%s: fetch failed, leader=%d error=%s", key, self.leader_id, error_name(data.error_code))
            state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
        return NO_EFFECTS

    def _wait_for_disk(self, partition: Partition, state: PartitionFetchState, data: FetchedPartition) -> None:
        key, end_offset = partition.topic_partition, partition.log.log_end_offset
        if data.records and end_offset != state.offset:
            # The empty log has started again at the first batch (rule log-start-inside-batch). Keep the records,
            # because that offset is out of the leader's range.
            records = memoryview(bytes(data.records))
            state.kept = FetchedPartition(
                key.partition, NONE, data.high_watermark, data.log_start_offset, data.diverging_epoch, records
            )
        state.offset = end_offset
        self._blocked[key] = partition
        if key in self._session.partitions:
            self._session.ask_again(key)

    def _retry_later(self, partition: Partition, state: PartitionFetchState, monotonic_ms: int) -> None:
        # Retry from the current log end, which a failed append may have moved: an empty log starts at the first batch
        # (rule log-start-inside-batch).
        state.offset = partition.log.log_end_offset
        state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms

    def _append(
        self, partition: Partition, state: PartitionFetchState, data: FetchedPartition, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]:
        log = partition.log
        diverging = data.diverging_epoch
        if diverging.epoch >= 0 and diverging.end_offset >= 0:
            # Truncate to the diverging epoch and ignore the rest of this partition's response (rule divergence-check).
            leader_end = EpochEndOffset(diverging.epoch, diverging.end_offset)
            state.offset = partition.truncate_to_diverging(leader_end, now_ms=now_ms, wait=False)
            return NO_EFFECTS
        if state.offset != log.log_end_offset:
            raise AssertionError(f"{log} was fetched from {state.offset}, not from its end")
        start_offset = log.log_start_offset
        records = b"" if log.log_dir.space.is_full else data.records or b""
        effects = partition.append_as_follower(
            records,
            leader_epoch=state.leader_epoch,
            high_watermark=data.high_watermark,
            log_start_offset=data.log_start_offset,
            now_ms=now_ms,
            wait=False,
        )
        state.offset = log.log_end_offset
        state.reports_start &= log.log_start_offset != start_offset
        state.lag = max(0, data.high_watermark - state.offset)
        if log.must_flush:
            self._unflushed[partition.topic_partition] = partition
        self._record_size(partition, len(records), monotonic_ms)
        return effects

    # --- waiting for the disk ---

    def take_unflushed(self) -> list[Partition]:
        """Partitions that `flush.messages` wants flushed before a request reports their records as replicated. Each is
        not fetched until `on_flush_ended`."""
        return self._take(self._unflushed)

    def take_blocked(self) -> list[Partition]:
        """Partitions whose append or truncation has raised DiskWaitError. Each is not fetched until `on_sync_ended`."""
        return self._take(self._blocked)

    def _take(self, waiting: dict[TopicPartition, Partition]) -> list[Partition]:
        taken = list(waiting.values())
        for key in waiting:
            self._on_disk[key] = self._on_disk.get(key, 0) + 1
        waiting.clear()
        return taken

    def on_flush_ended(self, partition: Partition, error: KafkaError | None, *, monotonic_ms: int) -> None:
        """After an error the partition is fetched only after another flush."""
        state = self._end_disk_wait(partition, error, monotonic_ms)
        if state is not None and error is not None:
            self._unflushed[partition.topic_partition] = partition

    def on_sync_ended(
        self, partition: Partition, error: KafkaError | None, *, now_ms: int, monotonic_ms: int
    ) -> tuple[Effect, ...]:
        state = self._end_disk_wait(partition, error, monotonic_ms)
        if state is None or state.kept is None:
            return NO_EFFECTS
        kept, state.kept = state.kept, None
        return (
            NO_EFFECTS if error is not None else self._on_partition_data(partition, state, kept, now_ms, monotonic_ms)
        )

    def _end_disk_wait(
        self, partition: Partition, error: KafkaError | None, monotonic_ms: int
    ) -> PartitionFetchState | None:
        """Returns the state of the partition if it is still fetched."""
        key = partition.topic_partition
        self._on_disk[key] -= 1
        if not self._on_disk[key]:
            del self._on_disk[key]
        state = self.fetch_states.get(key)
        if state is None or self._partitions(key) is not partition:
            return None
        self._changed[key] = None
        if error is None:
            return state
        if partition.log.log_dir.failure is None:  # a full disk may have room again later
            state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
            return state
        logger.error("%s: replication stopped: %s", key, error)
        self.mark_failed(key)
        return None

    def _record_size(self, partition: Partition, size: int, monotonic_ms: int) -> None:
        self.bytes_in += size
        throttled = partition.log.config.follower_replication_throttled_replicas
        if throttled and self._quotas and is_listed(throttled, partition.topic_partition.partition, self.broker_id):
            self._quotas.follower.record(size, monotonic_ms)

    def on_request_failed(self, monotonic_ms: int) -> None:
        """Resets the session and delays the requested partitions, because no response arrived."""
        self._session.on_error()
        self._delay_requested(monotonic_ms)
        for state in self.fetch_states.values():
            if state.needs_bounds:
                # Go back to fetching after the backoff. That fetch finds again that the offset is out of range, and the
                # leader's log start and end are requested after it.
                state.needs_bounds = False
                state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms

    def on_request_cancelled(self) -> None:
        """Resets the session, so the next request is a full fetch. A request is cancelled when partitions are added."""
        self._session.on_error()

    def _delay_requested(self, monotonic_ms: int) -> None:
        for key, state in self._requested.items():
            state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
            self._changed[key] = None

    # --- offsets out of range ---

    def bounds_request(self, timestamp: int) -> ListOffsetsRequest | None:
        """Requests the log starts (EARLIEST_TIMESTAMP) or log ends (LATEST_TIMESTAMP) of the partitions that need them;
        None if there are none."""
        assert timestamp in (EARLIEST_TIMESTAMP, LATEST_TIMESTAMP)
        topics: dict[str, list[ListOffsetsRequest.ListOffsetsPartition]] = {}
        for topic_partition, state in self.fetch_states.items():
            if state.needs_bounds:
                topics.setdefault(topic_partition.topic, []).append(
                    ListOffsetsRequest.ListOffsetsPartition(
                        partition_index=topic_partition.partition,
                        current_leader_epoch=state.leader_epoch,
                        timestamp=timestamp,
                    )
                )
        if not topics:
            return None
        return ListOffsetsRequest(
            replica_id=self.broker_id,
            topics=[ListOffsetsRequest.ListOffsetsTopic(name=name, partitions=parts) for name, parts in topics.items()],
        )

    def on_bounds(
        self, starts: ListOffsetsResponse, ends: ListOffsetsResponse, *, now_ms: int, monotonic_ms: int
    ) -> None:
        """Fits each log to the bounds in the two responses, and fetches it again (rule follower-out-of-range)."""
        self.last_response_ms = monotonic_ms
        first, last = _offsets_in(starts), _offsets_in(ends)
        for topic_partition, state in list(self.fetch_states.items()):
            partition = self._partitions(topic_partition)
            if not state.needs_bounds or partition is None or state.leader_epoch != partition.leader_epoch:
                continue
            start, end = first.get(topic_partition, -1), last.get(topic_partition, -1)
            self._changed[topic_partition] = None
            if start < 0 or end < 0:
                state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
                state.needs_bounds = False
                continue
            try:
                if partition.log.log_dir.space.is_full and not state.reports_start:
                    state.reports_start = start > partition.log.log_start_offset or 0 <= state.leader_start < start
                    state.leader_start = start
                elif not self._fit_to_bounds(partition, LogBounds(start, end), now_ms):
                    state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
            except DiskWaitError:
                # The next fetch finds again that the offset is out of range.
                self._blocked[topic_partition] = partition
            except KafkaError as error:
                if not isinstance(error, KafkaStorageError) or partition.log.log_dir.failure is not None:
                    logger.error("%s: replication stopped: %s", topic_partition, error)
                    self.mark_failed(topic_partition)
                    continue
                logger.error("%s: truncation failed, retrying: %s", topic_partition, error)
                state.delayed_until_ms = monotonic_ms + self.limits.backoff_ms
            state.needs_bounds = False
            state.offset = partition.log.log_end_offset

    def _fit_to_bounds(self, partition: Partition, bounds: LogBounds, now_ms: int) -> bool:
        """Truncates a log that is ahead of the leader's, and restarts one that ends before the leader's log start.
        Returns False if the log does not change."""
        log = partition.log
        logger.warning(
            "%s: fetch offset out of range, log_end=%d leader_log_start=%d leader_log_end=%d",
            partition.topic_partition,
            log.log_end_offset,
            bounds.start,
            bounds.end,
        )
        if bounds.end < log.log_end_offset:
            log.truncate_to(bounds.end, now_ms=now_ms, wait=False)
        elif bounds.start > log.log_end_offset:
            log.truncate_fully_and_start_at(bounds.start, now_ms=now_ms, wait=False)
        else:
            return False
        return True


def _offsets_in(response: ListOffsetsResponse) -> dict[TopicPartition, int]:
    return {
        TopicPartition(topic.name, part.partition_index): part.offset
        for topic in response.topics
        for part in topic.partitions
        if part.error_code == NONE
    }
