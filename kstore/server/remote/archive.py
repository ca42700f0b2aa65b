"""The archive of one partition, while this broker leads it and the topic's settings mean the same for tiering.

Always true: `start_offset` is -1 until the manifest is known, and no request gets the local start in its place. The
manifest changes only through `swap`, one swap at a time, and each is based on a read that came just before it.
"""

import asyncio
import logging
from collections.abc import Callable, Hashable, Mapping
from enum import Enum, auto
from typing import override

from kstore.client.stores.archive_files import ArchiveFiles, with_new_write_id
from kstore.client.stores.manifest_cache import StoredManifest
from kstore.client.stores.store import SwapConflictError
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import KafkaStorageError, NotLeaderOrFollowerError, OffsetOutOfRangeError
from kstore.log.checks.epochs import epoch_at
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.partition.retention import CLOCK_SKEW_MS
from kstore.model import LONG_MAX, ZERO_UUID
from kstore.remote.admission import Admission, AdmissionFacts
from kstore.remote.claims import Claim, Standing
from kstore.remote.expiry import Limits, WantedLimits, total_limits
from kstore.remote.manifest import Manifest
from kstore.remote.outline import Outline
from kstore.remote.pieces import Piece
from kstore.remote.producers import has_batch_of
from kstore.replica.effects import LogStartAdvanced
from kstore.replica.partition import Partition
from kstore.replica.partition_core import ArchiveCore
from kstore.server.remote.reader import Failure, Reader
from kstore.server.remote.shared import PartitionCalls, Shared

# A fault lasts for many rounds, so its line is repeated only once a minute.
alarm_log = RateLimitedLogger(logging.getLogger(__name__), seconds=60)

# An alarm about a single event is shown for this long.
EVENT_ALARM_MS = 3_600_000
# A leader that was replaced usually learns it within this time, so it raises no alarm before.
REPLACED_ALARM_MS = 60_000
# Within this time, a broker that has seen tiering turned on or off usually ends the leader's doubt.
DOUBT_ALARM_MS = 5000
SWAP_ATTEMPTS = 3
# Two of the times at which a step of the background work may want to run again.
AT_ONCE, NEVER = 0, LONG_MAX


class Mode(Enum):
    TIERED = auto()
    # The topic is an ordinary one again, and its archive is to be deleted (rule explicit-off).
    TURNED_OFF = auto()
    # The settings do not say that the topic is tiered, but this new leader has not read them again yet.
    UNCONFIRMED = auto()
    # The settings are missing, or do not explain the log's note. An archive is at most read (rule keep-note).
    UNEXPLAINED = auto()


class Alarm(Enum):
    HOLE = auto()
    CUT = auto()
    DAMAGE = auto()
    STOPPED = auto()
    WAITING = auto()


