"""One process's part in a shared log: it joins, takes its turns as the maintainer, and leaves.

The first member recovers the log like an exclusive owner and fills the page. The last one closes the directory cleanly.
A forked child is no member, and joins at its first use of the log.
"""

import logging
from collections.abc import Callable
from contextlib import ExitStack, suppress
from functools import partial
from time import sleep
from typing import override

from kstore._native.batches.batch import RecordBatch
from kstore._native.monitor import notice_fork
from kstore.clock import Clock
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.embedded.compacting import check_policy
from kstore.embedded.process.closing import close_all, take
from kstore.embedded.process.guard import Guard
from kstore.embedded.process.late_logging import log_after_steps
from kstore.embedded.process.long_wait import LongWait
from kstore.embedded.process.waiting_line import RETRY_S
from kstore.embedded.shared.appender import Appender
from kstore.embedded.shared.maintainer import MaintainedLogs, Maintainer
from kstore.embedded.shared.member_options import MemberOptions, Subject
from kstore.embedded.shared.membership import MAINTAINER, MEMBER, TURN, Membership
from kstore.embedded.shared_page import (
    FLUSHED_OFFSET,
    HAS_FAILED,
    HAS_SEVERAL_OPTIONS,
    LEADER_EPOCH,
    MAINTAINED_BASE_OFFSET,
    MAINTAINED_MS,
    MAINTAINED_SIZE,
    MAINTAINED_START_OFFSET,
    START_OFFSET,
    LogEnd,
    SharedPage,
)
from kstore.embedded.single import check_is_single, load_single
from kstore.embedded.tending import MaintenanceThread
from kstore.errors import (
    CorruptRecordError,
    InvalidRecordError,
    KafkaStorageError,
    OffsetOutOfRangeError,
    UnsupportedForMessageFormatError,
)
from kstore.errors.disk_full import reporting_full_disk
from kstore.log.cleaner import deleted_head
from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.log.partition.leader_epoch import UNDEFINED_EPOCH
from kstore.log.storage.disk_space import SMALL_LOAN_BYTES
from kstore.model import LONG_MAX, TopicPartition

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=3600)

# A maintainer is due after a roll, after so long, and after so many bytes without an index.
MAINTENANCE_MS = 60_000
COMPACTED_MAINTENANCE_MS = 15_000
IDLE_MAINTENANCE_MS = 300_000
UNINDEXED_BYTES = 16 * 1024 * 1024

type Work = Callable[[Maintainer], object]


