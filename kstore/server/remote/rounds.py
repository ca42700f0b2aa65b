"""The background work on one archive. It runs in rounds, one at a time, and a round without work sends no request."""

import asyncio
import logging
from collections.abc import Awaitable, Callable

from kstore.common.isolation import log_failure
from kstore.errors import KafkaError, KafkaStorageError
from kstore.remote.envelope import DamagedArchiveError, UnknownVersionError
from kstore.remote.expiry import total_limits
from kstore.server.remote import claiming, closing, deleting, releasing, remedies, uploading
from kstore.server.remote.archive import AT_ONCE, NEVER, Alarm, Archive, Mode, alarm_log
from kstore.server.remote.reader import Failure

FIRST_RETRY_MS = 250
LONGEST_RETRY_MS = 5000

# A step returns the wall-clock time at which it has to run again even if the log does not change.
type Step = Callable[[Archive], Awaitable[int]]


class Rounds:
    def __init__(self, archive: Archive, on_finished: Callable[[Rounds], None], *, follows_claim: bool) -> None:
        """`on_finished` is called when a partition that is not tiered has no more work."""
        self.archive = archive
        self.task: asyncio.Task[None] | None = None
        # It runs alongside the rounds, because it may wait for minutes behind the deletions of other partitions.
        self.deletion: asyncio.Task[None] | None = None
        self._deletion_failure: Failure | None = None
        self.due_ms = AT_ONCE
        self._on_finished = on_finished
        self._follows_claim = follows_claim
        self._clock = archive.context.clock
        # The state of the log at the beginning of the last round, and the loop's time at its end.
        self._seen: object = None
        self._ended_s = 0.0
        self._retry_ms = 0

    def _state(self) -> object:
        log = self.archive.log
        epoch, base_offset = self.archive.partition.leader_epoch, log.segments.active.base_offset
        return epoch, base_offset, log.high_watermark, log.log_end_offset, log.config

    def tend(self) -> bool:
        """Starts a round if one is due. False if none is needed before `due_ms`, unless the log changes."""
        archive = self.archive
        if self.task is not None:
            return True
        if archive.is_stopped:
            self.due_ms = NEVER
            return False
        if archive.failure is not None:
            pause_ms = self._retry_ms
        elif self._is_urgent():
            pause_ms = 0
        elif self._seen != self._state() or self._clock.now_ms() >= self.due_ms:
            pause_ms = archive.shared.interval_ms
        else:
            return False
        if archive.context.loop.time() >= self._ended_s + pause_ms / 1000:
            self.start()
        return True

    def _is_urgent(self) -> bool:
        """True for work that does not wait for the interval. Under load a small disk would be full by then."""
        archive, log = self.archive, self.archive.log
        if archive.outline is None or not archive.claim.is_held or archive.claim.has_open_swap:
            return True
        return (
            (archive.has_objects_to_delete and self.deletion is None)
            or archive.should_reread
            or archive.outline.limits != archive.next_limits(archive.outline.limits)
            or log.log_start_offset < archive.start_offset <= log.high_watermark
            or uploading.upload_bound(archive) > archive.outline.end_offset
            or releasing.needs_space(archive, archive.outline.end_offset)
        )

    def start(self) -> None:
        if self.task is None:
            self.task = self.archive.context.start_task(self._run())

    def cancel(self) -> None:
        for task in filter(None, (self.task, self.deletion)):
            task.cancel()

    async def _run(self) -> None:
        archive = self.archive
        try:
            while not (archive.has_ended or archive.is_stopped):
                self._seen = self._state()
                await self._run_round()
                if self.due_ms != AT_ONCE or archive.failure is not None:
                    break
        finally:
            self.task, self._ended_s = None, archive.context.loop.time()
            archive.log.note_change()
        if archive.mode is not Mode.TIERED and archive.failure is None and not archive.is_stopped:
            self._on_finished(self)

    def _steps(self) -> list[Step]:
        if self.archive.mode is not Mode.TIERED:
            return [self._end_tiering]
        if not self.archive.claim.is_held:
            return [_claim]
        return [_check_manifest, deleting.expire, releasing.release, self._start_deletion, _upload]

    async def _run_round(self) -> None:
        """A failed step does not keep the others from running. For example, retention may remove a damaged segment."""
        archive, due_ms, failure = self.archive, NEVER, None
        for step in self._steps():
            try:
                due_ms = min(due_ms, await step(archive))
            except KafkaError as error:
                failure = failure or _failure_of(archive, error)
            except Exception as error:
                log_failure(error, "%s: remote storage", archive.topic_partition)
                failure = Failure(False, repr(error))
            if not archive.claim.is_held:
                break
        self.due_ms, archive.failure = due_ms, None if archive.is_stopped else failure
        if archive.failure is None:
            archive.failing_since_ms, self._retry_ms = None, 0
            return
        if archive.failing_since_ms is None:
            archive.failing_since_ms = self._clock.monotonic_ms()
        if (alarm := archive.alarms().get(Alarm.WAITING)) is not None:
            alarm_log.log(archive.topic_partition, logging.ERROR, "%s: %s", archive.topic_partition, alarm)
        longest_ms = min(LONGEST_RETRY_MS, archive.shared.interval_ms)
        has_progress = due_ms == AT_ONCE and not archive.failure.is_damage
        self._retry_ms = 0 if has_progress else min(longest_ms, max(FIRST_RETRY_MS, 2 * self._retry_ms))

    async def _start_deletion(self, archive: Archive) -> int:
        """Raises the error of the last deletion, so that it is reported and the next attempt waits."""
        if archive.has_objects_to_delete and self.deletion is None:
            archive.has_objects_to_delete = False
            self.deletion = archive.context.start_task(self._delete_objects())
        if self._deletion_failure is not None:
            raise self._deletion_failure.error()
        return NEVER

    async def _delete_objects(self) -> None:
        try:
            await deleting.delete_objects(self.archive)
            self._deletion_failure = None
        except KafkaError as error:
            self.archive.has_objects_to_delete, self._deletion_failure = True, Failure.of(error)
        finally:
            self.deletion = None
            self.archive.log.note_change()

    async def _end_tiering(self, archive: Archive) -> int:
        if archive.mode is Mode.UNCONFIRMED:
            await archive.shared.settings.confirm(archive.topic_partition.topic)
        elif archive.shared.awaits_adoption:
            archive.stop_changing(f"this log directory is a backup; {remedies.ADOPT}")
        elif archive.mode is Mode.TURNED_OFF:
            await closing.close(archive, follows_claim=self._follows_claim)
        else:
            await closing.look_for_archive(archive)
        return NEVER


