"""`kstore log export`: chooses the records and the output."""

import argparse
import os
import sys
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.commands.log.stored_transactions import describe_stored
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.places import BEGINNING, END, Bounds, Key, RequestedOffset
from kstore.cli.terminal.progress import Progress
from kstore.cli.terminal.transaction_wait import OpenTransaction, TransactionWait
from kstore.cli.values.export_formats import FORMATS, WRITERS, format_of, report_written, write_records
from kstore.cli.values.options import Decoding, should_decode
from kstore.embedded.paths.directories import has_segments
from kstore.embedded.reading.isolation import READ_COMMITTED, READ_UNCOMMITTED
from kstore.embedded.reading.piece import Piece
from kstore.embedded.reading.source import Source
from kstore.embedded.reading.views.scan import Scan
from kstore.embedded.readonly.absent_partitions import AbsentPartitions
from kstore.embedded.readonly.log import ReadonlyLog, open_readonly
from kstore.embedded.readonly.source import ReadonlySource
from kstore.embedded.readonly.tail_warnings import TailWarnings
from kstore.errors import KstoreError
from kstore.log.dirs.contents import partitions_in
from kstore.log.segment.end_verdict import Writer
from kstore.log.stored_end import writer_of

if TYPE_CHECKING:
    import pyarrow as pa

    from kstore.cli.commands.log.archives import Archives


class ShownScan(Scan):
    """It tells `on_progress` the number of offsets that it has passed."""

    def __init__(
        self,
        ranges: Iterable[tuple[Source, int | None, int | None]],
        options: argparse.Namespace,
        on_progress: Callable[[int], None],
    ) -> None:
        isolation = READ_UNCOMMITTED if options.uncommitted else READ_COMMITTED
        super().__init__(ranges, time_of(options.start), time_of(options.until), isolation)
        self._advance = on_progress
        self.reached = {each.source.topic_partition.partition: each.offset for each in self._ranges}

    def _on_progress(self, partition: int, offset: int) -> None:
        self._advance(max(0, offset - self.reached[partition]))
        self.reached[partition] = max(offset, self.reached[partition])


class LogRecords:
    """The chosen records of some partitions of a topic. Those behind open transactions come last."""

    def __init__(self, logs: list[ReadonlyLog], options: argparse.Namespace, *, is_local: bool) -> None:
        self._logs, self._options, self._is_local = logs, options, is_local
        self._root = os.path.dirname(logs[0].path)
        self._wait = TransactionWait(partial(describe_stored, self._root, logs))
        is_shown = options.output is not None or not sys.stdout.isatty()
        self.progress = Progress("exporting", 0, enabled=is_shown, amount_text="{:,} offsets".format)
        start = options.start
        for log in logs:
            if start.kind not in (BEGINNING, END, "time") and _absolute(log, start) < log.start_offset:
                log._source.require_head()
        ranges = [
            (log._source, None if start.kind == BEGINNING else offset_in(log, start), offset_in(log, options.until))
            for log in logs
        ]
        # While this scan exists, compaction also keeps the records behind the open transactions.
        self._scan = ShownScan(ranges, options, self.progress.advance)
        self.progress.total = sum(max(0, each.until - each.offset) for each in self._scan._ranges)

    def pieces(self) -> Iterator[tuple[int, Piece]]:
        for scan in self._scans():
            yield from scan._pieces()

    def batches(self) -> Iterator[pa.RecordBatch]:
        for scan in self._scans():
            yield from scan.to_reader()

    def _scans(self) -> Iterator[Scan]:
        yield self._scan
        if not self._is_local:
            return  # An archive has no open transaction, and reports its own losses.
        if not self._options.uncommitted and (hidden := dict(self._find_hidden())):
            self.progress.clear()
            sys.stdout.flush()
            self._await_transactions(hidden)
            rest = [(source, offsets.start, offsets.stop) for source, offsets in hidden.items()]
            yield ShownScan(rest, self._options, self.progress.advance)
        self._require_no_loss()

    def _find_hidden(self) -> Iterator[tuple[Source, range]]:
        """The offsets at which the first scan has stopped, because of a transaction that was open at its start."""
        for source, offset, until, end_offset, *_ in self._scan._ranges:
            if self._scan.reached[source.topic_partition.partition] < until:
                stable_end = source.committed_finder(end_offset)(until - 1, until).end_offset
                if offsets := range(max(offset, source.bounds()[0], stable_end), until):
                    yield source, offsets

    def _await_transactions(self, hidden: dict[Source, range]) -> None:
        finders = {source: source.committed_finder() for source in hidden}

        def find_left() -> dict[Key, range]:
            has_writer = writer_of(self._root) is Writer.LIVE  # before the look, because it may finish and then stop
            left: dict[Key, range] = {}
            for source, offsets in hidden.items():
                stable_end = finders[source](offsets.stop - 1, offsets.stop).end_offset
                if stable_end < offsets.stop:
                    left[source.topic_partition] = range(max(stable_end, offsets.start), offsets.stop)
            if left and not has_writer:
                raise self._error_without_broker(*min(left.items()))
            return left

        self._wait.until_ended(find_left)

    def _error_without_broker(self, key: Key, offsets: range) -> CommandError:
        transaction = describe_stored(self._root, self._logs, {key: offsets}).get(key, OpenTransaction())
        return CommandError(
            f"records are missing: {transaction.hiding_text(key, offsets)}, and no broker is running that could end it."
            f" A file of -o is not written. Start the broker, or add --uncommitted. The earlier records of this"
            f" partition alone are exported with --partition {key[1]} --until {offsets.start}"
        )

    def _require_no_loss(self) -> None:
        for source, offset, until, *_ in self._scan._ranges:
            for lost in source.lost_offsets:
                if lost.start < until and lost.stop > offset:
                    raise CommandError(
                        f"the export is incomplete, because {source.topic_partition} lacks the offsets {lost.start}"
                        f" to {lost.stop - 1}; repair it, or export it in parts with --until {lost.start} and --from"
                        f" {lost.stop}"
                    )