class SharedHost(Appender):
    def __init__(
        self,
        root: str,
        topic_partition: TopicPartition,
        config: LogConfig,
        own_options: MemberOptions,
        clock: Clock,
        *,
        background: bool,
    ) -> None:
        self._membership = Membership(root, own_options)
        self._background = background
        self.before_background_work: Callable[[], object] = lambda: None
        super().__init__(root, topic_partition, config, clock)

    def _reset(self) -> None:
        # Its steps use the bytes TURN and MAINTAINER, which do not exclude the threads of one process.
        self._duty = Guard(self.name)
        self._maintained_logs: MaintainedLogs | None = None
        self._maintenance: MaintenanceThread | None = None
        self._waits = {byte: LongWait(self.name) for byte in (TURN, MAINTAINER)}
        self._takes = dict.fromkeys(self._waits, 0)
        super()._reset()

    def forked(self) -> None:
        self.reset_lock()
        self._reset()

    def _repeat(self, attempt: Callable[[], bool]) -> None:
        """Repeats a step until it gets its lock. Signal handlers and green threads run in between."""
        self.check_not_in_step()
        while not self._duty.run_step(attempt):
            sleep(RETRY_S)

    def _take(self, byte: int, *, is_awaited: bool = True) -> bool:
        if self._membership.take(byte):
            self._takes[byte] += 1
            return True
        find_holder = partial(self._membership.holder_of, byte)
        self._waits[byte].on_refused(find_holder, self._takes[byte], only_if_stopped=not is_awaited)
        return False

    # --- joining ---

    @override
    def join(self) -> SharedPage:
        self.check()
        if self._page is None:
            with reporting_full_disk(self.root):
                self._repeat(self._try_to_join)
        return self.page

    def _try_to_join(self) -> bool:
        self.check()
        if self._page is not None:
            return True
        for monitor in (self, self._duty, self._syncing):
            log_after_steps(monitor)
        membership = self._membership
        try:
            membership.open()
            if not self._take(TURN):
                return False
            # A maintainer that is at work has not seen the options of this process.
            may_lose = not all(map(membership.all_agree_on, (Subject.RETENTION, Subject.COMPACTION)))
            if may_lose and not self._take(MAINTAINER):
                return False
            page = self._recover() if membership.is_alone else membership.open_page()
            self.check_online(page)
            membership.become_member()
            membership.release(MAINTAINER)
            membership.release(TURN)
            if self._background and self._maintenance is None:
                with suppress(RuntimeError):  # Without a thread `close` does overdue work.
                    self._maintenance = MaintenanceThread(self)
            self._synced_offset, self._synced_ms = page[FLUSHED_OFFSET], self.clock.now_ms()
            self._lock_descriptor, self._page = membership.appends_descriptor, page
        finally:
            if self._page is None:
                membership.close()
        return True

    def _recover(self) -> SharedPage:
        check_is_single(self.root)
        page, now_ms = self._membership.create_page(), self.clock.now_ms()
        logs = LogManager([self.root], self.config, takes_locks=False)
        try:
            partition = load_single(logs, self.root, now_ms)
            log, active = partition.log, partition.log.segments.active
            # Naming the epoch would store it, and a full disk would then keep the log from opening.
            log.prepare_append(UNDEFINED_EPOCH, log.log_end_offset)
            page[LEADER_EPOCH], page[FLUSHED_OFFSET] = log.latest_epoch, log.recovery_point
            page.publish(active.base_offset, active.size, log.log_end_offset)
            # A compaction or a trim may be overdue, and this process may be short-lived.
            may_need_cleaning = self.config.compact or deleted_head.due_ms(log) <= now_ms
            _note_maintenance(page, page.end, 0 if may_need_cleaning else now_ms)
        finally:
            logs.close_handles()
        return page

    def _check_in_place(self) -> None:
        """Files are opened by their paths, so a process that has outlived a restore would change the restored log."""
        with self._reporting("checking", self._log_dir.io_error):
            if not self._membership.is_in_place:
                self._log_dir.failure = "its directory was moved, deleted or replaced"  # `fail` would mark the new one.
                self.page.raise_to(HAS_FAILED, True)
                self.check_online(self.page)

    def _settle(self) -> LogEnd:
        self._check_in_place()
        return super()._settle()

    # --- other options ---

    def may_do(self, subject: Subject) -> bool:
        """False while another member has other options for this kind of deletion. This process is a member."""
        if self._membership.all_agree_on(subject):
            return True
        line = "%s: %s is paused, because the processes that have the log open use different options for it"
        _rarely.log((self.root, subject), logging.WARNING, line, self.root, subject.name.lower())
        return False

    def may_delete_finished(self) -> bool:
        self.join()
        return self._ask(self.may_do, Subject.DELETE_FINISHED)

    def _ask(self, question: Callable[[Subject], bool], subject: Subject) -> bool:
        try:
            return question(subject)
        except OSError, ValueError:  # for a descriptor that a `close` has just ended
            self.check()
            raise

    @override
    def _check_keys(self, batch: RecordBatch) -> None:
        """A member that compacts has already refused such a record, so any member that differs from this one does."""
        if self._ask(self._membership.all_agree_on, Subject.COMPACTION):
            return
        if any(record.key is None for record in batch.records()):
            raise InvalidRecordError(
                f'another process has opened {self.root} with cleanup_policy="compact", so each record needs a key'
            )

    def hide_finished(self, offset: int) -> bool:
        """Raises the start offset, unless a process with other options has joined since `may_delete_finished`."""

        def attempt() -> bool:
            self.check()
            try:
                if (has_turn := self._take(TURN)) and self.may_do(Subject.DELETE_FINISHED):
                    self.page.raise_to(START_OFFSET, offset)
            finally:
                self._membership.release(TURN)
            return has_turn

        self._repeat(attempt)
        return self.page[START_OFFSET] >= offset

    def _end_several_options(self) -> None:
        membership = self._membership
        if self.refusal is None and membership.all_agree_on(Subject.ALL) and membership.take(TURN):
            try:
                if membership.all_agree_on(Subject.ALL):
                    membership.store_own_options(self.page)
            finally:
                membership.release(TURN)

    # --- keeping ---

    def tend(self, *, is_background: bool = False) -> None:
        if not is_background:
            self.maintain(Maintainer.tend)
        elif self._page is not None and not self._page[HAS_FAILED]:
            self._check_in_place()
            self.before_background_work()
            self._release_sealed()
            if not 0 <= self.clock.now_ms() - self._synced_ms < self.config.flush_ms:
                self.flush()
            self._duty.run_step(lambda: None if self.refusal else self._maintain_if_due())
        if self._page is not None and self._page[HAS_SEVERAL_OPTIONS]:
            self._duty.run_step(self._end_several_options)

    def on_exit(self) -> None:
        if self._maintained_logs is not None:
            self._maintained_logs.cleaner.stop()

    def compact(self) -> None:
        check_policy(self.topic_partition, self.config)
        self.maintain(
            lambda maintainer: maintainer.compact_now() if self.may_do(Subject.COMPACTION) else None, rolls=True
        )

    def delete_before(self, offset: int, *, wait: bool = True) -> None:
        """Without `wait` the files and the checkpoint are left to the next maintainer."""
        if offset > (end_offset := self.settled_end().offset):
            raise OffsetOutOfRangeError(f"{self.topic_partition}: offset {offset} is above the end, {end_offset}")
        self.page.raise_to(START_OFFSET, max(0, offset))
        if wait:
            self.maintain(Maintainer.retain)

    def maintain(self, work: Work, *, rolls: bool = False) -> None:
        """Waits for the maintainer of another process, and then does the work."""

        def attempt() -> bool:
            self.check()
            return self._try_to_maintain(work, rolls=rolls, is_awaited=True)

        self.join()
        self._repeat(attempt)

    def _is_overdue(self) -> bool:
        page, end = self.page, self.page.end
        is_idle = (end.base_offset, end.size) == (page[MAINTAINED_BASE_OFFSET], page[MAINTAINED_SIZE])
        interval_ms = (
            COMPACTED_MAINTENANCE_MS if self.config.compact else IDLE_MAINTENANCE_MS if is_idle else MAINTENANCE_MS
        )
        return abs(self.clock.now_ms() - page[MAINTAINED_MS]) >= interval_ms

    def _maintain_if_due(self) -> None:
        page, end = self.page, self.page.end
        has_grown = (
            end.base_offset != page[MAINTAINED_BASE_OFFSET] or end.size - page[MAINTAINED_SIZE] >= UNINDEXED_BYTES
        )
        if has_grown or page[START_OFFSET] > page[MAINTAINED_START_OFFSET] or self._is_overdue():
            self._try_to_maintain(Maintainer.tend)

    def _try_to_maintain(self, work: Work, *, rolls: bool = False, is_awaited: bool = False) -> bool:
        try:
            if not self._take(MAINTAINER, is_awaited=is_awaited):
                return False
            if self._maintain_once(work, rolls=rolls):
                self._maintain_once(work, rolls=True)
        finally:
            self._membership.release(MAINTAINER)
        return True

    def _maintain_once(self, work: Work, *, rolls: bool, is_last: bool = False) -> bool:
        """True if more work is possible after a roll."""
        page, now_ms = self.page, self.clock.now_ms()
        start_offset = page[START_OFFSET]  # It is read first, so that it is not above the end.
        with self._log_dir.space.loan(SMALL_LOAN_BYTES if rolls else 0):
            end = self.run_exclusive(self._roll if rolls else self._remove_zeros if is_last else self._settle)
        _note_maintenance(page, end, now_ms)
        page[MAINTAINED_START_OFFSET] = start_offset
        self._release_sealed()
        self.sync(end.offset)
        config = (
            self.config if self.may_do(Subject.RETENTION) else self.config._replace(retention_ms=-1, retention_bytes=-1)
        )
        logs = self._maintained_logs = MaintainedLogs(self.root, config, is_last=is_last)
        if not self.may_do(Subject.COMPACTION):
            logs.cleaner.stop()
        with ExitStack() as undo, self._reporting("maintaining", self._log_dir.io_error):
            undo.callback(lambda: page.raise_to(HAS_FAILED, not logs.live_dirs))
            try:
                log = logs.load_up_to(self.topic_partition, end, start_offset, now_ms)
            except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
                # The next recovery ends the log at the damage, so later appends would be lost.
                raise self._shared(self._log_dir.fail("checking new records", OSError(str(error)))) from error
            maintainer = take(
                undo, lambda: Maintainer(self.name, logs, log, page[LEADER_EPOCH], self.clock), Maintainer.abandon
            )
            maintainer.index()
            work(maintainer)
            maintainer.checkpoint()
        return log.wants_roll

    # --- leaving ---

    @override
    def run_to_end(self, function: Callable[[], object]) -> None:
        notice_fork()
        again = partial(self.run_to_end, function)
        if not self._duty.postpone(again) and not self._syncing.postpone(again):
            super().run_to_end(function)

    def close(self) -> None:
        """Flushes the log and leaves it, even if a step fails. Raises KafkaStorageError."""
        self.run_to_end(self._close)

    def _close(self) -> None:
        self.run_locked(self.closed)
        self.on_exit()
        if self._maintenance is not None:
            self._maintenance.stop()
        self._duty.run_step(self._leave)

    def _leave(self) -> None:
        if self._lock_descriptor >= 0:
            close_all([lambda: self.sync(self.page.end_offset), self._do_last_work, self._drop_files])
        self._membership.close()

    def _do_last_work(self) -> None:
        with suppress(KafkaStorageError):  # It is logged, and the records are durable without this work.
            if self._background and self._is_overdue():
                self._try_to_maintain(Maintainer.tend)
            while not self._take(TURN):
                sleep(RETRY_S)
            self._membership.release(MEMBER)
            if self._membership.is_alone:
                work = Maintainer.retain if self._background else Maintainer.index
                if self._maintain_once(work, rolls=False, is_last=True):
                    self._maintain_once(work, rolls=True, is_last=True)

    def _drop_files(self) -> None:
        def drop() -> None:
            self._lock_descriptor, self._segment, self._unflushed_mark = -1, None, None
            self._marks.close()
            self._flush_notes.close()
            self._membership.close()

        self.run_locked(drop)
        self._syncing.run_locked(lambda: self._close_segments(before=LONG_MAX, among=self._written.copy()))


def _note_maintenance(page: SharedPage, end: LogEnd, now_ms: int) -> None:
    page[MAINTAINED_MS], page[MAINTAINED_BASE_OFFSET], page[MAINTAINED_SIZE] = now_ms, end.base_offset, end.size
