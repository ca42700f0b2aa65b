"""Creates, retires and gives back the journal of one log directory (`log/journal`).

A checkpoint syncs the segments that a sealed file names, and only then renews the file (rule sync-before-retire). It
runs when a file is full or has reached its age, so that deleted records soon leave the journal too.

No record depends on the journal alone while the broker runs. So if the journal cannot be created or written, it is
given back, and the logs are flushed directly until a later attempt succeeds.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections import deque
from collections.abc import Callable, Coroutine, Iterable
from functools import partial

from kstore._native.log.flush import Scope, begin_flush
from kstore._native.system import calls
from kstore.clock import Clock
from kstore.errors import KafkaStorageError
from kstore.log.journal import journal_file
from kstore.log.journal.journal import Journal
from kstore.log.journal.journal_file import JournalFile, create_files
from kstore.log.journal.presence import remove_files, remove_journal
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.log_state import LogState
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.disk_space import MIB, FileSystemSize
from kstore.log.storage.log_dir import LogDir
from kstore.server.waiting.disk_threads import DiskThreads
from kstore.server.waiting.flusher import Flusher
from kstore.server.waiting.round_writer import RoundWriter
from kstore.server.waiting.sync_rounds import SyncRounds

log = logging.getLogger(__name__)

# A file is retired after this time, even if it is not full. Old rounds are overwritten within three times as long.
MAX_AGE_MS = 15_000
# A file keeps its size for this time after a use has needed half of it, because growing under load delays the rounds.
SHRINK_AFTER_MS = 300_000
# One file of each journal may take these parts of the file system, and of its free space.
FILE_SYSTEM_PART, FREE_SPACE_PART = 16, 8
# The pause before a journal is created again. It doubles while the attempts fail.
RETRY_MS, LONGEST_RETRY_MS = 10_000, 600_000
# A checkpoint syncs one log at a time, because more would make the rounds wait for the disk. Each time that the other
# file has filled by a further part, it adds a lane, so that it ends before that file is full.
LANES = 4
LOGS_PER_STEP = 4
ROUND_POLL_S = LANE_POLL_S = 0.01

type StartTask = Callable[[Coroutine[object, None, None]], object]


class JournalKeeper:
    """The journal of one log directory. One step of its upkeep runs at a time."""

    CHECK_MS = 500

    def __init__(
        self,
        log_dir: LogDir,
        flusher: Flusher,
        threads: DiskThreads,
        clock: Clock,
        start_task: StartTask,
        count: int,
    ) -> None:
        """The broker has `count` journals, which may all be on one disk."""
        self._loop = asyncio.get_running_loop()
        self.journal = log_dir.journal = Journal(log_dir, self._tend_soon)
        self._writer = RoundWriter(self.journal, flusher, self._loop)
        self.sync_rounds = SyncRounds(self._writer, flusher, threads)
        self._log_dir = log_dir
        self._threads = threads
        self._clock = clock
        self._start_task = start_task
        self._count = count
        self._turn = asyncio.Lock()
        self._is_due = self._is_stopping = False
        self._file_system: bytes | None = None
        # The earliest times of the next creation and the next erasure, and the time for sealing the current file.
        self._create_ms = self._erase_ms = self._seal_ms = 0
        self._shrink_ms = 0
        self._retry_ms = RETRY_MS
        self._last_warning = ""

    def stop(self) -> None:
        """Ends the upkeep soon. Rounds continue, and a clean stop removes the journal."""
        self._is_stopping = True
        self._tend_soon()

    async def close(self) -> None:
        """Waits for the last round, because a file must not be closed during its fsync."""
        self.journal.close()
        while self.journal.round is not None:
            await sleep(ROUND_POLL_S)
        self._writer.stop()

    def _tend_soon(self) -> None:
        if not self._is_due:
            self._is_due = True
            self._start_task(self.tend())

    async def tend(self, *, retires_all: bool = False) -> None:
        """Does the steps that are due. With `retires_all`, no current entry is live afterwards."""
        async with self._turn:
            self._is_due = False
            try:
                if self._log_dir.failure is None and not self._is_stopping:
                    await self._tend(retires_all)
            except OSError as error:  # Its live entries would undo a truncation, so it cannot just be left there.
                self._log_dir.io_error("removing the journal", error)
            if self._log_dir.failure is not None:
                self.journal.unlock_files()
            if self._log_dir.failure is not None or self._is_stopping:
                self.journal.fail_waiters(self._log_dir.failure or "the broker is stopping")

    async def _tend(self, retires_all: bool) -> None:
        journal = self.journal
        if not journal.files:
            if self._now_ms >= self._create_ms and self._file_system not in journal_file.IN_MEMORY:
                await self._create()
            return
        if not journal.is_closing and any(file.is_removed for file in journal.files):
            log.warning("%s: somebody has removed the journal, so it is created again", self._log_dir.path)
            journal.close()
        await self._void_deleted_logs()
        await self._retire_sealed(erases=False)
        is_old, must_erase = self._now_ms >= self._seal_ms, journal.must_erase and self._now_ms >= self._erase_ms
        if not journal.is_closing and (is_old or journal.has_current_entries or self._log_dir.space.is_short):
            await self._fit_to_disk()
        is_used = any(file.has_records or file.size > self._kept_bytes(file) for file in journal.files)
        if journal.is_closing:
            await self._give_back()
        elif is_used and (must_erase or (is_old and not journal.has_current_entries)):
            await self._erase()
        elif journal.has_current_entries and (is_old or retires_all):
            journal.seal()
            await self._retire_sealed(erases=False)
        elif is_old:
            self._seal_ms = self._now_ms + MAX_AGE_MS
        if is_old and journal.current is not None:
            self._retry_ms, self._last_warning = RETRY_MS, ""

    @property
    def _now_ms(self) -> int:
        return self._clock.monotonic_ms()

    # --- its space ---

    async def _find_max_file_bytes(self) -> int:
        """The size that the disk allows for each file."""
        if self._log_dir.space.is_short:
            return 0
        # Not one of the disk threads, because the watchdog would take the check for a waiting client.
        disk = await self._loop.run_in_executor(None, FileSystemSize, self._log_dir.path)
        free_bytes = disk.available + sum(file.size for file in self.journal.files)
        allowed = min(disk.total // FILE_SYSTEM_PART, free_bytes // FREE_SPACE_PART)
        allowed //= self._count
        return min(journal_file.MAX_FILE_BYTES, allowed - allowed % (MIB // 4))

    async def _fit_to_disk(self) -> None:
        """A journal is kept with half of the space that its creation needs, so that it does not come and go."""
        allowed = await self._find_max_file_bytes()
        self.journal.max_file_bytes = max(allowed, journal_file.MIN_FILE_BYTES)
        if allowed < journal_file.MIN_FILE_BYTES // 2:
            self._warn("the disk has too little free space")
            self.journal.close()

    async def _create(self) -> None:
        path, journal, files = self._log_dir.path, self.journal, list[JournalFile]()
        if self._file_system is None:
            self._file_system = await self._loop.run_in_executor(None, calls.file_system_of, path)
        if (file_system := self._file_system) in journal_file.IN_MEMORY:
            return
        journal.max_file_bytes = await self._find_max_file_bytes()
        if journal.max_file_bytes < journal_file.MIN_FILE_BYTES:
            self._create_ms = self._now_ms + RETRY_MS
            self._warn("the disk has too little free space")
            return
        try:
            self._writer.start()
            await self._in_thread(lambda: files.extend(create_files(path, file_system)))
        except (OSError, RuntimeError) as error:
            self._warn(f"it cannot be created: {error}")
            self._postpone_creation()
            return
        journal.is_closing, journal.error = False, None
        self._seal_ms = self._now_ms + MAX_AGE_MS
        for file in files:
            journal.add(file)
        if self._log_dir.writeback is not None:
            self._log_dir.writeback.has_short_steps = True
        log.info("%s: the journal is ready", path)

    async def _give_back(self) -> None:
        journal = self.journal
        if journal.error is not None:
            self._warn(f"it cannot be written: {journal.error}")
        if not all([await self._sync_logs(file) for file in journal.sealed]):
            return
        await self._in_thread(partial(remove_files, self._log_dir.path))
        journal.on_removed()
        if self._last_warning:
            self._postpone_creation()
        await self._in_thread(partial(remove_journal, self._log_dir.path))

    def _postpone_creation(self) -> None:
        self._create_ms = self._now_ms + self._retry_ms
        self._retry_ms = min(2 * self._retry_ms, LONGEST_RETRY_MS)

    def _warn(self, reason: str) -> None:
        if reason != self._last_warning:
            self._last_warning = reason
            message = "%s: there is no journal, because %s. Each partition is flushed alone: as safe, but slower"
            log.warning(message, self._log_dir.path, reason)

    # --- checkpoints ---

    async def _erase(self) -> None:
        """Retires both files, one after the other, and overwrites all their rounds."""
        self.journal.must_erase, self._erase_ms = False, self._now_ms + MAX_AGE_MS
        for _ in self.journal.files:
            self.journal.seal()
            await self._retire_sealed(erases=True)

    async def _retire_sealed(self, *, erases: bool) -> None:
        """Retires the files that are sealed now. Later ones have asked for a turn of their own."""
        journal = self.journal
        for file in list(journal.sealed):
            self._seal_ms = self._now_ms + MAX_AGE_MS
            if journal.is_closing or not await self._sync_logs(file) or journal.is_closing:
                return
            if 2 * file.position > file.size:
                self._shrink_ms = self._now_ms + SHRINK_AFTER_MS
            try:
                await self._in_thread(
                    partial(file.renew, erases=erases, max_bytes=self._kept_bytes(file), is_cancelled=self._is_in_haste)
                )
            except OSError as error:
                journal.close(error)
                return
            journal.on_retired(file)

    def _kept_bytes(self, file: JournalFile) -> int:
        """The size up to which the file is kept at its renewal."""
        if self._now_ms < self._shrink_ms:
            return self.journal.max_file_bytes
        return min(max(2 * file.position, journal_file.MIN_FILE_BYTES), self.journal.max_file_bytes)

    def _is_in_haste(self) -> bool:
        """True if a stop or the next round waits for the file. A disk thread asks."""
        return self._is_stopping or self.journal.current is None

    async def _sync_logs(self, file: JournalFile) -> bool:
        """False if the entries of the file have to stay."""
        while (writing := self.journal.round) is not None and writing.file is file:
            await sleep(ROUND_POLL_S)
        logs = deque(file.first_offsets)
        is_synced = all(await asyncio.gather(*(self._sync_some(logs, lane) for lane in range(LANES))))
        return is_synced and await self._void_deleted_logs()

    def _needs_lane(self, lane: int) -> bool:
        current = self.journal.current
        return current is None or current.position * LANES >= lane * self.journal.max_file_bytes

    async def _sync_some(self, logs: deque[LogState], lane: int) -> bool:
        try:
            while logs:
                if not self._needs_lane(lane):
                    await sleep(LANE_POLL_S)
                    continue
                some = [logs.popleft() for _ in range(min(len(logs), LOGS_PER_STEP))]
                jobs = [begin_flush(each, Scope.JOURNALED_SEGMENT) for each in some if each.log_dir is self._log_dir]
                if any(jobs):
                    await self._in_thread(partial(_run_evenly, filter(None, jobs)))
                for job in filter(None, jobs):
                    job.complete(self._now_ms)
                if self._is_stopping:
                    return False
        except KafkaStorageError:  # logged by the log directory
            return False
        finally:
            logs.clear()  # The other lanes end too.
        return self._log_dir.failure is None

    async def _void_deleted_logs(self) -> bool:
        """Their new names come first, or a power cut could bring a log back without its end. False if that fails."""
        journal = self.journal
        if deleted := [each for each in journal.deleted.values() if journal.voids.get(each) != 0]:
            try:
                await self._in_thread(partial(fsync_directory, self._log_dir.path))
            except OSError as error:
                self._log_dir.sync_error("syncing the names of deleted partitions", error)
                return False
            for each in deleted:
                journal.request_void(each, 0)
        return True

    async def _in_thread(self, function: Callable[[], object]) -> None:
        await self._threads.run(function, is_urgent=False, is_paced=False)


def _run_evenly(jobs: Iterable[FlushJob]) -> None:
    for job in jobs:
        job.run_evenly()