def export(options: argparse.Namespace, archives: Archives | None = None) -> None:
    kind = choose_format(options.format, options.output)
    try:
        if archives is None:
            logs = find_logs(options.path, options.topic, options.partition)
        else:
            logs = archives.logs_of_one_topic(options.partition or ())
    except OSError as error:
        raise UsageError(f"{error.filename or options.path}: {error.strerror or error}") from error
    except KstoreError as error:
        raise UsageError(str(error)) from error
    decoders = partial(Decoding(options).of_partition, logs[0].topic) if should_decode(options) else None
    try:
        records = LogRecords(logs, options, is_local=archives is None)
    except KstoreError as error:
        raise CommandError(str(error)) from error
    with records.progress:
        count = write_records(records, kind, options.output, decoders)
    if options.output is not None:
        report_written(count, options.output)


def choose_format(given: str | None, output: str | None) -> str:
    if output is None:
        if given == "parquet" and sys.stdout.isatty():
            raise UsageError("Parquet is not for a terminal: name a file with -o")
        return given or "jsonl"
    if (chosen := given or format_of(output)) is None:
        raise UsageError(f"{output} does not end with {', '.join(FORMATS)}: add --format {'|'.join(WRITERS)}")
    return chosen


def find_logs(path: str, topic: str | None, numbers: list[int] | None) -> list[ReadonlyLog]:
    tails = TailWarnings()
    if has_segments(path):
        logs = [open_readonly(path)]
    else:
        logs = [ReadonlyLog(ReadonlySource(path, each, tails)) for each in partitions_in(path)]
    topics, absent = sorted({log.topic for log in logs}), AbsentPartitions(path)
    if not topics:
        raise UsageError(f"{path} is neither a log directory nor the directory of a partition")
    if topic is None:
        own = [name for name in topics if not name.startswith("__")] or topics
        if len(own) > 1:
            raise UsageError(f"{path} has several topics, so name one with --topic: {listed(own)}")
        topic = own[0]
    if topic not in topics:
        raise UsageError(f"{path} has no topic '{topic}'; it has {listed(topics)}{absent.hint(topic)}")
    by_number = {log.partition: log for log in logs if log.topic == topic}
    for number in numbers or ():
        if number not in by_number:
            present, hint = listed(list(map(str, by_number))), absent.hint(topic, number)
            raise UsageError(f"{path} has no partition {number} of '{topic}'; it has {present}{hint}")
    chosen = [by_number[number] for number in sorted(set(numbers or by_number))]
    if not numbers and not has_segments(path):
        absent.require_all(topic, "--partition")
    return chosen


def listed(names: list[str]) -> str:
    return ", ".join(names[:20]) + (f" and {len(names) - 20} more" if len(names) > 20 else "")


def offset_in(log: ReadonlyLog, requested: RequestedOffset) -> int | None:
    """The offset within the log, as for `kstore consume`. None for a time."""
    if requested.kind == "time":
        return None
    bounds = Bounds(log.start_offset, log.end_offset)
    if requested.kind in (BEGINNING, END):
        return bounds.first_offset if requested.kind == BEGINNING else bounds.end_offset
    return bounds.within(_absolute(log, requested))


def _absolute(log: ReadonlyLog, requested: RequestedOffset) -> int:
    return requested.number + (log.end_offset if requested.number < 0 else 0)


def time_of(requested: RequestedOffset) -> int | None:
    return requested.number if requested.kind == "time" else None
