"""Reads the records that a queue has not delivered yet, beside the readers of other processes.

The queue's file names the last record that any of them has read. A reader goes on only if it has read the same record,
so no reader builds on records that a truncation has replaced.
"""

from collections.abc import Iterator
from itertools import chain

from kstore._native.batches.record import Record
from kstore.embedded.queues.queue_file import QueueFile
from kstore.embedded.queues.settings import Settings
from kstore.embedded.reading.cursor_commit import checksum_of
from kstore.embedded.reading.places import progress_from, stored_at
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.truncation_watch import TruncationWatch
from kstore.errors import CorruptRecordError, OffsetOutOfRangeError, QueueError
from kstore.log.queues.change_file import last_record
from kstore.log.segment.gap_verdict import judge_stored_gap

# A reader passes up to so many records that others have taken. Beyond that a new search is cheaper.
LONGEST_SKIP = 1000
LOST = -1


class JobReader:
    _progress: Progress
    _watch: TruncationWatch
    _piece: Iterator[Record]

    def __init__(self, source: Source, file: QueueFile, settings: Settings) -> None:
        self._source = source
        self._file = file
        self._settings = settings
        # The offset after the last record that was read, and that record's checksum. LOST during a read.
        self._offset = LOST
        self.checksum = 0
        # The offset at which the last read has met damage.
        self.damaged_offset = 0

    def check_truncation(self, end_offset: int) -> bool:
        """Raises LogTruncatedError if this process has removed jobs that this reader has handed out last.

        Their checksums may not show that. True if the reader is at the queue's `end_offset`.
        """
        if self._offset != end_offset or self.checksum != self._file.record_checksum:
            return False
        if self._watch.is_due(end_offset, end_offset):
            self._watch.check(end_offset)
            self.forget()
        return self._offset != LOST

    def forget(self) -> None:
        self._offset = LOST

    def next_record(self, end_offset: int) -> Record | None:
        """The first record from the queue's `end_offset` on. Raises OffsetOutOfRangeError if jobs would be skipped."""
        is_in_place = self.check_truncation(end_offset)
        offset, self._offset = self._offset, LOST
        try:
            if is_in_place or (self._skip(offset, end_offset) and not self._watch.is_due(end_offset, end_offset)):
                return self._deliver(end_offset)
        except OffsetOutOfRangeError, CorruptRecordError:
            pass  # The queue may have passed the deleted or damaged records, or not have reached the truncated ones.
        self.damaged_offset = end_offset
        self._progress = progress_from(self._source, self._file.place, self._settings.isolation, follows=True)
        self._file.check_log()
        self._file.check_recovery()
        assert self._progress.watch is not None
        self._watch, self._piece = self._progress.watch, iter(())
        try:
            return self._deliver(end_offset)
        except CorruptRecordError:
            self.damaged_offset = self._progress.offset
            raise

    def _skip(self, offset: int, end_offset: int) -> bool:
        """Passes the records that others have taken. False if a new search is needed."""
        if not 0 <= offset < end_offset:
            return False
        # In a read-only log with transactions, a new reader would scan its segment from the start.
        if end_offset - offset > LONGEST_SKIP and not self._progress.is_searching:
            return False
        while (record := self._read()) is not None and record.offset < end_offset:
            if record.offset == end_offset - 1:
                return checksum_of(record) == self._file.record_checksum
        # The queue's last record is not among the visible ones, so both sides are compared with the log.
        if self._watch.check(self._progress.offset):
            return False
        self._file.check_log()
        if record is not None:
            self._piece = chain([record], self._piece)
        return self._progress.offset >= end_offset

    def _deliver(self, end_offset: int) -> Record | None:
        record = next(self._piece, None) or self._read()
        if record is None:
            self._pass_markers(end_offset)
            self.checksum, self._offset = self._file.record_checksum, self._file.deliveries.end_offset
        else:
            if record.offset > end_offset:
                self._check_batches(end_offset, record.offset)
            self.checksum, self._offset = checksum_of(record), record.offset + 1
        return record

    def _read(self) -> Record | None:
        while (record := next(self._piece, None)) is None and (piece := self._progress.next_piece()) is not None:
            self._piece = piece
            if self._source.may_be_kafkas:  # Its writer may have been killed and started again.
                self._file.check_recovery()
        return record

    def _check_batches(self, offset: int, until: int) -> None:
        """These offsets have no jobs. That is no loss if markers and aborted records have them."""
        while offset < until and not self._settings.skip_gaps:
            batch = batch_from(self._source.fetch, offset)
            gap = range(offset, until if batch is None else min(until, batch.base_offset))
            if gap and not self.may_skip(gap):
                raise self.gap_error(offset)
            offset = until if batch is None else batch.next_offset

    def may_skip(self, gap: range) -> bool:
        """True with `skip_gaps`, and if compaction has removed the records before the queue could protect them."""
        source = self._source
        if self._settings.skip_gaps:
            return True
        if gap.stop > self._file.protected_offset:
            return False
        return (
            gap.stop <= source.clean_offset()
            or not judge_stored_gap(source.path, gap[-1], is_compacted=source.is_compacted() or None).is_damage
        )

    def gap_error(self, offset: int) -> QueueError:
        return QueueError(
            f"{self._file.name} finds no record at offset {offset}. A file of the log is lost, or a compaction did not"
            " know of the queue. If the records cannot be restored, open the queue with skip_gaps=True (in a command:"
            " --skip-gaps), or run"
            f" {self._file.command('discard', '--deleted')}"
        )

    def _pass_markers(self, end_offset: int) -> None:
        """Finishes the markers and aborted records at the end, so that their deletion is no loss of jobs."""
        offset = self._progress.offset
        if offset <= end_offset:
            return
        self._check_batches(end_offset, offset)
        passed = stored_at(self._source, offset - 1)
        self._watch.check(offset)
        if passed is not None:
            self._file.store([last_record(passed.offset, checksum_of(passed), self._file.known_recovery_id)])
        self._file.skip(end_offset, offset)
