"""`kstore log queues`: the jobs of the library's queues, from copies of their files."""

import os
from collections.abc import Iterator
from enum import Enum, auto

from kstore._native.system_clock import SystemClock
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import Column, Row, count_text, one_line, print_table, warn
from kstore.cli.terminal.progress import duration_text
from kstore.common.times import timestamp_text
from kstore.common.units import size_text
from kstore.embedded.paths.directories import has_segments
from kstore.embedded.queues.counting import Counter, State, offsets_of, state_of
from kstore.embedded.queues.error_file import ErrorFile
from kstore.embedded.queues.finished import (
    CURSOR_MAGIC,
    Need,
    describe_failed_jobs,
    first_unfinished_offset,
    first_words,
    kept_bytes,
    reader_files,
)
from kstore.embedded.queues.settings import MAX_UNFINISHED
from kstore.embedded.queues.stored_queue import StoredQueue, read_queue
from kstore.embedded.queues.workers import Worker
from kstore.embedded.reading.isolation import READ_COMMITTED
from kstore.embedded.reading.places import readable_at
from kstore.embedded.reading.source import Source
from kstore.embedded.readonly.log import open_readonly
from kstore.embedded.readonly.source import ReadonlySource
from kstore.errors import KstoreError
from kstore.log.dirs.contents import partitions_in
from kstore.log.queues.deliveries import AVAILABLE, Change
from kstore.log.storage.reader_files import QUEUE_MAGIC


class View(Enum):
    COUNTS = auto()
    FAILED = auto()
    DELAYED = auto()
    WAITING = auto()


NAMES = [Column("LOG", "log"), Column("QUEUE", "queue")]
JOB = [Column(name.upper(), name, right=True) for name in ("offset", "deliveries")]
KEPT, ERROR = Column("KEEPS", "kept_bytes", right=True, text=size_text), Column("ERROR", "error")
VALUE = Column("VALUE", "short_value")
# The table shows so many characters of a job.
VALUE_WIDTH = 60
COLUMNS = {
    View.COUNTS: [
        *(Column(name.upper(), name, right=True) for name in ("waiting", "running", "delayed", "failed")),
        Column("OLDEST", "oldest_age_s", right=True, text=duration_text),
    ],
    View.FAILED: [*JOB, KEPT, VALUE, ERROR],
    View.DELAYED: [*JOB, Column("DUE", "not_before_ms", text=timestamp_text), VALUE, ERROR],
    View.WAITING: [*JOB, VALUE],
}


def show_queues(path: str, files: list[str], view: View, *, as_json: bool) -> bool:
    """False if a queue cannot be read."""
    rows: list[Row] = []
    notes, is_sound = [], True
    for file, source in find_queues(path, files).items():
        names = {"log": os.path.basename(source.path), "queue": name_of(file)}
        try:
            queue = read_queue(file, source).without_lost_records()
            rows += [{**names, **row, **_content(source, row, as_json)} for row in ROWS[view](queue, source)]
            need = Need(file, queue.deliveries.start_offset, sorted(queue.failed))
            if view in (View.COUNTS, View.FAILED) and (size := _kept_bytes(queue, source)):
                notes.append(describe_failed_jobs(source, need, size))
            if view is View.COUNTS and rows[-1]["waiting"]:
                notes += _describe_retries(queue)
        except KstoreError as error:
            warn(str(error))
            is_sound = False
    print_table(NAMES + COLUMNS[view], rows, as_json=as_json)
    for note in () if as_json else notes:
        print(one_line(note))
    return is_sound


def name_of(file: str) -> str:
    return os.path.basename(file).removesuffix(".queue")


def find_sources(path: str) -> dict[str, Source]:
    """Returns the sources of the logs in a log directory, or in a partition's directory, by their names."""
    path = os.path.realpath(path)
    if has_segments(path):
        found = [open_readonly(path)._source]
    else:
        found = [ReadonlySource(path, each) for each in partitions_in(path)]
    if not (sources := {os.path.basename(source.path): source for source in found}):
        raise UsageError(f"{path} has no log")
    return sources


