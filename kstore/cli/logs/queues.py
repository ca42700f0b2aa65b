"""`kstore log queues`: the jobs of the library's queues, from copies of their files."""

import os
from collections.abc import Iterator
from functools import partial

from kstore._native.queues.workers import Worker
from kstore._native.system_clock import SystemClock
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import Column, Row, print_table, warn
from kstore.cli.terminal.progress import duration_text
from kstore.embedded.paths.directories import has_segments
from kstore.embedded.queues.counting import Counter, State
from kstore.embedded.queues.error_file import ErrorFile
from kstore.embedded.queues.finished import first_words, reader_files
from kstore.embedded.queues.stored_queue import MAGIC, read_queue
from kstore.embedded.reading.isolation import READ_UNCOMMITTED
from kstore.embedded.readonly.log import ReadonlyLog, open_readonly, partitions_in
from kstore.errors import KstoreError

NAMES = [Column("LOG", "log"), Column("QUEUE", "queue")]
COUNTS = [Column(name.upper(), name, right=True) for name in ("waiting", "running", "delayed", "failed")]
COUNTS.append(Column("OLDEST", "oldest_age_s", right=True, text=duration_text))
FAILURES = [Column(name.upper(), name, right=name != "error") for name in ("offset", "deliveries", "error")]


def show_queues(path: str, files: list[str], *, failed: bool, as_json: bool) -> bool:
    """False if a queue cannot be read."""
    rows: list[Row] = []
    is_sound = True
    for file, log in _find_queues(os.path.realpath(path), files).items():
        names = {"log": os.path.basename(log.path), "queue": os.path.basename(file).removesuffix(".queue")}
        try:
            rows += [{**names, **row} for row in (_failures if failed else _counts)(file, log)]
        except KstoreError as error:
            warn(str(error))
            is_sound = False
    print_table(NAMES + (FAILURES if failed else COUNTS), rows, as_json=as_json)
    return is_sound


def _find_queues(path: str, files: list[str]) -> dict[str, ReadonlyLog]:
    found = [open_readonly(path)] if has_segments(path) else map(partial(ReadonlyLog, path), partitions_in(path))
    if not (logs := {os.path.basename(log.path): log for log in found}):
        raise UsageError(f"{path} has no log")
    queues = {file: log for log in logs.values() for file in reader_files(log) if _is_queue(file)}
    for file in files:
        if (name := os.fsdecode(first_words(file)[-1])) not in logs:
            raise UsageError(f"{file} is no queue of a log in {path}")
        queues[os.path.realpath(file)] = logs[name]
    return queues


def _is_queue(file: str) -> bool:
    kind = first_words(file)[0]
    return kind == MAGIC or (bool(kind) and file.endswith(".queue"))


def _counts(file: str, log: ReadonlyLog) -> Iterator[Row]:
    queue, onlooker = read_queue(file, log), Worker(os.path.dirname(file))
    onlooker.appear()
    deliveries = queue.deliveries
    gone = set(onlooker.gone(deliveries.owners()))
    state = State(deliveries.snapshot(), deliveries.end_offset, len(queue.failed), gone)
    yield Counter(log, READ_UNCOMMITTED).counts(state, SystemClock().now_ms())._asdict()


def _failures(file: str, log: ReadonlyLog) -> Iterator[Row]:
    failed, errors = read_queue(file, log).failed, ErrorFile(file).read()
    for offset in sorted(failed):
        yield {"offset": offset, "deliveries": failed[offset].count, "error": errors.get(offset)}
