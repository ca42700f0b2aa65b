"""Checks one segment: all batches and records with their offsets, epochs and producers.

`BatchCheck` has the rules for offsets and indexes. Only `verify` also decodes the records.
"""

import os
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch
from kstore._native.checks.batch_check import BatchCheck
from kstore._native.checks.index_check import IndexCheck, OffsetIndexCheck, TimeIndexCheck
from kstore._native.storage.file_records import FileRecords
from kstore.common.times import timestamp_text
from kstore.errors import KafkaError
from kstore.log.checks.entries import OFFSET_ENTRY, TIME_ENTRY, index_entries
from kstore.log.segment.batch_walk import (
    ZEROS,
    Damage,
    Found,
    OldMessage,
    count_bytes,
    walk,
)
from kstore.log.segment.end_verdict import Writer
from kstore.log.segment.gap_verdict import Gap, judge_stored_gap
from kstore.log.segment.torn_writes import Rest
from kstore.log.stored_end import find_end, hide_unused_bytes
from kstore.model import LONG_MAX
from kstore.operations.verifying.files import LogFile
from kstore.operations.verifying.findings import Findings
from kstore.operations.verifying.producers_check import ProducersCheck
from kstore.operations.verifying.progress import Progress

INDEXES = (("index", OffsetIndexCheck, OFFSET_ENTRY), ("timeindex", TimeIndexCheck, TIME_ENTRY))
UNFINISHED_ENTRY = "its last entry is unfinished; the next start rebuilds the file"
REBUILD = "delete the file while no broker is running, and the next start rebuilds it"


class Situation(NamedTuple):
    """Information about the partition from outside its segments."""

    writer: Writer
    is_compacted: bool | None  # None: unknown
    log_start_offset: int  # from the checkpoint
    recovery_point: int  # from the checkpoint

    @property
    def is_live(self) -> bool:
        return self.writer is Writer.LIVE

    @property
    def is_clean(self) -> bool:
        return self.writer is Writer.CLOSED

    def is_recovered(self, end_offset: int) -> bool:
        """True if the next start checks the records before this offset, and rebuilds the files that describe them."""
        return self.writer is Writer.CRASHED and end_offset > self.recovery_point


class EpochRun(NamedTuple):
    """Consecutive batches of one leader epoch."""

    epoch: int
    first_offset: int
    last_offset: int


class LogCheck:
    """The results of all segments of a partition so far."""

    def __init__(self, findings: Findings, progress: Progress, situation: Situation) -> None:
        self.findings = findings
        self.progress = progress
        self.situation = situation
        self.producers = ProducersCheck(findings)
        self.epochs: list[EpochRun] = []
        self.open_txns: dict[int, int] = {}
        self.first_offset = -1
        self.end_offset = -1
        self.has_inner_gaps = False

    def report_gap(self, file: LogFile, last_offset: int, text: str) -> None:
        """Reports missing offsets, unless compaction has removed them."""
        directory, is_compacted = os.path.dirname(file.path), self.situation.is_compacted
        gap = judge_stored_gap(directory, last_offset, is_compacted=is_compacted, has_inner_gaps=self.has_inner_gaps)
        if gap.is_damage and is_compacted is False:
            self.findings.damaged(file.label, "hole", f"{text}, and this log is not compacted")
        elif gap.is_damage:
            self.findings.damaged(file.label, "hole", f"{text}; compaction would also have left smaller holes")
        elif gap is not Gap.LEGITIMATE and not self.situation.is_live:  # Kafka's checkpoint follows its cleaning.
            self.findings.note(file.label, "hole", f"{text}, as after compaction")