def find_queues(path: str, files: list[str]) -> dict[str, Source]:
    """Returns the sources of the logs by the files of their queues: the ones in the directory, and `files`."""
    sources = find_sources(path)
    queues = {file: source for source in sources.values() for file in reader_files(source) if _is_queue(file)}
    for file in files:
        if first_words(file)[0] == CURSOR_MAGIC:
            raise UsageError(f"{file} is a cursor, not a queue. `kstore log seek` moves it")
        name = os.fsdecode(first_words(file)[-1])
        if name not in sources and len(sources) == 1 and file.endswith(".queue"):
            [name] = sources  # Its first line may be damaged.
        if name not in sources:
            raise UsageError(f"{file} is not a queue of a log in {path}")
        queues[os.path.realpath(file)] = sources[name]
    return queues


def _is_queue(file: str) -> bool:
    kind = first_words(file)[0]
    return kind == QUEUE_MAGIC or (kind not in (b"", CURSOR_MAGIC) and file.endswith(".queue"))


def look_at(queue: StoredQueue) -> State:
    onlooker = Worker(os.path.dirname(queue.path))
    onlooker.appear()
    return state_of(queue, onlooker)


def _kept_bytes(queue: StoredQueue, source: Source) -> int:
    if not queue.failed:
        return 0
    return kept_bytes(source, min(queue.failed), min(queue.deliveries.start_offset, first_unfinished_offset(source)))


def _counts(queue: StoredQueue, source: Source) -> Iterator[Row]:
    counts = Counter(source, READ_COMMITTED).counts(look_at(queue), SystemClock().now_ms())
    yield counts._asdict() | {
        "first_failed_offset": min(queue.failed, default=None),
        "kept_bytes": _kept_bytes(queue, source),
    }


def _failures(queue: StoredQueue, source: Source) -> Iterator[Row]:
    """The first job has the bytes that all of them keep."""
    errors, size = ErrorFile(queue.path).read(), _kept_bytes(queue, source)
    for number, (offset, change) in enumerate(sorted(queue.failed.items())):
        yield {
            "offset": offset,
            "deliveries": change.count,
            "kept_bytes": None if number else size,
            "error": errors.get(offset),
        }


def _delays(queue: StoredQueue, source: Source) -> Iterator[Row]:
    errors = ErrorFile(queue.path).read()
    for job in Counter(source, READ_COMMITTED).delayed(look_at(queue), SystemClock().now_ms()):
        status: Change | None = queue.deliveries.status_of(job.offset)
        count = 0 if status is None else status.count
        yield job._asdict() | {"deliveries": count, "error": errors.get(job.offset) if count else None}


def _waiting(queue: StoredQueue, source: Source) -> Iterator[Row]:
    for offset in Counter(source, READ_COMMITTED).waiting(look_at(queue), SystemClock().now_ms()):
        status: Change | None = queue.deliveries.status_of(offset)
        yield {"offset": offset, "deliveries": 0 if status is None else status.count}


def _content(source: Source, row: Row, as_json: bool) -> Row:
    """The key and value of the job in a row, as text. They are None if the record is gone or damaged."""
    if "offset" not in row:
        return {}
    record = readable_at(source, row["offset"])
    parts = (None, None) if record is None else (record.key, record.value)
    key, value = (None if part is None else part.decode(errors="backslashreplace") for part in parts)
    if as_json:
        return {"key": key, "value": value}
    return {"short_value": value if value is None or len(value) <= VALUE_WIDTH else value[: VALUE_WIDTH - 3] + "..."}


def _describe_retries(queue: StoredQueue) -> Iterator[str]:
    """The options of the workers are not stored, so their limit is not known here."""
    now_ms = SystemClock().now_ms()
    delayed = (each for each in queue.deliveries.snapshot() if each.state == AVAILABLE and each.until_ms > now_ms)
    if count := sum(len(offsets_of(each)) for each in delayed if each.count):
        yield (
            f"{queue.path}: {count_text(count, 'job')} waiting for a retry. Workers take no new job while"
            f" max_unfinished ({MAX_UNFINISHED:,} by default) jobs are running or wait for a retry."
            f" {queue.command('retry', '--delayed')} runs the retries now"
        )


ROWS = {View.COUNTS: _counts, View.FAILED: _failures, View.DELAYED: _delays, View.WAITING: _waiting}
