"""`kstore log export`: chooses the records and the output."""

import argparse
import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager, nullcontext
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.commands.log.export_formats import WRITERS
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, one_line, warn_of_open_transaction
from kstore.cli.terminal.places import BEGINNING, END, Bounds, RequestedOffset
from kstore.cli.terminal.progress import Progress
from kstore.cli.terminal.replacing import replacing
from kstore.cli.values.options import Decoding, should_decode
from kstore.embedded.paths.directories import has_segments
from kstore.embedded.reading.views.scan import Scan
from kstore.embedded.readonly.absent_partitions import AbsentPartitions
from kstore.embedded.readonly.log import ReadonlyLog, open_readonly
from kstore.embedded.readonly.source import ReadonlySource
from kstore.embedded.readonly.tail_warnings import TailWarnings
from kstore.errors import KstoreError
from kstore.log.dirs.contents import partitions_in

if TYPE_CHECKING:
    from kstore.cli.commands.log.archives import Archives

FORMATS = {".parquet": "parquet", ".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl"}


class ShownScan(Scan):
    def __init__(self, logs: list[ReadonlyLog], options: argparse.Namespace) -> None:
        is_from_start = options.start.kind == BEGINNING
        for log in logs:
            if options.start.kind not in (BEGINNING, END, "time") and _absolute(log, options.start) < log.start_offset:
                log._source.require_head()
        super().__init__(
            [
                (log._source, None if is_from_start else offset_in(log, options.start), offset_in(log, options.until))
                for log in logs
            ],
            time_of(options.start),
            time_of(options.until),
            "read_uncommitted" if options.uncommitted else "read_committed",
        )
        self._reached = {log.partition: each.offset for log, each in zip(logs, self._ranges, strict=True)}
        total = sum(max(0, each.until - each.offset) for each in self._ranges)
        is_shown = options.output is not None or not sys.stdout.isatty()
        self._progress = Progress("exporting", total, enabled=is_shown, amount_text="{:,} offsets".format)

    @contextmanager
    def showing_progress(self) -> Iterator[None]:
        try:
            yield
        finally:
            self._progress.clear()

    def _on_progress(self, partition: int, offset: int) -> None:
        self._progress.advance(max(0, offset - self._reached[partition]))
        self._reached[partition] = max(offset, self._reached[partition])

    def require_no_loss(self, logs: list[ReadonlyLog]) -> None:
        """After the scan. `logs` are in the order of its ranges."""
        for log, wanted in zip(logs, self._ranges, strict=True):
            for lost in log._source.lost_offsets:
                if lost.start < wanted.until and lost.stop > wanted.offset:
                    raise CommandError(
                        f"the export is incomplete, because {log.topic}-{log.partition} lacks the offsets {lost.start}"
                        f" to {lost.stop - 1}; repair it, or export it in parts with --until {lost.start} and --from"
                        f" {lost.stop}"
                    )

    def warn_of_open_transactions(self, logs: list[ReadonlyLog]) -> None:
        """After the scan. `logs` are in the order of its ranges."""
        for log, (_, offset, until, end_offset, *_) in zip(logs, self._ranges, strict=True):
            if self._reached[log.partition] >= until:
                continue
            stable_end = max(log.start_offset, log._source.committed_finder(end_offset)(until - 1, until).end_offset)
            if hidden := range(max(offset, stable_end), until):
                first = next(log.read_batches(stable_end), None)
                producer_id = first.producer_id if first is not None and first.is_transactional else None
                warn_of_open_transaction(f"{log.topic}-{log.partition}", hidden, None, producer_id)


def export(options: argparse.Namespace, archives: Archives | None = None) -> None:
    write = WRITERS[choose_format(options.format, options.output)]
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
        scan = ShownScan(logs, options)
        output = nullcontext(sys.stdout.buffer) if options.output is None else replacing(options.output)
        with scan.showing_progress(), output as out:
            count = write(scan, out, decoders)
            out.flush()
            if archives is None:
                scan.require_no_loss(logs)
        if archives is None and not options.uncommitted:
            scan.warn_of_open_transactions(logs)
    except KstoreError as error:
        raise CommandError(str(error)) from error
    except KeyboardInterrupt as interrupt:
        interrupt.args = ("interrupted before the export was complete; repeat the command",)
        raise
    if options.output is not None:
        print(f"{count_text(count, 'record')} written to {one_line(options.output)}", file=sys.stderr)


def choose_format(given: str | None, output: str | None) -> str:
    if output is None:
        if given == "parquet" and sys.stdout.isatty():
            raise UsageError("Parquet is not for a terminal: name a file with -o")
        return given or "jsonl"
    chosen = given or FORMATS.get(os.path.splitext(output)[1].lower())
    if chosen is None:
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