class SegmentCheck:
    """Checks one segment. `next_base_offset` is the base offset of the next one, -1 for the last segment."""

    def __init__(self, log: LogCheck, file: LogFile, next_base_offset: int) -> None:
        self.log = log
        self.file = file
        self.label = file.label
        self.findings = log.findings
        self.next_base_offset = next_base_offset
        self.end_offset = file.base_offset  # after the last valid batch
        self.end_position = 0
        self._old_messages = 0
        self._deleted_gaps = 0
        # True for the last segment if a kill during an append or a truncation explains its end.
        self.may_be_killed = False
        self._has_read_all = False

    @property
    def is_last(self) -> bool:
        return self.next_base_offset < 0

    @property
    def is_recovered(self) -> bool:
        return self.log.situation.is_recovered(LONG_MAX if self.is_last else self.next_base_offset)

    def run(self, index_names: dict[str, str]) -> None:
        """Checks the segment. `index_names` maps the kinds of its indexes to their paths. Raises OSError."""
        indexes = self._open_indexes(index_names)
        self.batches = BatchCheck(
            self.file.base_offset,
            LONG_MAX if self.is_last else self.next_base_offset,
            lambda text, position: self.findings.damaged(self.label, "offsets", text, position),
            indexes=indexes.values(),
            open_txns=self.log.open_txns,
        )
        progress, before = self.log.progress, self.log.progress.done
        for position, found in self._walk():
            self.end_position = position
            if isinstance(found, RecordBatch):
                self._batch(position, found)
                self.end_position = position + found.size_in_bytes
            elif isinstance(found, Damage):
                self._damage(position, found)
                self.batches.skip(position, position + found.size)
            else:
                self._old_message(position, found)
            progress.advance(before + self.end_position - progress.done, self.label)
        self._has_read_all = True
        if not self._old_messages:
            for label, index in indexes.items():
                index.end(self.end_offset, self.end_position)
                self.findings.checked["index entries"] += index.count
                self.findings.end_of_file(label)
        self._end()

    def _open_indexes(self, paths: dict[str, str]) -> dict[str, IndexCheck]:
        indexes: dict[str, IndexCheck] = {}
        for kind, check, entry in INDEXES:
            if kind in paths:
                label = self.label.removesuffix(".log") + f".{kind}"
                # Entries that a broker adds from now on would point behind the part of the segment that is read.
                size = os.stat(paths[kind]).st_size
                if size % entry.size and self.is_recovered:
                    self.findings.note(label, "left-over", UNFINISHED_ENTRY)
                    size -= size % entry.size
                entries = index_entries(paths[kind], entry, size)
                indexes[label] = check(entries, self.file.base_offset, partial(self._report_entry, label, kind))
        return indexes

    def _report_entry(self, label: str, kind: str, text: str) -> None:
        if self._has_read_all and self.may_be_killed:  # The entry points behind the end.
            self.findings.note(label, "left-over", f"{text}; the next start rebuilds the file")
        else:
            self.findings.damaged(label, kind, f"{text}; {REBUILD}")

    def _walk(self) -> Iterator[tuple[int, Found]]:
        """All batches and damaged bytes. For the last segment it then reports the verdict on the end."""
        with closing(FileRecords(self.file.path, writable=False)) as records:
            if not self.is_last:
                yield from walk(records)
                return
            size, writer = records.size_in_bytes, self.log.situation.writer
            end = find_end(records, writer)
            self.may_be_killed = writer is Writer.CRASHED and not end.verdict.needs_more_than_kill
            hide_unused_bytes(records, end, writer)
            yield from walk(records)
            if self.end_offset < (end.verdict.lost_until or 0):
                self.findings.damaged(self.label, "torn", f"{end.loss}", self.end_position)
            elif records.size_in_bytes < size and writer is not Writer.LIVE:
                self._note_unused(end.position, size - end.position, end.verdict.rest)

    def _note_unused(self, position: int, size: int, rest: Rest) -> None:
        self.log.producers.has_gaps = True
        what = rest.value if rest is Rest.ZEROS else f"zeros and {Rest.UNFINISHED.value}"
        text = f"{count_bytes(size)} of {what} after the last batch; the next start removes them"
        self.findings.note(self.label, "preallocated", text, position)

    # --- batches, damage and old messages ---

    def _batch(self, position: int, batch: RecordBatch) -> None:
        checked = self.findings.checked
        checked["batches"] += 1
        if not batch.is_crc_valid():
            self.findings.damaged(
                self.label,
                "crc",
                f"the CRC of the batch with offsets {batch.base_offset} to {batch.last_offset} is wrong:"
                f" {count_bytes(batch.size_in_bytes)} are damaged",
                position,
            )
            self.log.producers.has_gaps = True
            self.batches.skip(position, position + batch.size_in_bytes)
            return
        checked["records"] += batch.count
        if self._offsets(position, batch):
            self._epoch(position, batch)
            self._records(position, batch)
            self.end_offset = self.log.end_offset = batch.next_offset

    def _offsets(self, position: int, batch: RecordBatch) -> bool:
        """True if the offsets of the batch are valid at this position."""
        check, gaps = self.batches, self.batches.gaps
        check.feed(batch.memoryview(), position, check_crc=False)
        if not check.runs or check.runs[-1].end <= position:
            return False
        if self.log.first_offset < 0:
            self.log.first_offset = batch.base_offset
        if self.end_offset < batch.base_offset <= self.log.situation.log_start_offset:
            self.log.producers.has_gaps = True  # the cleaner has removed deleted records
            self._deleted_gaps += check.gaps - gaps
        return True

    def _epoch(self, position: int, batch: RecordBatch) -> None:
        epoch, runs = batch.partition_leader_epoch, self.log.epochs
        if epoch == -1 and not runs:
            return  # written before leader epochs existed
        if runs and 0 <= epoch < runs[-1].epoch and runs[-1].last_offset < self.log.situation.log_start_offset:
            runs.clear()  # Up to release 0.6, the library began at epoch 0 again once all records were deleted.
        if epoch < (runs[-1].epoch if runs else 0):
            before = f"but the batch before it has epoch {runs[-1].epoch}" if runs else "which no leader has"
            self.findings.damaged(
                self.label,
                "epoch",
                f"the batch at offset {batch.base_offset} has leader epoch {epoch}, {before}",
                position,
            )
        elif runs and epoch == runs[-1].epoch:
            runs[-1] = EpochRun(epoch, runs[-1].first_offset, batch.last_offset)
        else:
            runs.append(EpochRun(epoch, batch.base_offset, batch.last_offset))

    def _records(self, position: int, batch: RecordBatch) -> None:
        try:
            if batch.count:
                largest = batch.check_records(consecutive=False).max_timestamp
                if largest != batch.max_timestamp:
                    self.findings.note(
                        self.label,
                        "timestamp",
                        f"the batch at offset {batch.base_offset} has max timestamp"
                        f" {timestamp_text(batch.max_timestamp)}, but its records have {timestamp_text(largest)}",
                        position,
                    )
            if batch.producer_id >= 0:
                self.log.producers.batch(self.label, position, batch)
        except KafkaError as error:
            self.findings.damaged(self.label, "records", f"the batch at offset {batch.base_offset}: {error}", position)

    def _damage(self, position: int, damage: Damage) -> None:
        self.log.producers.has_gaps = True
        situation = self.log.situation
        if damage.reason == ZEROS and not situation.is_clean and self.end_offset == self.next_base_offset:
            self._note_unused(position, damage.size, Rest.ZEROS)  # A crash came right after the roll.
            return
        if damage.is_tail and self.is_last and not situation.is_clean:
            advice = "" if situation.is_live else "; the next start removes it"
            report = self.findings.note if self.may_be_killed else self.findings.damaged
            report(self.label, "torn", f"torn tail, {damage.reason}: {count_bytes(damage.size)}{advice}", position)
            return
        where = "to the end of the segment" if damage.is_tail else "before the next valid batch"
        self.findings.damaged(
            self.label, "batch", f"{damage.reason}: {count_bytes(damage.size)} {where} cannot be read", position
        )

    def _old_message(self, position: int, message: OldMessage) -> None:
        self._old_messages += 1
        self.findings.checked["batches"] += 1
        if not message.crc_valid:
            text = f"the CRC of the message at offset {message.offset} is wrong"
            self.findings.damaged(self.label, "crc", text, position)
        if message.offset < self.end_offset:
            text = f"the message at offset {message.offset} comes after offset {self.end_offset - 1}"
            self.findings.damaged(self.label, "offsets", text, position)
        self.end_offset = self.log.end_offset = max(self.end_offset, message.offset + 1)
        self.end_position = position + message.size

    def _end(self) -> None:
        if self._old_messages:
            self.findings.note(
                self.label,
                "old-format",
                f"{self._old_messages} messages of format 0 or 1: neither kstore nor Kafka 4 can read them",
            )
        if (gaps := self.batches.gaps - self._deleted_gaps) > 0:
            self.log.has_inner_gaps = True
            text = f"offsets are missing at {gaps} {'place' if gaps == 1 else 'places'} inside the segment"
            self.log.report_gap(self.file, self.batches.last_gap_offset, text)
        self.findings.end_of_file(self.label)
