"""One share group in one partition that this broker leads, for one leader epoch (SharePartition.java).

- A change takes effect in memory at once, and is never undone. One write to the share coordinator is under way at a
  time, and the next has all changes since. A write is repeated until it succeeds or is fenced.
- An acknowledgement is confirmed when all changes up to it are committed.
- Acquiring is not written, so a new leader knows no locks.
- After `end` the object does nothing more, and the next fetch loads a new one.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Callable, Sequence
from typing import Protocol

from kstore._native.log.log import HIGH_WATERMARK, TXN_COMMITTED, FetchData
from kstore._native.queues.deliveries import ACKNOWLEDGED, ARCHIVED, ARCHIVING, REJECT, RELEASE, Change
from kstore._native.queues.share_window import Batches, Demand, ShareWindow
from kstore.coordinator.share_state.state import NO_STATE, Range, ShareKey, ShareState
from kstore.errors import (
    CoordinatorNotAvailableError,
    CorruptRecordError,
    FencedLeaderEpochError,
    FencedStateEpochError,
    KafkaError,
    NotCachedError,
    NotLeaderOrFollowerError,
    UnknownServerError,
    UnknownTopicOrPartitionError,
)
from kstore.rate_limited_logger import RateLimitedLogger
from kstore.replica.partition import Partition
from kstore.server.groups.group_configs import ShareSettings
from kstore.server.shares.counters import ShareCounters
from kstore.server.shares.dead_letters import REFUSALS, write_letters
from kstore.server.shares.loading import load_state
from kstore.server.shares.state_client import LONGEST_BACKOFF_S, SUMMARIZE, WRITE, Call, Result, StateClient

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

# A fetch passes over so many stretches of aborted or missing records. It responds without records then.
MAX_READS = 20
# A full window counts as a stop when its first record has not changed for this time.
STOPPED_AFTER_MS = 5000

Waiter = Callable[[KafkaError | None], None]


class Readers(Protocol):
    """The members of the group that fetch from this broker."""

    counters: ShareCounters
    client: StateClient

    @property
    def settings(self) -> ShareSettings: ...

    def on_change(self, share: "SharePartition") -> None:
        """The partition may have records for a waiting fetch, or has finished its work."""


class SharePartition:
    def __init__(self, readers: Readers, key: ShareKey, partition: Partition) -> None:
        self.key = key
        self.partition_id = key.topic_id, key.partition
        self.partition = partition
        self.leader_epoch = partition.leader_epoch
        self.error: KafkaError | None = None  # the reason of its end
        self.is_loaded = False
        self.window = ShareWindow(0)
        self._readers = readers
        self._client = readers.client
        self._context = readers.client.context
        self._stored = NO_STATE  # the last committed write
        self._writing: ShareState | None = None
        self._is_stalled = False  # the write has failed once; no records are acquired, so that changes do not pile up
        self._has_letters_task = False
        self._verifications = 0  # one is under way, and the others share the next
        self._waiting_for_load: list[Waiter] | None = []  # None after the first seconds
        self._waiting_for_write: list[Waiter] = []
        self._waiting_for_next_write: list[Waiter] = []
        self._timer: asyncio.TimerHandle | None = None
        self._timer_ms = 0
        self._full_at_offset, self._stopped_ms = -1, 0
        self._context.start_task(self._load(partition.log.high_watermark))

    def __str__(self) -> str:
        return f"{self.partition.topic_partition}: share group {self.key.group_id!r}"

    # --- its life ---

    @property
    def is_current(self) -> bool:
        partition = self.partition
        return self.error is None and partition.leader is not None and partition.leader_epoch == self.leader_epoch

    @property
    def is_busy(self) -> bool:
        """True while it has work that goes on without members. The first seconds of a load may store `latest`."""
        is_loading = self._waiting_for_load is not None
        return self.is_current and (self._writing is not None or self._has_letters_task or is_loading)

    async def _load(self, latest_offset: int) -> None:
        # Fetches wait only briefly, because their other partitions may have records.
        wait_s = self._context.config.share_coordinator_write_timeout_ms / 1000
        timer = self._context.loop.call_later(wait_s, self._end_wait_for_load)
        try:
            await self._client.take_turn()
            while self.is_current and not self.is_loaded:
                offset_reset = self._readers.settings.offset_reset
                try:
                    self._begin(await load_state(self._client, self.key, self.partition, offset_reset, latest_offset))
                except CoordinatorNotAvailableError as error:
                    rarely.log(self.key.group_id, logging.WARNING, "%s cannot be loaded yet: %s", self, error)
                    self._readers.on_change(self)
        except FencedLeaderEpochError as error:
            rarely.log(self.key.group_id, logging.WARNING, "%s has had a later leader: %s", self, error)
            self._fail(error)
        except KafkaError as error:
            self._fail(error)
        finally:
            timer.cancel()
            if not self.is_loaded:
                self.end()

    def _begin(self, state: ShareState) -> None:
        if not self.is_current:
            return
        self._stored, self.window, self.is_loaded = state, ShareWindow(state.start_offset), True
        self.configure()
        self.window.restore(state.state_batches)
        if self.window.archiving():
            self._begin_letters()
        self._end_wait_for_load()
        self._readers.on_change(self)

    def _end_wait_for_load(self) -> None:
        waiting, self._waiting_for_load = self._waiting_for_load, None
        for waiter in waiting or ():
            waiter(self.error)

    def when_loaded(self, waiter: Waiter) -> None:
        """Calls `waiter` after the load, or when that takes long."""
        if self._waiting_for_load is None:
            waiter(self.error)
        else:
            self._waiting_for_load.append(waiter)

    def verify(self) -> None:
        """Ends if the stored state was reset. A write would show that, but there is none while no records arrive."""
        self._verifications += 1
        if self._verifications > 1:
            return
        known = self._stored

        def compare(found: Result) -> None:
            is_wanted_again, self._verifications = self._verifications > 1, 0
            if isinstance(found, ShareState) and (
                found.state_epoch != known.state_epoch or found.start_offset < known.start_offset
            ):
                self.end(NotLeaderOrFollowerError(f"{self} was reset"))
            elif is_wanted_again and self.is_current:
                self.verify()

        self._client.send(Call(self._client, SUMMARIZE, self.key, NO_STATE, compare))

    def configure(self) -> None:
        settings = self._readers.settings
        self.window.configure(
            max_deliveries=settings.max_deliveries,
            lock_ms=settings.lock_ms,
            max_distance=settings.max_distance,
            may_renew=settings.may_renew,
            has_dead_letters=bool(settings.dead_letter_topic),
        )

    def _fail(self, error: KafkaError) -> None:
        """Ends with the error that clients expect for one of the share coordinator."""
        if isinstance(error, FencedLeaderEpochError | FencedStateEpochError):
            error = NotLeaderOrFollowerError(f"{self}: {error}")
        elif not isinstance(error, NotLeaderOrFollowerError | UnknownTopicOrPartitionError):
            rarely.log(self.key.group_id, logging.WARNING, "%s has no usable state: %s", self, error)
            error = UnknownServerError(f"{self}: {error}")
        self.end(error)

    def end(self, error: KafkaError | None = None) -> None:
        if self.error is not None:
            return
        self.error = error or NotLeaderOrFollowerError(f"{self} is not served here any more")
        if self._timer is not None:
            self._timer.cancel()
        self._readers.on_change(self)
        self._end_wait_for_load()
        self._end_wait_for_writes(self.error)

    # --- acquiring ---

    def _bound(self) -> int:
        stored = self.partition.log
        return stored.last_stable_offset if self._readers.settings.is_read_committed else stored.high_watermark

    def has_records(self) -> bool:
        if not self.is_loaded or self._is_stalled:
            return False
        offset = self.window.next_offset()
        if offset < 0 and self.window.end_offset < self._bound():
            self._on_full_window()
        return 0 <= offset < self._bound()

    def read(self, max_bytes: int, *, is_first: bool, wait: bool) -> FetchData:
        """The batches from the next record on. The first batch of a response may exceed `max_bytes`."""
        stored = self.partition.log
        bound = TXN_COMMITTED if self._readers.settings.is_read_committed else HIGH_WATERMARK
        return stored.read(max(self.window.next_offset(), stored.log_start_offset), max_bytes, bound, is_first, wait)

    def acquire(self, demand: Demand, max_bytes: int, *, is_first: bool, wait: bool) -> tuple[list[Change], bytes]:
        """The acquired ranges and their batches. Raises KafkaError, and without `wait` NotCachedError."""
        now_ms, wanted = self._context.clock.monotonic_ms(), demand.max_records
        for _ in range(MAX_READS):
            self._skip_deleted()
            if not self.has_records():
                break
            data = self.read(max_bytes, is_first=is_first, wait=wait)
            if data.first_entry_incomplete:
                break
            if isinstance(data.records, bytes):  # Compaction has left no batch below the bound.
                self.window.skip_to(self._bound())
                break
            try:
                found = Batches(data.records, self.partition.log.log_end_offset, wait)
                acquired, batches = self.window.acquire(found, data.aborted_transactions, demand, now_ms)
            except CorruptRecordError as error:
                rarely.log((self.key, "damaged"), logging.ERROR, "%s cannot go on: %s", self, error)
                raise
            except NotCachedError as error:
                error.warmup = data.records.read
                raise
            except OSError as error:
                raise self.partition.log.log_dir.io_error(f"reading for {self}", error) from error
            if acquired:
                self._readers.counters.acquired += wanted - demand.max_records
                self._set_timer(now_ms + self._readers.settings.lock_ms)
                return acquired, batches
        self._context.loop.call_soon(self._write)  # not at once, because it wakes other fetches
        return [], b""

    def _skip_deleted(self) -> None:
        offset, log_start_offset = self.window.next_offset(), self.partition.log.log_start_offset
        if 0 <= offset < log_start_offset:
            message = "%s misses deleted records, first_offset=%d log_start_offset=%d"
            rarely.log((self.key, "deleted"), logging.WARNING, message, self, offset, log_start_offset)
            self.window.skip_to(log_start_offset)

    def _on_full_window(self) -> None:
        start_offset, now_ms = self.window.start_offset, self._context.clock.monotonic_ms()
        if start_offset != self._full_at_offset:
            self._full_at_offset, self._stopped_ms = start_offset, now_ms + STOPPED_AFTER_MS
        elif self._stopped_ms and now_ms >= self._stopped_ms:
            self._stopped_ms = 0
            self._readers.counters.stops += 1
            message = "%s is stopped until a member finishes offset %d (share.partition.max.record.locks=%d)"
            limit = self._readers.settings.max_distance
            rarely.log((self.key, "stopped"), logging.WARNING, message, self, start_offset, limit)

    # --- finishing ---

    def acknowledge(self, batches: Sequence[object], owner: int, waiter: Waiter, *, is_renewal: bool) -> None:
        """Raises KafkaError, or calls `waiter` when the changes are committed."""
        self.window.acknowledge(batches, owner, self._context.clock.monotonic_ms(), is_renewal)
        self._waiting_for_next_write.append(waiter)
        self._write()

    def release(self, owner: int) -> None:
        self.configure()
        self.window.release(owner, self._context.clock.monotonic_ms())
        self._write()

    def expire(self, monotonic_ms: int) -> int:
        """Releases the records whose locks end by this time, and returns their number."""
        self.configure()
        count = self.window.expire(monotonic_ms) if self.is_current else 0
        self._readers.counters.expired += count
        self._write()
        return count

    def _set_timer(self, due_ms: int) -> None:
        if self._timer is None or due_ms < self._timer_ms:
            if self._timer is not None:
                self._timer.cancel()
            delay_ms = max(1, due_ms - self._context.clock.monotonic_ms())
            self._timer, self._timer_ms = self._context.loop.call_later(delay_ms / 1000, self._on_timer), due_ms

    def _on_timer(self) -> None:
        self._timer = None
        self.expire(self._context.clock.monotonic_ms())
        if self.error is None and (due_ms := self.window.next_expiry_ms()) is not None:
            self._set_timer(due_ms)

    # --- writing ---

    def _write(self) -> None:
        if self._writing is not None:
            return
        if not self.is_current:
            self.end()
            return
        window = self.window
        changes, start_offset = window.take_unwritten(), window.start_offset
        if not changes:
            self._end_wait_for_writes(None)
            return
        ranges = []
        for each in changes:
            self._count(each)
            if each.last_offset >= start_offset:
                ranges.append(Range(max(each.first_offset, start_offset), each.last_offset, each.state, each.count))
        finished_count = min(window.end_offset - start_offset - window.unfinished_count, 2**31 - 1)
        self._waiting_for_write, self._waiting_for_next_write = self._waiting_for_next_write, []
        self._writing = ShareState(self._stored.state_epoch, self.leader_epoch, start_offset, finished_count, ranges)
        self._client.send(Call(self._client, WRITE, self.key, self._writing, self._on_written))

    def _count(self, change: Change) -> None:
        counters, size = self._readers.counters, change.last_offset + 1 - change.first_offset
        if change.state == ACKNOWLEDGED:
            counters.accepted += size
        elif change.cause == REJECT:
            counters.rejected += size
        elif change.state == ARCHIVED and change.cause == RELEASE:
            self._drop(change, "it has no dead-letter topic")

    def _drop(self, change: Change, reason: str) -> None:
        self._readers.counters.dropped += change.last_offset + 1 - change.first_offset
        message = "%s drops records, first_offset=%d last_offset=%d delivery_count=%d: %s"
        log.warning(message, self, change.first_offset, change.last_offset, change.count, reason)

    def _on_written(self, result: Result) -> None:
        assert self._writing is not None
        if isinstance(result, ShareState):
            self._stored, self._writing, self._is_stalled = self._writing, None, False
            if any(each.delivery_state == ARCHIVING for each in self._stored.state_batches):
                self._begin_letters()
            confirmed, self._waiting_for_write = self._waiting_for_write, []
            self._write()
            self._readers.on_change(self)
            for waiter in confirmed:
                waiter(None)
        elif not self.is_current or self._client.is_stopping:
            self.end()
        elif isinstance(result, CoordinatorNotAvailableError):
            rarely.log(self.key.group_id, logging.WARNING, "%s waits, its state is not written: %s", self, result)
            self._is_stalled = True
            self._end_wait_for_writes(result)
            self._client.send(Call(self._client, WRITE, self.key, self._writing, self._on_written))
        else:
            self._fail(result)

    def _end_wait_for_writes(self, error: KafkaError | None) -> None:
        waiting = self._waiting_for_write + self._waiting_for_next_write
        self._waiting_for_write, self._waiting_for_next_write = [], []
        for waiter in waiting:
            waiter(error)

    # --- dead letters ---

    def _begin_letters(self) -> None:
        if not self._has_letters_task:
            self._has_letters_task = True
            self._context.start_task(self._write_letters())

    async def _write_letters(self) -> None:
        """A letter is tried as long as it may succeed. After another refusal its record is dropped, as in Kafka."""
        readers, group_id = self._readers, self.key.group_id
        try:
            while self.is_current and (failed := self.window.archiving()):
                try:
                    for offset in await write_letters(self._client, group_id, readers.settings, self.partition, failed):
                        self.window.archive(offset, offset, ARCHIVING)
                        readers.counters.dead_letters += 1
                except REFUSALS as error:
                    for change in failed:
                        self._drop(change, f"their dead letters are refused: {error}")
                        self.window.archive(change.first_offset, change.last_offset, ARCHIVING)
                except (KafkaError, OSError) as error:
                    rarely.log(group_id, logging.WARNING, "%s has not written dead letters yet: %s", self, error)
                    await sleep(LONGEST_BACKOFF_S)
                self._write()
        finally:
            self._has_letters_task = False
            readers.on_change(self)
