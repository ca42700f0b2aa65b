"""The files that replace one group of segments, and the order of their steps.

    .cleaned     while they are written
    (NOTE)       the owner notes that gaps are legitimate up to their end, and the note is synced
    .swap        when they are complete and durable; after a crash the next start does the remaining steps
    (SWAP)       the owner replaces the old segments by them, and renames the old files to `.deleted`
    (RENAME)     when these renames are durable, the owner removes the suffix `.swap`

The directory is synced between the last two steps. Otherwise a power loss could keep the last rename but lose earlier
ones, and an old segment would overlap the new one (Cleaner.doClean, LocalLog.replaceSegments).

A copy can outgrow the largest file, because a delete horizon makes records longer (KAFKA-20036). It then has several
segments. The first one becomes `.swap` last, because a start ignores each `.swap` above a `.cleaned`.
"""

import errno
from collections.abc import Callable, Iterator, Sequence
from functools import partial

from kstore._native.batches.batch import RecordBatch
from kstore.log.cleaner.steps import NOTE, RENAME, SWAP, WAIT, CleaningAbortedError, SyncFailedError
from kstore.log.file_table import CLEANER_NOTES_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.segment import Segment
from kstore.log.segment.swaps import withdraw_swaps
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.log.storage.directory import CLEANED_SUFFIX, SEGMENT_SUFFIXES, SWAP_SUFFIX, file_name
from kstore.log.storage.log_dir import OUT_OF_DESCRIPTORS

# Positions in an index have 31 bits.
MAX_SEGMENT_BYTES = 2**31 - 1
# The cleaner waits for the disk when more of its output is unwritten (rule even-writeback).
UNWRITTEN_BYTES = 8 << 20


class Rewrite:
    """`old` has the base offsets of the segments that `new` replace. Methods raise OSError."""

    def __init__(self, log: PartitionLog, old: list[int], *, clean_offset: int, truncations: int, now_ms: int) -> None:
        self._log = log
        self._directory = log.directory
        self._writeback = log.log_dir.writeback
        self._truncations = truncations
        self._clean_offset = clean_offset
        self._now_ms = now_ms
        self._is_in_place = self._has_sync_failed = False
        self._renamed = 0
        self.old = old
        self.new: list[Segment] = []

    # --- in the thread that owns the log ---

    def note(self) -> None:
        self._log.store_cleaner_notes(self._log.cleaner_notes.with_clean_offset(self._clean_offset))

    def swap(self, now_ms: int) -> None:
        self._is_in_place = True  # first, because the next start completes a partial swap
        self._log.replace_segments(self.old, self.new, now_ms=now_ms)

    def rename(self) -> None:
        self._log.complete_replacement(self.new[self._renamed])
        self._renamed += 1

    # --- in the thread of the cleaning ---

    def begin_segment(self, base_offset: int) -> None:
        self._delete_cleaned(base_offset)
        segment = Segment.create(
            self._directory,
            base_offset,
            index_interval_bytes=self._log.config.index_interval_bytes,
            max_index_bytes=self._log.config.segment_index_bytes,
            now_ms=self._now_ms,
            suffix=CLEANED_SUFFIX,
        )
        self.new.append(segment)

    def append(self, batches: bytes) -> None:
        if self.new[-1].size and self.new[-1].size + len(batches) > MAX_SEGMENT_BYTES:
            self.begin_segment(RecordBatch(batches).base_offset)
        segment = self.new[-1]
        segment.append_batches(batches)
        if self._writeback is not None:
            self._writeback.add(segment.records, segment.size - len(batches), segment.size)
            self._writeback.wait_for(segment.records, leave_bytes=UNWRITTEN_BYTES)

    def install(self, aborted: Sequence[AbortedTxn], modified_ms: int) -> Iterator[str]:
        """Completes the new segments, and yields the steps of the owner."""
        for segment in reversed(self.new):
            segment.txn_index.extend([txn for txn in aborted if txn.last_offset >= segment.base_offset])
            aborted = [txn for txn in aborted if txn.last_offset < segment.base_offset]
            self._make_durable(segment, modified_ms)
        if self._clean_offset > self._log.cleaner_notes.clean_offset:
            yield NOTE
            self.sync_files([CLEANER_NOTES_FILE])  # The sync of the name `.swap` covers its name too.
        while self._log.log_dir.keeps_segments:
            yield WAIT
        if len(self.new) > 1:
            self.sync_names()
        for segment in reversed(self.new):
            with self._log.rewrite_lock:
                if self._log.truncations != self._truncations:
                    raise CleaningAbortedError
                segment.change_suffix(SWAP_SUFFIX)
            # The fsync is outside the lock, because a truncation on the event loop would wait for it.
            self.sync_names()
        yield SWAP
        for _ in self.new:
            while not self._try_sync_names():
                yield WAIT
            yield RENAME

    def close(self) -> None:
        """Deletes unfinished files. A deleted `.swap` must not reappear after a power loss: a start would use it."""
        if self._is_in_place or (self._has_sync_failed and len(self.new) > 1):
            return  # without an fsync only the next start can withdraw several segments
        if any(segment.suffix == SWAP_SUFFIX for segment in self.new):
            with self._log.rewrite_lock:
                withdraw_swaps(self._directory, self.sync_names)
            self.sync_names()
        for segment in self.new:
            segment.drop_handles()
            self._delete_cleaned(segment.base_offset)

    def _delete_cleaned(self, base_offset: int) -> None:
        for suffix in SEGMENT_SUFFIXES:
            self._directory.delete(file_name(base_offset, suffix) + CLEANED_SUFFIX)

    def _make_durable(self, segment: Segment, modified_ms: int) -> None:
        segment.write_last_time_entry()
        segment.flush_indexes()
        records_name, *index_names = segment.file_names()
        self._directory.set_modified_ms(records_name, modified_ms)
        if self._writeback is not None:
            self._writeback.wait_for(segment.records)
        self._sync(segment.records.flush)
        self.sync_files(index_names)
        segment.become_sealed()

    def _try_sync_names(self) -> bool:
        """False if there is no file descriptor for it. The caller then retries, because SWAP cannot be undone."""
        try:
            self.sync_names()
        except SyncFailedError as error:
            if error.errno not in OUT_OF_DESCRIPTORS:
                raise
            return False
        return True

    def sync_files(self, names: list[str]) -> None:
        for name in names:
            self._sync(partial(self._directory.sync_file, name))

    def sync_segments(self, names: list[str]) -> None:
        """Makes `.log` files of the log durable."""
        self.sync_files(names)
        self._sync(self._check_lost_pages)
        self.sync_names()

    def _check_lost_pages(self) -> None:
        """A flush or the writeback may have got the report of a lost page first."""
        if self._writeback is not None:
            self._writeback.wait_for_errors()
        if (failure := self._log.failure_after_syncs()) is not None:
            raise OSError(errno.EIO, failure)

    def sync_names(self) -> None:
        self._sync(self._directory.sync)

    def _sync(self, sync: Callable[[], None]) -> None:
        if self._has_sync_failed:
            return  # a failed fsync must not be repeated
        try:
            sync()
        except OSError as error:
            self._has_sync_failed = error.errno not in OUT_OF_DESCRIPTORS
            raise SyncFailedError(error.errno, error.strerror, error.filename) from error
