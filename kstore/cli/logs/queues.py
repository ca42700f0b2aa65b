"""`kstore log queues`: the jobs of the library's queues, from copies of their files."""

import os
from collections.abc import Iterator
from enum import Enum, auto
from functools import partial

from kstore._native.queues.deliveries import Change
from kstore._native.queues.workers import Worker
from kstore._native.system_clock import SystemClock
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import Column, Row, one_line, print_table, size_text, timestamp_text, warn
from kstore.cli.terminal.progress import duration_text
from kstore.embedded.paths.directories import has_segments
from kstore.embedded.queues.counting import Counter, State, state_of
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
from kstore.embedded.queues.stored_queue import MAGIC, StoredQueue, read_queue
from kstore.embedded.reading.isolation import READ_UNCOMMITTED
from kstore.embedded.readonly.log import ReadonlyLog, open_readonly, partitions_in
from kstore.errors import KstoreError


class View(Enum):
    COUNTS = auto()
    FAILED = auto()
    DELAYED = auto()


NAMES = [Column("LOG", "log"), Column("QUEUE", "queue")]
JOB = [Column(name.upper(), name, right=True) for name in ("offset", "deliveries")]
KEPT, ERROR = Column("KEEPS", "kept_bytes", right=True, text=size_text), Column("ERROR", "error")
COLUMNS = {
    View.COUNTS: [
        *(Column(name.upper(), name, right=True) for name in ("waiting", "running", "delayed", "failed")),
        Column("OLDEST", "oldest_age_s", right=True, text=duration_text),
    ],
    View.FAILED: [*JOB, KEPT, ERROR],
    View.DELAYED: [*JOB, Column("DUE", "not_before_ms", text=timestamp_text), ERROR],
}


def show_queues(path: str, files: list[str], view: View, *, as_json: bool) -> bool:
    """False if a queue cannot be read."""
    rows: list[Row] = []
    notes, is_sound = [], True
    for file, log in find_queues(path, files).items():
        names = {"log": os.path.basename(log.path), "queue": name_of(file)}
        try:
            queue = read_queue(file, log).without_lost_records()
            rows += [{**names, **row} for row in ROWS[view](queue, log)]
            need = Need(file, queue.deliveries.start_offset, sorted(queue.failed))
            if view is not View.DELAYED and (size := _kept_bytes(queue, log)):
                notes.append(describe_failed_jobs(log, need, size))
        except KstoreError as error:
            warn(str(error))
            is_sound = False
    print_table(NAMES + COLUMNS[view], rows, as_json=as_json)
    for note in () if as_json else notes:
        print(one_line(note))
    return is_sound


def name_of(file: str) -> str:
    return os.path.basename(file).removesuffix(".queue")


def find_queues(path: str, files: list[str]) -> dict[str, ReadonlyLog]:
    """The logs by the files of their queues: the ones in the directory, and `files`."""
    path = os.path.realpath(path)
    found = [open_readonly(path)] if has_segments(path) else map(partial(ReadonlyLog, path), partitions_in(path))
    if not (logs := {os.path.basename(log.path): log for log in found}):
        raise UsageError(f"{path} has no log")
    queues = {file: log for log in logs.values() for file in reader_files(log) if _is_queue(file)}
    for file in files:
        if first_words(file)[0] == CURSOR_MAGIC:
            raise UsageError(f"{file} is a cursor, not a queue. A program moves it with cursor.reset(offset)")
        name = os.fsdecode(first_words(file)[-1])
        if name not in logs and len(logs) == 1 and file.endswith(".queue"):
            [name] = logs  # Its first line may be damaged.
        if name not in logs:
            raise UsageError(f"{file} is no queue of a log in {path}")
        queues[os.path.realpath(file)] = logs[name]
    return queues


def _is_queue(file: str) -> bool:
    kind = first_words(file)[0]
    return kind == MAGIC or (kind not in (b"", CURSOR_MAGIC) and file.endswith(".queue"))


def _state_of(queue: StoredQueue) -> State:
    onlooker = Worker(os.path.dirname(queue.path))
    onlooker.appear()
    return state_of(queue, onlooker)


def _kept_bytes(queue: StoredQueue, log: ReadonlyLog) -> int:
    if not queue.failed:
        return 0
    return kept_bytes(log, min(queue.failed), min(queue.deliveries.start_offset, first_unfinished_offset(log)))


def _counts(queue: StoredQueue, log: ReadonlyLog) -> Iterator[Row]:
    counts = Counter(log, READ_UNCOMMITTED).counts(_state_of(queue), SystemClock().now_ms())
    yield counts._asdict() | {
        "first_failed_offset": min(queue.failed, default=None),
        "kept_bytes": _kept_bytes(queue, log),
    }


def _failures(queue: StoredQueue, log: ReadonlyLog) -> Iterator[Row]:
    """The first job has the bytes that all of them keep."""
    errors, size = ErrorFile(queue.path).read(), _kept_bytes(queue, log)
    for number, (offset, change) in enumerate(sorted(queue.failed.items())):
        yield {
            "offset": offset,
            "deliveries": change.count,
            "kept_bytes": None if number else size,
            "error": errors.get(offset),
        }


def _delays(queue: StoredQueue, log: ReadonlyLog) -> Iterator[Row]:
    errors = ErrorFile(queue.path).read()
    for job in Counter(log, READ_UNCOMMITTED).delayed(_state_of(queue), SystemClock().now_ms()):
        status: Change | None = queue.deliveries.status_of(job.offset)
        count = 0 if status is None else status.count
        yield job._asdict() | {"deliveries": count, "error": errors.get(job.offset) if count else None}


ROWS = {View.COUNTS: _counts, View.FAILED: _failures, View.DELAYED: _delays}