def _failure_of(archive: Archive, error: KafkaError) -> Failure:
    failure = Failure.of(error)
    if isinstance(error, DamagedArchiveError) and not isinstance(error, UnknownVersionError):
        failure = failure._replace(
            message=f"{error}; if this lasts and no copy is under way, see `kstore remote rebuild`"
        )
    if failure.is_damage:
        alarm_log.log(archive.topic_partition, logging.ERROR, "%s: %s", archive.topic_partition, failure.message)
    return failure


async def _claim(archive: Archive) -> int:
    await claiming.claim(archive)
    return AT_ONCE


async def _check_manifest(archive: Archive) -> int:
    """A manifest with holes or damage is read regularly, because `kstore remote rebuild` may have repaired it."""
    outline = archive.require_outline()
    archive.apply_start()
    needs_repair = outline.holes or archive.has_damaged_read
    has_settings = outline.config == archive.settings(outline.config)
    if needs_repair or archive.should_reread or archive.claim.has_open_swap or not has_settings:
        await archive.confirm()
    awaits_retention = archive.limits != total_limits(archive.log.config)
    return archive.context.clock.now_ms() if needs_repair or awaits_retention else NEVER


async def _upload(archive: Archive) -> int:
    if archive.log.config.remote_log_copy_disable:  # Only Kafka's controllers accept it.
        raise KafkaStorageError("nothing is uploaded while the topic has remote.log.copy.disable=true")
    return AT_ONCE if await uploading.upload(archive) else NEVER
