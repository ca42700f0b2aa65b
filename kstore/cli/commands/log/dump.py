"""Prints the content of log files while reading them, as columns or as JSON.

    data/orders-0/00000000000000000000.log: log, 412 B
      position       size  offsets                     count  codec   epoch  max timestamp             notes
             0        151  0..1                            2  none        0  2023-11-14T22:13:20.000Z

JSON has a row for each file, batch, record, index entry, producer, epoch and checkpoint, with its `type`. Damage is a
row too, and the dump continues after it.
"""

import os
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from itertools import pairwise
from typing import NamedTuple, TextIO

from kstore._native.batches.batch import RecordBatch
from kstore._native.storage.file_records import FileRecords
from kstore.cli.commands.log.rows import (
    BATCH_TITLE,
    batch_line,
    batch_row,
    damage_row,
    old_message_row,
    record_line,
    record_row,
)
from kstore.cli.commands.log.small_files import ROWS
from kstore.cli.terminal.output import encode_json, heading, warn
from kstore.cli.values.internal_topics import decode, decode_if_secret, decoder_of
from kstore.common.times import timestamp_text
from kstore.common.units import size_text
from kstore.errors import KafkaError, KstoreError
from kstore.log.checks.entries import OFFSET_ENTRY, index_entries
from kstore.log.journal.readers import unreplayed, unreplayed_partition
from kstore.log.segment.batch_walk import ZEROS, Damage, OldMessage, walk
from kstore.log.segment.gap_verdict import Gap, gap_warning, judge_stored_gap
from kstore.log.storage.directory import DELETED_SUFFIX, LOG_SUFFIX, offset_of
from kstore.log.stored_end import End, find_end, has_log_dir_files, hide_unused_bytes, loss_of_all_segments, writer_of
from kstore.model import LONG_MAX, METADATA_TOPIC, JsonObject
from kstore.operations.verifying.files import (
    KRAFT_SNAPSHOT,
    OFFSET_INDEX,
    SEGMENT,
    TIME_INDEX,
    LogFile,
    describe_file,
    directory_names,
    is_partition_dir,
)

BATCH_FILES = (SEGMENT, KRAFT_SNAPSHOT)


def end_offsets_in(directory: str) -> dict[int, int]:
    """The base offset after each base offset, and LONG_MAX after the last one. Empty outside of a log directory."""
    if not has_log_dir_files(f"{directory}/.."):
        return {}
    bases = sorted(offset_of(name) for name in os.listdir(directory) if name.endswith(LOG_SUFFIX))
    return dict(pairwise([*bases, LONG_MAX]))


class DumpOptions(NamedTuple):
    as_json: bool = False
    with_records: bool = False
    full: bool = False
    decoded: bool = True
    first_offset: int = 0
    last_offset: int = LONG_MAX


