"""Creates, retires and gives back the journal of one log directory (`log/journal`).

A checkpoint syncs the segments that a sealed file names, and only then renews the file (rule sync-before-retire). It
runs when a file is full or has reached its age, so that deleted records soon leave the journal too.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import Callable, Coroutine, Iterable, Iterator
from functools import partial
from itertools import islice

from kstore._native.log.flush import Scope, begin_flush
from kstore._native.log.journal import BLOCK_BYTES
from kstore.clock import Clock
from kstore.errors import KafkaStorageError
from kstore.log.journal.journal import Journal, JournalFile, create_files, file_bytes_for
from kstore.log.journal.presence import remove_files, remove_journal
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.log_state import LogState
from kstore.log.storage.disk_space import NO_SPACE, FileSystemSize
from kstore.log.storage.log_dir import LogDir
from kstore.server.waiting.disk_threads import DiskThreads

log = logging.getLogger(__name__)

# A file is retired after this time, even if it is not full. Old rounds are overwritten within three times as long.
MAX_AGE_MS = 15_000
# The free space that a journal needs for its creation, and below which it is given back, in sizes of one file.
FILES_TO_CREATE, FILES_TO_KEEP = 6, 2
RETRY_MS = 10_000
# A quota does not show in the free space, and each attempt fills it for a moment.
RETRY_AFTER_REFUSAL_MS = 600_000
# A checkpoint syncs so many logs at a time. More would make the rounds wait for the disk.
LANES = 2
LOGS_PER_STEP = 4
ROUND_POLL_S = 0.01

StartTask = Callable[[Coroutine[object, None, None]], object]


class JournalKeeper:
    """The journal of one log directory. One step of its upkeep runs at a time."""

    CHECK_MS = 500

    def __init__(self, log_dir: LogDir, threads: DiskThreads, clock: Clock, start_task: StartTask) -> None:
        self.journal = log_dir.journal = Journal(log_dir, lambda: start_task(self.tend()))
        if log_dir.writeback is not None:
            log_dir.writeback.has_short_steps = True
        self._log_dir = log_dir
        self._threads = threads
        self._clock = clock
        self._turn = asyncio.Lock()
        self._is_stopping = False
        # The earliest time of the next creation, and the time at which the current file is to be sealed.
        self._create_ms = self._seal_ms = 0
        self._has_said_no_space = False

    def stop(self) -> None:
        """Ends the upkeep soon. Rounds go on, and a clean stop removes the journal."""
        self._is_stopping = True

    async def tend(self, *, retires_all: bool = False) -> None:
        """Does the steps that are due. With `retires_all`, no current entry is live afterwards."""
        async with self._turn:
            try:
                if self._log_dir.failure is not None:
                    self.journal.unlock_files()
                elif not self._is_stopping:
                    await self._tend(retires_all)
            except OSError as error:
                self._log_dir.io_error("renewing the journal", error)

    async def _tend(self, retires_all: bool) -> None:
        journal = self.journal
        if not journal.files:
            if self._clock.monotonic_ms() >= self._create_ms:
                await self._create()
            return
        if not journal.is_closing and any(file.is_removed for file in journal.files):
            log.warning("%s: somebody has removed the journal, so it is created again", self._log_dir.path)
            journal.is_closing = True
        await self._retire_sealed(erases=False)
        must_erase, journal.must_erase = journal.must_erase, False
        has_records = journal.has_current_entries or any(file.has_records for file in journal.files)
        is_old = self._clock.monotonic_ms() >= self._seal_ms
        if journal.is_closing or ((has_records or is_old) and await self._is_short()):
            await self._give_back()
        elif has_records and (must_erase or is_old or retires_all):
            for _ in range(2 if must_erase else 1):
                journal.seal()
                await self._retire_sealed(erases=must_erase or is_old)
        elif is_old:
            self._seal_ms = self._clock.monotonic_ms() + MAX_AGE_MS

    async def _measure(self) -> FileSystemSize:
        return await asyncio.get_running_loop().run_in_executor(None, FileSystemSize, self._log_dir.path)

    async def _is_short(self) -> bool:
        if self._log_dir.space.is_short:
            return True
        disk = await self._measure()
        return disk.available < FILES_TO_KEEP * file_bytes_for(disk)

    async def _create(self) -> None:
        path, disk = self._log_dir.path, await self._measure()
        size, files = file_bytes_for(disk), list[JournalFile]()
        self._create_ms = self._clock.monotonic_ms() + RETRY_MS
        if self._log_dir.space.is_short or disk.available < FILES_TO_CREATE * size:
            self._say_no_space(FILES_TO_CREATE * size)
            return
        try:
            await self._in_thread(lambda: files.extend(create_files(path, size, lambda: self._is_stopping)))
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise
            self._create_ms += RETRY_AFTER_REFUSAL_MS
            self._say_no_space(FILES_TO_CREATE * size)
            return
        self.journal.is_closing = self._has_said_no_space = False
        self._seal_ms = self._clock.monotonic_ms() + MAX_AGE_MS
        for file in files:
            self.journal.add(file)
        if files:
            log.info("%s: the journal is ready, bytes=%d", path, len(files) * size)

    def _say_no_space(self, needed_bytes: int) -> None:
        if not self._has_said_no_space:
            self._has_said_no_space = True
            message = "%s: the journal needs %d MiB of free space. Each partition is flushed alone, which is slower"
            log.warning(message, self._log_dir.path, needed_bytes >> 20)

    async def _give_back(self) -> None:
        journal = self.journal
        journal.is_closing = True
        journal.seal()
        if not all([await self._sync_logs(file) for file in journal.sealed]):
            return
        await self._in_thread(partial(remove_files, self._log_dir.path))
        journal.on_removed()
        self._create_ms = 0
        await self._in_thread(partial(remove_journal, self._log_dir.path))

    async def _retire_sealed(self, *, erases: bool) -> None:
        """Retires the files that are sealed now. Later ones have asked for a turn of their own."""
        journal = self.journal
        for file in [] if journal.is_closing else list(journal.sealed):
            self._seal_ms = self._clock.monotonic_ms() + MAX_AGE_MS
            if not await self._sync_logs(file):
                return
            await self._in_thread(file.renew)
            journal.on_renewed(file)
            # The next use overwrites most rounds, but it may end before those of an earlier use.
            if file.written_end > (start := BLOCK_BYTES if erases else file.rounds_end):
                await self._in_thread(partial(file.erase, start, lambda: self._is_stopping or journal.current is None))
            journal.on_retired(file)

    async def _sync_logs(self, file: JournalFile) -> bool:
        """False if the entries of the file have to stay."""
        while (writing := self.journal.round) is not None and writing.handle is file.handle:
            await sleep(ROUND_POLL_S)
        logs = iter(list(file.first_offsets))
        return all(await asyncio.gather(*(self._sync_some(logs) for _ in range(LANES))))

    async def _sync_some(self, logs: Iterator[LogState]) -> bool:
        try:
            while some := list(islice(logs, LOGS_PER_STEP)):
                jobs = [begin_flush(each, Scope.JOURNALED_SEGMENT) for each in some if each.log_dir is self._log_dir]
                if any(jobs):
                    await self._in_thread(partial(_run_evenly, filter(None, jobs)))
                for job in filter(None, jobs):
                    job.complete(self._clock.now_ms())
                if self._is_stopping:
                    return False
        except KafkaStorageError:  # logged by the log directory
            return False
        return self._log_dir.failure is None

    async def _in_thread(self, function: Callable[[], object]) -> None:
        await self._threads.run(function, is_urgent=False, is_paced=False)


def _run_evenly(jobs: Iterable[FlushJob]) -> None:
    for job in jobs:
        job.run_evenly()
