"""One share group in one partition, while this broker leads it without a break (SharePartition.java).

    LOADING --> (LOADING_LONG, AWAITING_SETTINGS) --> SERVING <--> STALLED        each of them --> ENDED

- A change takes effect in memory at once, and is never undone. Its write is repeated until it succeeds or is fenced.
- The first start offset and the fate of a failed record cannot be undone, so they get fresh settings.
- Acquiring is not written, so a new leader knows no locks.
- After `end` the object does nothing more, and the next fetch loads a new one.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Hashable, Sequence
from enum import Enum, auto
from functools import partial
from typing import TYPE_CHECKING, Protocol

from kstore._native.log.log import HIGH_WATERMARK, TXN_COMMITTED, FetchData
from kstore.cluster.image import GROUP_RESOURCE
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.coordinator.share_state.state import NO_STATE, ShareKey, ShareState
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
from kstore.log.queues.deliveries import ACKNOWLEDGED, ARCHIVED, ARCHIVING, AVAILABLE, REJECT, RELEASE, Change
from kstore.replica.partition import Partition
from kstore.server.groups.group_configs import ShareSettings
from kstore.server.shares import archived
from kstore.server.shares.counters import ShareCounters
from kstore.server.shares.dead_letters import REFUSALS, Source, write_letters
from kstore.server.shares.fresh_configs import FreshConfigs
from kstore.server.shares.loading import FirstFetch, load_state
from kstore.server.shares.share_window import Batches, Demand, ShareWindow
from kstore.server.shares.state_client import LONGEST_BACKOFF_S, SUMMARIZE, WRITE, Call, Result, StateClient
from kstore.server.shares.state_writes import StateWrites, Waiter

if TYPE_CHECKING:
    from kstore.server.remote.archive import Archive

log = logging.getLogger(__name__)
rarely = RateLimitedLogger(log)

# A fetch passes over so many stretches of aborted or missing records. It responds without records then.
MAX_READS = 20
# A full window counts as a stop when it has not moved for this time.
STOPPED_AFTER_MS = 5000

type Acquired = tuple[list[Change] | None, bytes]


class Phase(Enum):
    LOADING = auto()  # Fetches wait for it, and it continues without members, because it may store `latest`.
    LOADING_LONG = auto()  # Fetches continue with their other partitions.
    AWAITING_SETTINGS = auto()  # Fetches continue. It outlasts its members, to keep the offset of their first fetch.
    SERVING = auto()
    STALLED = auto()  # A write has failed. No records are acquired, so that changes do not pile up.
    ENDED = auto()


LOADING, LOADING_LONG, AWAITING_SETTINGS, SERVING, STALLED, ENDED = Phase  # An enum is slow to look up.


class Readers(Hashable, Protocol):
    """The members of the group that fetch from this broker."""

    counters: ShareCounters
    client: StateClient
    configs: FreshConfigs
    settings: ShareSettings

    def update_settings(self) -> ShareSettings: ...

    def on_change(self, share: SharePartition) -> None:
        """The partition may have records for a waiting fetch, or has finished its work."""


class SharePartition:
    def __init__(self, readers: Readers, key: ShareKey, partition: Partition) -> None:
        self.key = key
        self.partition_id = key.topic_id, key.partition
        self.partition = partition
        self.phase = LOADING
        self.error: KafkaError | None = None  # the reason of its end
        self.window = ShareWindow(0)
        self._readers = readers
        self._client = readers.client
        self._context = readers.client.context
        self._since_epoch = partition.require_leader(partition.leader_epoch).since_epoch
        self._writes = StateWrites(NO_STATE)
        self._has_letters_task = False
        self._letters_refusal = ""  # why the dead letters wait
        self._verifications = 0  # one is under way, and the others share the next
        self._waiting_for_load: list[Waiter] = []
        self._timer: asyncio.TimerHandle | None = None
        self._timer_ms = 0
        self._full_at_offsets, self._stopped_ms = (-1, -1), 0
        self._first_fetch = FirstFetch(partition.log.high_watermark, self._context.clock.now_ms())
        self._context.start_task(self._load())

    def __str__(self) -> str:
        return f"{self.partition.topic_partition}: share group {self.key.group_id!r}"

    # --- its life ---

    @property
    def is_current(self) -> bool:
        """A new epoch of the same leader, as after the stop of a follower, changes nothing."""
        leader = self.partition.leader
        return self.phase is not ENDED and leader is not None and leader.since_epoch == self._since_epoch

    @property
    def is_loaded(self) -> bool:
        return self.phase is SERVING or self.phase is STALLED

    @property
    def is_busy(self) -> bool:
        """True while it has work that continues without members."""
        may_store_start = self.phase in (LOADING, AWAITING_SETTINGS)
        return self.is_current and (may_store_start or not self._writes.is_idle or self._has_letters_task)

    def _enter(self, phase: Phase) -> None:
        if self.phase is ENDED:
            return
        self.phase = phase
        waiting, self._waiting_for_load = self._waiting_for_load, []
        for waiter in waiting:
            waiter(self.error)

    async def _refresh_settings(self) -> bool:
        """False if the last known ones stay."""
        is_fresh = await self._readers.configs.refresh(GROUP_RESOURCE, self.key.group_id)
        self._readers.update_settings()
        return is_fresh

    async def _load(self) -> None:
        wait_s = self._context.config.share_coordinator_write_timeout_ms / 1000
        timer = self._context.loop.call_later(wait_s, self._on_long_load)
        try:
            offset_reset = partial(self._offset_reset, await self._refresh_settings())
            await self._client.take_turn()
            while self.is_current and not self.is_loaded:
                try:
                    state = await load_state(self._client, self.key, self.partition, offset_reset, self._first_fetch)
                    self._begin(state)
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

    def _on_long_load(self) -> None:
        if self.phase is LOADING:
            self._enter(LOADING_LONG)

    async def _offset_reset(self, is_fresh: bool) -> str:
        """Waits for fresh settings, unless the known ones skip no record. Raises NotLeaderOrFollowerError."""
        while self.is_current:
            if is_fresh or self._readers.settings.offset_reset == "earliest":
                return self._readers.settings.offset_reset
            message = "%s does not start before share.auto.offset.reset can be read, latest_offset=%d"
            rarely.log((self.key, "start"), logging.WARNING, message, self, self._first_fetch.latest_offset)
            self._enter(AWAITING_SETTINGS)
            await sleep(LONGEST_BACKOFF_S)
            is_fresh = await self._refresh_settings()
        raise NotLeaderOrFollowerError(f"{self} is not served here any more")

    def _begin(self, state: ShareState) -> None:
        if not self.is_current:
            return
        self._writes, self.window = StateWrites(state), ShareWindow(state.start_offset)
        self.configure()
        self.window.restore(state.state_batches, self._context.clock.monotonic_ms())
        self._set_next_timer()
        if self.window.archiving():
            self._begin_letters()
        self._enter(SERVING)
        self._readers.on_change(self)

    def when_loaded(self, waiter: Waiter) -> None:
        """Calls `waiter` after the load, or when that takes long."""
        if self.phase is LOADING:
            self._waiting_for_load.append(waiter)
        else:
            waiter(self.error)

    def verify(self) -> None:
        """Ends if the stored state was reset. A write would show that, but there is none while no records arrive."""
        self._verifications += 1
        if self._verifications > 1:
            return
        known = self._writes.stored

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
            max_locks=settings.max_locks,
            may_renew=settings.may_renew,
            has_dead_letters=bool(settings.dead_letter_topic),
            delays_ms=settings.delays_ms,
            passes_failures=settings.passes_failures,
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
        if self.phase is ENDED:
            return
        self.error = error or NotLeaderOrFollowerError(f"{self} is not served here any more")
        if self._timer is not None:
            self._timer.cancel()
        self._enter(ENDED)
        self._readers.on_change(self)
        self._end_wait_for_writes(self.error)

    # --- acquiring ---

    def _bound(self) -> int:
        stored = self.partition.log
        return stored.last_stable_offset if self._readers.settings.is_read_committed else stored.high_watermark

    def has_records(self) -> bool:
        if self.phase is not SERVING or not self.window.has_records(self._bound()):
            return False
        archive = self.partition.archive and archived.archive_with(self.partition, self.window.next_offset())
        return archive is None or archived.is_ready(archive, self.window.next_offset(), self._readers)

    def available_bytes(self, max_bytes: int) -> int:
        """Old records count as enough, because waiting adds nothing to them. Raises KafkaError, NotCachedError."""
        if archived.archive_with(self.partition, self.window.next_offset()) is not None:
            return max_bytes
        data = self.read(max_bytes, is_first=True, wait=False)
        return max_bytes if data.is_old_segment else data.size

    def read(self, max_bytes: int, *, is_first: bool, wait: bool) -> FetchData:
        """The local batches from the next record on. The first batch of a response may exceed `max_bytes`."""
        stored = self.partition.log
        bound = TXN_COMMITTED if self._readers.settings.is_read_committed else HIGH_WATERMARK
        return stored.read(max(self.window.next_offset(), stored.log_start_offset), max_bytes, bound, is_first, wait)

    def acquire(self, demand: Demand, max_bytes: int, *, is_first: bool, wait: bool) -> Acquired:
        """As `ShareWindow.acquire`. Raises KafkaError, and without `wait` NotCachedError."""
        now_ms, wanted = self._context.clock.monotonic_ms(), demand.max_records
        acquired: list[Change] | None = []
        for _ in range(MAX_READS):
            if not self.has_records():
                break
            if self._skip_deleted():
                continue
            if archive := self.partition.archive and archived.archive_with(self.partition, self.window.next_offset()):
                found = self._acquire_archived(archive, demand, max_bytes, is_first, now_ms)
            else:
                found = self._acquire_local(self.read(max_bytes, is_first=is_first, wait=wait), demand, wait, now_ms)
            if found is None or (acquired := found[0]) is None:
                break
            if acquired:
                self._readers.counters.acquired += wanted - demand.max_records
                self._set_timer(now_ms + self._readers.settings.lock_ms)
                return found
        self._context.loop.call_soon(self._write)  # not at once, because it wakes other fetches
        return acquired, b""

    def _acquire_archived(
        self, archive: Archive, demand: Demand, max_bytes: int, is_first: bool, now_ms: int
    ) -> Acquired | None:
        piece = archive.read(self.window.next_offset(), max_bytes, consumer=self._readers, min_one_batch=is_first)
        if piece is None:
            return None
        aborted = list(piece.aborted) if self._readers.settings.is_read_committed else None
        return self.window.acquire(Batches(piece.batches, piece.next_offset, wait=True), aborted, demand, now_ms)

    def _acquire_local(self, data: FetchData, demand: Demand, wait: bool, now_ms: int) -> Acquired | None:
        """None if another read would not help."""
        if data.first_entry_incomplete:
            return None
        if isinstance(data.records, bytes):  # Compaction has left no batch below the bound.
            self.window.skip_to(self._bound())
            return None
        try:
            found = Batches(data.records, self.partition.log.log_end_offset, wait)
            return self.window.acquire(found, data.aborted_transactions, demand, now_ms)
        except CorruptRecordError as error:
            rarely.log((self.key, "damaged"), logging.ERROR, "%s cannot go on: %s", self, error)
            raise self.partition.log.on_failed_read(data.segment_base_offset, error) from None
        except NotCachedError as error:
            error.warmup = data.records.read
            raise
        except OSError as error:
            raise self.partition.log.log_dir.io_error(f"reading for {self}", error) from error

    def _skip_deleted(self) -> bool:
        """True if the next record was deleted."""
        offset, log_start_offset = self.window.next_offset(), self.partition.start_offset
        if is_deleted := 0 <= offset < log_start_offset:
            message = "%s misses deleted records, first_offset=%d log_start_offset=%d"
            rarely.log((self.key, "deleted"), logging.WARNING, message, self, offset, log_start_offset)
            self.window.skip_to(log_start_offset)
        return is_deleted

    def report_if_stopped(self) -> None:
        """Logs and counts a window that stays full while records wait."""
        if self.phase is not SERVING or self.window.next_offset() >= 0 or self.window.end_offset >= self._bound():
            return
        offsets, now_ms = (self.window.start_offset, self.window.end_offset), self._context.clock.monotonic_ms()
        if offsets != self._full_at_offsets:
            self._full_at_offsets, self._stopped_ms = offsets, now_ms + STOPPED_AFTER_MS
        elif self._stopped_ms and now_ms >= self._stopped_ms:
            self._stopped_ms = 0
            self._readers.counters.stops += 1
            message = "%s is stopped until a member finishes offset %d (share.partition.max.record.locks=%d)"
            limit = self._readers.settings.max_locks
            rarely.log((self.key, "stopped"), logging.WARNING, message, self, self.window.start_offset, limit)

    def hold_up(self) -> tuple[int, str] | None:
        """The offset of a failed record that waits for its dead letter or stops later records, and a description."""
        oldest = self.window.oldest() if self.is_loaded and self.is_current else None
        if oldest is None:
            return None
        is_stopped = self.window.is_full and self.window.end_offset < self._bound()
        others = ", and later records wait for it" if is_stopped else ""
        if self._letters_refusal and (failed := self.window.archiving()):
            return failed[0].first_offset, f"its dead letter is refused ({self._letters_refusal}){others}"
        if is_stopped and oldest.count > 1:
            unfinished = self.window.unfinished_count
            return oldest.first_offset, f"it is the first of {unfinished} unfinished records, and later records wait"
        return None

    # --- finishing ---

    def acknowledge(self, batches: Sequence[object], owner: int, waiter: Waiter, *, is_renewal: bool) -> None:
        """Raises KafkaError, or calls `waiter` when the changes are committed."""
        self.window.acknowledge(batches, owner, self._context.clock.monotonic_ms(), is_renewal)
        self._writes.add_waiter(waiter)
        self._write()

    def release(self, owner: int) -> None:
        self._readers.update_settings()
        self.window.release(owner, self._context.clock.monotonic_ms())
        self._write()

    def expire(self, monotonic_ms: int) -> int:
        """Releases the records whose locks end by this time, and returns their number."""
        self._readers.update_settings()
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
        if self.phase is not ENDED:
            self._set_next_timer()
            self._readers.on_change(self)  # A delay may be over.

    def _set_next_timer(self) -> None:
        if (due_ms := self.window.next_expiry_ms()) is not None:
            self._set_timer(due_ms)

    # --- writing ---

    def _write(self) -> None:
        if not self._writes.is_idle:
            return
        if not self.is_current:
            self.end()
            return
        if not (changes := self.window.take_unwritten()):
            self._end_wait_for_writes(None)
            return
        self._writes.begin()
        if self._context.backend.has_other_brokers and any(each.state == ARCHIVING for each in changes):
            self._context.start_task(self._write_with_fresh_settings(changes))
        else:
            self._write_changes(changes)

    async def _write_with_fresh_settings(self, changes: list[Change]) -> None:
        await self._refresh_settings()
        if self.is_current:
            self._write_changes(changes)
        else:
            self.end()

    def _write_changes(self, changes: list[Change]) -> None:
        self.window.settle(changes)
        for each in changes:
            self._count(each)
            if each.state == AVAILABLE and each.until_ms:
                self._set_timer(each.until_ms)
        # The present epoch, because the next leader cuts the state at the end of the stored one.
        self._writes.compose(changes, self.window, self.partition.leader_epoch)
        self._send()

    def _send(self) -> None:
        self._client.send(Call(self._client, WRITE, self.key, self._writes.sent, self._on_written))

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
        if isinstance(result, ShareState):
            confirmed = self._writes.commit()
            if self.phase is STALLED:
                self._enter(SERVING)
            if any(each.delivery_state == ARCHIVING for each in self._writes.stored.state_batches):
                self._begin_letters()
            self._write()
            self._readers.on_change(self)
            for waiter in confirmed:
                waiter(None)
        elif not self.is_current or self._client.is_stopping:
            self.end()
        elif isinstance(result, CoordinatorNotAvailableError):
            rarely.log(self.key.group_id, logging.WARNING, "%s waits, its state is not written: %s", self, result)
            self._enter(STALLED)
            self._end_wait_for_writes(result)
            self._send()
        else:
            self._fail(result)

    def _end_wait_for_writes(self, error: KafkaError | None) -> None:
        for waiter in self._writes.take_waiters():
            waiter(error)

    # --- dead letters ---

    def _begin_letters(self) -> None:
        if not self._has_letters_task:
            self._has_letters_task = True
            self._context.start_task(self._write_letters())

    async def _may_have_other_topic(self, refused: str) -> bool:
        """A waiting letter proves that the group has had a topic, even if this broker knows none."""
        is_fresh = await self._refresh_settings()
        return self._readers.settings.dead_letter_topic != refused or not (is_fresh or refused)

    async def _write_letters(self) -> None:
        """The record of a refused letter waits until the group has a usable topic, or none. With Kafka's defaults it is
        dropped, as in Kafka."""
        readers, group_id = self._readers, self.key.group_id
        try:
            while self.is_current and (failed := self.window.archiving()):
                source = Source(group_id, readers.update_settings(), self.partition)
                try:
                    for offset in await write_letters(self._client, readers.configs, source, failed):
                        self.window.archive(offset, offset, ARCHIVING)
                        readers.counters.dead_letters += 1
                    self._letters_refusal = ""
                except REFUSALS as error:
                    topic, self._letters_refusal = source.settings.dead_letter_topic, str(error)
                    must_wait = bool(topic) and self._context.config.has_safe_defaults
                    if must_wait:
                        rarely.log(group_id, logging.WARNING, "%s waits, its dead letters are refused: %s", self, error)
                    if await self._may_have_other_topic(topic) or must_wait:
                        await sleep(LONGEST_BACKOFF_S)
                        continue
                    for change in failed:
                        self._drop(change, f"their dead letters are refused: {error}")
                        self.window.archive(change.first_offset, change.last_offset, ARCHIVING)
                except (KafkaError, OSError) as error:
                    rarely.log(group_id, logging.WARNING, "%s has not written dead letters yet: %s", self, error)
                    await sleep(LONGEST_BACKOFF_S)
                self._write()
        finally:
            self._has_letters_task, self._letters_refusal = False, ""
            readers.on_change(self)