class Dump:
    """Writes to `out`. `damaged` is the number of damaged parts."""

    def __init__(self, out: TextIO, options: DumpOptions) -> None:
        self.out = out
        self.options = options
        self.damaged = 0
        self._end_offsets_in = lru_cache(1)(end_offsets_in)

    def file(self, file: LogFile) -> None:
        """Prints one file. A file that cannot be read becomes a damage row."""
        self.out.writelines(self._lines(file))

    def _lines(self, file: LogFile) -> Iterator[str]:
        try:
            yield self._title(file, os.stat(file.path).st_size)
            yield from self._batch_lines(file) if file.kind in BATCH_FILES else self._small_lines(file)
        except FileNotFoundError:
            warn(f"{file.label} was deleted or renamed since its directory was listed")
        except (KstoreError, OSError) as error:
            yield self._damage_line(file, None, Damage(0, str(error), True))

    def report_journal(self, path: str) -> None:
        """Reports records that a power cut has left only in the journal. Raises OSError."""
        directory = path if os.path.isdir(path) else os.path.dirname(path) or os.curdir
        if found := unreplayed_partition(directory) or unreplayed(directory):
            self._damage(describe_file(path, path), None, Damage(0, found.reason, True))

    def report_emptied_partitions(self, path: str) -> None:
        """A partition that has lost all its segments has no file that could show the loss. Raises OSError."""
        if not os.path.isdir(path):
            return
        for directory in [path] if is_partition_dir(path) else [f"{path}/{name}" for name in directory_names(path)]:
            with suppress(FileNotFoundError):  # The topic was deleted meanwhile.
                if loss := loss_of_all_segments(directory):
                    self._damage(describe_file(directory, directory), None, Damage(0, f"{directory}: {loss}", True))

    def _title(self, file: LogFile, size: int) -> str:
        if self.options.as_json:
            row = {"type": "file", "file": file.label, "kind": file.kind, "size": size}
            if file.partition is not None:
                row |= {"topic": file.partition.topic, "partition": file.partition.partition}
            if file.base_offset >= 0:
                row["base_offset"] = file.base_offset
            if file.state:
                row["state"] = file.state.removeprefix(".")
            return encode_json(row) + "\n"
        state = f" ({file.state.removeprefix('.')})" if file.state else ""
        return heading(f"{file.label}: {file.kind}{state}, {size_text(size)}", self.out) + "\n"

    def _damage(self, file: LogFile, position: int | None, damage: Damage) -> None:
        self.out.write(self._damage_line(file, position, damage))

    def _damage_line(self, file: LogFile, position: int | None, damage: Damage) -> str:
        self.damaged += 1
        if self.options.as_json:
            return encode_json(damage_row(file.label, position, damage)) + "\n"
        where = "" if position is None else f"{position:>10}  {damage.size:>9}  "
        return f"{where}DAMAGED: {damage.reason}\n"

    # --- batches and records ---

    def _batch_lines(self, file: LogFile) -> Iterator[str]:
        options = self.options
        records = FileRecords(os.path.realpath(file.path), writable=False)
        try:
            if not options.as_json:
                yield BATCH_TITLE + "\n"
            start, size = self._start_position(file), records.size_in_bytes
            directory, next_offset, damaged = os.path.dirname(records.path), file.base_offset, self.damaged
            is_segment = file.kind == SEGMENT and not file.state
            end_offset = self._end_offsets_in(directory).get(file.base_offset) if is_segment else None
            end = _end_of(records, start) if end_offset == LONG_MAX else None
            for position, found in walk(records, start):
                if isinstance(found, RecordBatch):
                    if is_segment and not next_offset <= found.base_offset < (end_offset or LONG_MAX):
                        why = f"the next batch has the offset {found.base_offset}, which does not belong there"
                        yield self._damage_line(file, position, Damage(0, why, False))
                    # The last offset of a batch with a wrong CRC says nothing.
                    next_offset = found.next_offset if (valid := found.is_crc_valid()) else next_offset
                    if found.last_offset < options.first_offset:
                        continue
                    if found.base_offset > options.last_offset:
                        return
                    yield from self._lines_of_batch(file, position, found, valid)
                elif isinstance(found, OldMessage):
                    next_offset = found.offset + 1
                    self.damaged += not found.crc_valid
                    yield self._old_message_line(file, position, found)
                elif file.state == DELETED_SUFFIX and found.reason == ZEROS:
                    return  # A truncation has removed the active segment, with its spare zeros.
                # A running broker may have been in the middle of the last batch.
                elif not found.is_tail or os.fstat(records.fileno()).st_size <= size:
                    yield self._damage_line(file, position, found)
            if self.damaged > damaged or end_offset is None or next_offset > options.last_offset:
                return
            if loss := _loss_after(directory, range(next_offset, end_offset), end):
                yield self._damage_line(file, records.size_in_bytes, Damage(0, loss, True))
        finally:
            records.close()

    def _lines_of_batch(self, file: LogFile, position: int, batch: RecordBatch, valid: bool) -> Iterator[str]:
        self.damaged += not valid
        if self.options.as_json:
            yield encode_json(batch_row(file.label, position, batch, valid)) + "\n"
        else:
            yield batch_line(position, batch, valid) + "\n"
        if self.options.with_records and batch.count:
            yield from self._record_lines(file, position, batch)

    def _start_position(self, file: LogFile) -> int:
        """A position at or before the first requested offset, from the index."""
        first_offset = self.options.first_offset
        if first_offset <= file.base_offset or file.kind != SEGMENT:
            return 0
        index = file.path.removesuffix(file.state).removesuffix(".log") + ".index" + file.state
        start = 0
        try:
            for offset, position in index_entries(index, OFFSET_ENTRY):
                if file.base_offset + offset > first_offset or position < start:
                    break
                start = position
            records = FileRecords(file.path, writable=False)
            try:
                batch = records.read_batch(start)
                return start if batch is not None and batch.is_crc_valid() and batch.base_offset <= first_offset else 0
            finally:
                records.close()
        except KstoreError, OSError, ValueError:
            return 0  # without a valid index, the whole file is read

    def _record_lines(self, file: LogFile, position: int, batch: RecordBatch) -> Iterator[str]:
        options = self.options
        topic = file.partition.topic if file.partition else None
        if file.kind == KRAFT_SNAPSHOT:
            topic = METADATA_TOPIC
        decoder = decoder_of(topic, is_control=batch.is_control) if options.decoded else None
        may_have_secrets = topic in (METADATA_TOPIC, None)  # A copied segment does not tell its topic.
        sequence = batch.base_sequence
        first_offset = batch.base_offset
        try:
            for record in batch.records():
                if not options.first_offset <= record.offset <= options.last_offset:
                    continue
                decoded = None if decoder is None else decode(decoder, record)
                if decoded is None and may_have_secrets:
                    decoded = decode_if_secret(record)
                if options.as_json:
                    own = sequence + record.offset - first_offset & 0x7FFFFFFF if sequence >= 0 else -1
                    yield encode_json(record_row(file.label, record, own, decoded)) + "\n"
                else:
                    yield record_line(record, decoded, full=options.full) + "\n"
        except KafkaError as error:
            yield self._damage_line(file, position, Damage(batch.size_in_bytes, str(error), False))

    def _old_message_line(self, file: LogFile, position: int, message: OldMessage) -> str:
        if self.options.as_json:
            return encode_json(old_message_row(file.label, position, message)) + "\n"
        note = "" if message.crc_valid else ", CRC IS WRONG"
        text = f"message format {message.magic}{note}"
        return f"{position:>10}  {message.size:>9}  {f'..{message.offset}':<25}  {'':47}  {text}\n"

    # --- the other files ---

    def _small_lines(self, file: LogFile) -> Iterator[str]:
        options = self.options
        for row in ROWS[file.kind](file):
            if file.kind in (OFFSET_INDEX, TIME_INDEX) and not (
                options.first_offset <= row["offset"] <= options.last_offset
            ):
                continue
            yield encode_json(row) + "\n" if options.as_json else small_line(row)