class Archive(ArchiveCore):
    """`ArchiveCore` has the fields that each request looks at (`replica/partition_core.pxd`)."""

    def __init__(self, shared: Shared, partition: Partition, mode: Mode) -> None:
        self.shared = shared
        self.context = shared.context
        self.partition = partition
        self.topic_partition = partition.topic_partition
        self.mode = mode
        self.files = PartitionCalls(shared, partition.topic_partition, partition.log.topic_id or ZERO_UUID)
        self.began_ms = self.context.clock.monotonic_ms()
        self.has_ended = False
        # True if this broker was leading already when the settings changed.
        self.led_at_switch = False
        # The log end when this broker was elected.
        self.term_start_offset = partition.require_leader(-1).epoch_start_offset

        delay_ms = self.context.config.log_retention_check_interval_ms
        self.wanted_limits = WantedLimits(total_limits(self.log.config), delay_ms, self.began_ms)
        self.claim = Claim()
        # This leader deleted the records below this offset, while `start_offset` may be a guess (rule never-guess).
        self.deleted_offset = 0
        # About the size of the manifest at its last read.
        self.manifest_bytes = 0
        self.outline: Outline | None = None
        # The write id and the local start from which the outline was made.
        self._outlined: tuple[str, int] | None = None
        self.reader = Reader(self.files, self.wake_readers, self._on_failed_read)
        self.swapping = asyncio.Lock()
        # The leader epoch in which this broker must not change the archive, and why.
        self.stopped_epoch = -1
        self.stop_reason = ""
        self.stop_alarm_ms = 0
        self._facts = AdmissionFacts()
        has_older_settings = self.log.has_unexplained_note and not self.log.config.is_tiering_turned_off
        self.update_admission(
            awaits_adoption=mode is Mode.TIERED and shared.awaits_adoption,
            awaits_producers=mode in (Mode.TIERED, Mode.UNCONFIRMED) or has_older_settings,
        )

        # Work for the next round.
        self.has_objects_to_delete = False
        self.should_reread = False
        # The error of the last round, and the monotonic time since which all rounds have failed.
        self.failure: Failure | None = None
        self.failing_since_ms: int | None = None
        self.has_warned_of_future = False
        self._events: dict[Alarm, tuple[int, str]] = {}

    @property
    def log(self) -> PartitionLog:
        """A move between log directories replaces it."""
        return self.partition.log

    @property
    def is_stopped(self) -> bool:
        return self.stopped_epoch == self.partition.leader_epoch

    @property
    def may_have_full_disk(self) -> bool:
        return self.log.log_dir.space.is_full or self.partition.full_replicas is not None

    @property
    def has_future_timestamp(self) -> bool:
        """True if a released record holds back retention by time. The log itself reports those of the tail."""
        if self.outline is None or total_limits(self.log.config).max_age_ms < 0:
            return False
        return self.outline.released_timestamp > self.context.clock.now_ms() + CLOCK_SKEW_MS

    def end(self) -> None:
        self.has_ended = True
        self.reader.close()

    def check_current(self) -> None:
        if self.has_ended:
            raise NotLeaderOrFollowerError(f"the leader or the settings of {self.topic_partition} have changed")

    # --- requests ---

    def update_admission(self, **changed_facts: bool) -> None:
        """Takes fields of `AdmissionFacts`. No other code writes the native flags."""
        self._facts, was_held = self._facts._replace(**changed_facts), self.holds_clients
        self.holds_clients = self._facts.admission is Admission.HELD
        self.checks_appends = self._facts.admission is not Admission.OPEN
        if was_held and not (self.holds_clients or self.has_ended):
            self.context.effects.fetches.on_leader_change(self.topic_partition)

    def require_outline(self) -> Outline:
        if self.outline is None or self.holds_clients:
            raise self._not_known()
        return self.outline

    def _not_known(self) -> KafkaStorageError:
        """Clients do not learn the address of the store, which the broker's own errors contain."""
        return KafkaStorageError(f"{self.topic_partition} waits for its manifest in remote storage")

    @override
    def check_append(self, producer_id: int) -> None:
        """Called while `checks_appends` is set (rules wait-briefly and keep-producers). Raises KafkaStorageError."""
        if self._facts.awaits_adoption:
            raise KafkaStorageError(f"{self.topic_partition} accepts no records before `kstore remote adopt` has run")
        is_unknown = producer_id >= 0 and not has_batch_of(self.log.producer_state.producers, producer_id)
        if self._facts.admission in (Admission.HELD, Admission.READ_ONLY) or (is_unknown and self.may_lack_producers):
            raise self._not_known()

    @property
    def may_lack_producers(self) -> bool:
        log, now_ms = self.log, self.context.clock.now_ms()
        is_recent = log.partial_ms is not None and now_ms < log.partial_ms + log.producer_state.expiration_ms
        return is_recent and log.log_start_offset > 0

    def check_offset(self, offset: int) -> None:
        """Raises OffsetOutOfRangeError only if the record is known to be deleted, and else KafkaStorageError."""
        self.require_outline()
        if offset < self.start_offset:
            raise OffsetOutOfRangeError(
                f"offset {offset} of {self.topic_partition} is before its start, {self.start_offset}"
            )

    def read(
        self, offset: int, max_bytes: int, *, consumer: Hashable = None, min_one_batch: bool = True
    ) -> Piece | None:
        """Reads below the local start. After None, `wake_readers` follows when the records have arrived.

        Raises the errors of `check_offset`, and CorruptRecordError.
        """
        self.check_offset(offset)
        return self.reader.read(
            offset, self.log.log_start_offset, consumer or self, max_bytes, min_one_batch=min_one_batch
        )

    def wake_readers(self) -> None:
        self.context.effects.fetches.on_offset_reached(self.topic_partition, self.log.high_watermark)

    def end_hold(self) -> None:
        self.update_admission(may_be_behind=False)

    # --- the manifest ---

    def on_settings_changed(self) -> None:
        self.wanted_limits.update(total_limits(self.log.config), self.context.clock.monotonic_ms())

    def next_limits(self, stored: Limits) -> Limits:
        """The retention for the next swap (rule delay-retention)."""
        return self.wanted_limits.for_manifest(stored, self.context.clock.monotonic_ms())

    @property
    def limits(self) -> Limits:
        """The retention in force. A longer one counts even before the manifest has it."""
        return self.require_outline().limits.at_least(total_limits(self.log.config))

    def settings(self, stored: Mapping[str, str]) -> Mapping[str, str]:
        """The topic's settings for the manifest. Throttles come and go with moves, and name brokers."""
        own = self.context.topics.image.topic_config(self.topic_partition.topic)
        lasting = {name: text for name, text in own.items() if not name.endswith(".throttled.replicas")}
        return lasting | self.next_limits(Limits.of_settings(stored)).as_settings()

    async def swap(self, manifest: Manifest, version: str | None) -> Manifest:
        """The caller holds `swapping`. Returns what was written. Raises KafkaError."""
        self.check_current()
        name, index = self.topic_partition
        topic = self.context.topics.image.topics.get(name)
        written = with_new_write_id(manifest)._replace(
            leader_epoch=max(manifest.leader_epoch, self.partition.leader_epoch),
            partition_count=max(manifest.partition_count, index + 1, len(topic.partitions) if topic else 0),
            config=self.settings(manifest.config),
        )
        self.claim.on_swap_sent(written)
        await self.files.run(lambda files: files.swap(written, version))
        self.claim.on_swap_confirmed(written)
        self.check_current()
        return written

    async def change(self, decide: Callable[[Manifest], Manifest]) -> Manifest:
        """Applies `decide` to the stored manifest, perhaps repeatedly. Raises KafkaError.

        Afterwards no earlier swap of this leader can succeed any more, even if `decide` has changed nothing.
        """
        async with self.swapping, self.shared.manifest_turn(self.log.segments.size_in_bytes, self.manifest_bytes):
            attempts = SWAP_ATTEMPTS
            while True:
                manifest, version = await self._read_own()
                changed = decide(manifest)
                has_settings = manifest.config == self.settings(manifest.config)
                if changed is manifest and has_settings and not self.claim.has_open_swap:
                    return manifest
                try:
                    return self.adopt(await self.swap(changed, version))
                except SwapConflictError:
                    if not (attempts := attempts - 1):
                        raise

    async def confirm(self) -> Manifest:
        """The stored manifest, if it is still this leader's. Raises KafkaError."""
        return await self.change(lambda manifest: manifest)

    async def _read_own(self) -> StoredManifest:
        if not self.claim.is_held:
            raise self._not_known()
        stored = await self.files.run(ArchiveFiles.read_manifest)
        self.check_current()
        self.should_reread = False
        standing = self.claim.on_read(None if stored is None else stored.manifest)
        if standing is Standing.REPLACED:
            self.stop_changing("another broker has claimed the archive", REPLACED_ALARM_MS)
        if stored is None or standing is not Standing.OWNER:
            raise KafkaStorageError(f"another process has changed the manifest of {self.topic_partition}")
        self.adopt(stored.manifest)
        return stored

    def adopt(self, manifest: Manifest) -> Manifest:
        """Serves a manifest that this leader has written (rule start-in-manifest)."""
        self.has_objects_to_delete |= manifest.start_offset > self.start_offset
        self._serve(manifest, manifest.start_offset)
        self.apply_start()
        return manifest

    def serve_continued(self, manifest: Manifest) -> None:
        """Serves a manifest that the log continues, but whose claim the store has refused (rule read-unclaimed)."""
        self._serve(manifest, max(manifest.start_offset, self.start_offset))
        self.update_admission(has_compared=True)

    def serve_unclaimed(self, manifest: Manifest) -> None:
        """Serves the records below the local start from a manifest that has no say over the local log."""
        self.forget_cached()
        self._serve(manifest, min(manifest.start_offset, self.log.log_start_offset))

    def _serve(self, manifest: Manifest, start_offset: int) -> None:
        if (source := (manifest.write_id, self.log.log_start_offset)) != self._outlined:
            self.outline, self._outlined = Outline.of(manifest, self.log.log_start_offset), source
        self.manifest_bytes = manifest.table_bytes
        self.start_epoch = epoch_at(manifest.epochs, start_offset)
        if start_offset != self.start_offset:
            self.start_offset = start_offset
            self.context.effects.fetches.activate(self.topic_partition)
            self.context.loop.call_soon(self.wake_readers)

    def apply_start(self) -> None:
        """A new leader's high watermark may not have reached the start yet."""
        if self.start_offset <= self.log.high_watermark:
            self.raise_local_start(self.start_offset)

    def raise_local_start(self, offset: int) -> None:
        if self.log.maybe_increment_log_start_offset(offset):
            self.context.effects.deliver((LogStartAdvanced(self.topic_partition, offset),))

    def forget_cached(self) -> None:
        """To be called when rows may have been replaced."""
        self._outlined = None
        self.reader.close()
        self.reader = Reader(self.files, self.wake_readers, self._on_failed_read)
        self.context.loop.call_soon(self.wake_readers)

    def stop_changing(self, reason: str, alarm_after_ms: int = 0) -> None:
        """Leaves the archive alone until this broker leads in another epoch."""
        self.stopped_epoch, self.stop_reason = self.partition.leader_epoch, reason
        self.stop_alarm_ms = self.context.clock.monotonic_ms() + alarm_after_ms
        level = logging.WARNING if alarm_after_ms else logging.ERROR
        alarm_log.log(
            (self.topic_partition, reason), level, "%s: uploads stop, because %s", self.topic_partition, reason
        )

    # --- alarms ---

    def raise_alarm(self, kind: Alarm, message: str) -> None:
        self._events[kind] = self.context.clock.monotonic_ms() + EVENT_ALARM_MS, message
        alarm_log.log((self.topic_partition, kind), logging.ERROR, "%s: %s", self.topic_partition, message)

    def _on_failed_read(self, failure: Failure) -> None:
        if failure.is_damage:
            self.raise_alarm(Alarm.DAMAGE, f"{failure.message}; see `kstore remote rebuild`")
        if failure.is_damage or failure.is_doubt:
            self.should_reread = True
            self.log.note_change()

    @property
    def has_damaged_read(self) -> bool:
        """It ends when the records are read or deleted. It also ends with the reader, after a rebuild."""
        until_ms, _ = self._events.get(Alarm.DAMAGE, (0, ""))
        is_recent = self.context.clock.monotonic_ms() < until_ms
        return is_recent and any(offset >= self.start_offset for offset in self.reader.damaged_offsets)

    def alarms(self) -> dict[Alarm, str]:
        """The faults that need a person. An outage of the store is not among them; see `failure`."""
        now_ms = self.context.clock.monotonic_ms()
        alarms = {kind: message for kind, (until_ms, message) in self._events.items() if now_ms < until_ms}
        if not self.has_damaged_read:
            alarms.pop(Alarm.DAMAGE, None)
        if self.outline is not None and self.outline.holes:
            alarms[Alarm.HOLE] = describe_hole(self.outline.holes[0])
        if self.failure is not None and self.failure.is_damage:
            alarms[Alarm.DAMAGE] = self.failure.message
        if self.failure is not None and self.failure.is_doubt and self.failing_since_ms is not None:
            delay_ms = DOUBT_ALARM_MS if self.context.backend.has_other_brokers else 0
            if now_ms >= self.failing_since_ms + delay_ms:
                alarms[Alarm.WAITING] = self.failure.message
        if self.is_stopped and now_ms >= self.stop_alarm_ms:
            alarms[Alarm.STOPPED] = f"uploads have stopped, because {self.stop_reason}"
        return alarms


def describe_hole(hole: range) -> str:
    return f"the manifest lacks the offsets {hole.start} to {hole.stop - 1}; see `kstore remote rebuild`"