def _end_of(records: FileRecords, start: int) -> End:
    """Judges the last segment of a log, and lets it end there."""
    writer = writer_of(os.path.dirname(os.path.dirname(records.path)))
    end = find_end(records, writer, start or None)
    hide_unused_bytes(records, end, writer)
    if doubt := end.doubt(writer):
        warn(f"{records.path}: {doubt}")
    return end


def _loss_after(directory: str, missing: range, end: End | None) -> str | None:
    """Describes the records that are lost after a segment, which has an `end` if it is the last. Warns if unsure."""
    if end is not None:
        return end.loss if missing.start < (end.verdict.lost_until or 0) else None
    gap = judge_stored_gap(directory, missing[-1]) if missing else Gap.LEGITIMATE
    if gap not in (Gap.LEGITIMATE, Gap.LOST):
        warn(gap_warning(directory, missing))
    return gap_warning(directory, missing) if gap is Gap.LOST else None


def small_line(row: JsonObject) -> str:
    """Formats a row of an index, checkpoint or snapshot as a line of text."""
    if row["type"] == "properties":
        texts = {name: v if isinstance(v, str) else encode_json(v) for name, v in row["properties"].items()}
        return "".join(f"  {name}={text}\n" for name, text in texts.items())
    if row["type"] == "checkpoint":
        return f"  {row['topic']}-{row['partition']}: {row['offset']}\n"
    values = {name: value for name, value in row.items() if name not in ("type", "file")}
    for name in values:
        if name.endswith("timestamp"):
            values[name] = timestamp_text(values[name])
    return "  " + "  ".join(f"{name.replace('_', ' ')} {value}" for name, value in values.items()) + "\n"
