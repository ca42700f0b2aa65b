"""Finds the offset below which all queues and cursors of a log have finished. Any doubt keeps all records."""

import logging
import os
import re
from collections.abc import Iterable, Iterator, Sequence
from contextlib import suppress
from typing import NamedTuple

from kstore._native.system import calls
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.embedded.options import Reader
from kstore.embedded.paths.home import expand_home
from kstore.embedded.queues.stored_queue import read_queue
from kstore.embedded.reading.arguments import READER_NAME
from kstore.embedded.reading.cursor import check_commit
from kstore.embedded.reading.cursor_file import MAX_BYTES, CursorFile
from kstore.embedded.reading.places import command_for
from kstore.embedded.reading.source import Source
from kstore.errors import CursorError, KafkaError, OffsetOutOfRangeError, QueueError
from kstore.log.file_table import LEADER_EPOCH_CHECKPOINT, LOCK_FILE, PARTITION_METADATA, RECOVERIES_FILE
from kstore.log.storage.directory import READER_SUFFIXES, DiskDirectory, is_reader_file, offset_of
from kstore.log.storage.log_dir import CHECKPOINTS
from kstore.log.storage.reader_files import QUEUE_MAGIC, other_readers

_rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=3600)

# The options of a log that deletes finished records by itself. Space returns in whole segments.
DEFAULTS = {"segment_bytes": 16 * 1024 * 1024, "file_delete_delay_ms": 0}

CURSOR_MAGIC = b"kstore-cursor"
OWN_FILES = {LOCK_FILE, PARTITION_METADATA, LEADER_EPOCH_CHECKPOINT, RECOVERIES_FILE, *CHECKPOINTS}


class Need(NamedTuple):
    """The records that one queue or cursor needs."""

    path: str
    unfinished_offset: int
    failed: Sequence[int] = ()
    has_committed: bool = True

    @property
    def offset(self) -> int:
        return min([self.unfinished_offset, *self.failed[:1]])


class NamedReaders:
    """The readers that must exist before a record is deleted. It iterates over their names and absolute paths."""

    def __init__(self, readers: Reader | Iterable[Reader]) -> None:
        given = readers if isinstance(readers, Iterable) and not isinstance(readers, str) else [readers]
        self._readers = sorted(set(map(_name_or_path, given)))
        if not self._readers:
            raise ValueError('delete_finished needs at least one queue or cursor, such as "mailer"')

    def __iter__(self) -> Iterator[str]:
        return iter(self._readers)

    def covers(self, log: Source, path: str) -> bool:
        directory, name = os.path.split(path := os.path.realpath(path))
        return path in self._readers or (directory in _directories(log) and is_reader_file(name))

    def finished_offset(self, log: Source, *, least: int, warning_bytes: int) -> int | None:
        """An offset that no reader falls back behind, also after a power cut. None if it is below `least`.

        It warns of failed jobs and unused cursors that keep at least `warning_bytes`.
        """
        try:
            files = self._files(log)
            needs = [_need_of(log, path) for path in files]
            _warn_of_failed_jobs(log, needs, warning_bytes)
            _warn_of_unused_cursors(log, needs, warning_bytes)
            if (offset := min(each.offset for each in needs)) < least:
                return None
            for directory, name in map(os.path.split, files):
                DiskDirectory(directory).sync_file(name)
            for directory in set(map(os.path.dirname, files)):
                DiskDirectory(directory).sync()
            # A reader may have been created or reset during the fsyncs.
            offset = min(offset, *(_need_of(log, path).offset for path in self._files(log)))
        except (OSError, KafkaError, QueueError, CursorError) as error:
            _rarely.log(log.path, logging.WARNING, "%s: finished records are kept: %s", log.topic_partition, error)
            return None
        return offset if offset >= least else None

    def _files(self, log: Source) -> set[str]:
        files = {reader for reader in self._readers if os.sep in reader}
        for name in set(self._readers) - files:
            if not any(os.path.exists(os.path.join(log.path, name + suffix)) for suffix in READER_SUFFIXES):
                raise FileNotFoundError(f"{log.path} has no queue or cursor {name!r}")
        return files | set(reader_files(log))


def reader_files(log: Source) -> list[str]:
    """The queues and cursors in the directory of the partition, and the ones of this log in the directory above."""
    own, above = map(readers_in, _directories(log))
    others = set(os.listdir(_directories(log)[1])) - {str(log.topic_partition)} if above else ()
    return sorted(own + [path for path in above if os.fsdecode(first_words(path)[-1]) not in others])


def readers_in(directory: str) -> list[str]:
    """The paths of its queues and cursors, also the ones that `path=` has given another ending."""
    opened = set().union(*other_readers.paths.copy().values())
    with os.scandir(directory) as entries:
        return [each.path for each in entries if each.is_file() and _is_reader(each, opened)]


def _is_reader(file: os.DirEntry[str], opened: set[str]) -> bool:
    """The search for a lock reads all locks of the machine, so it is left out for the files of queues and cursors."""
    if file.name.endswith(READER_SUFFIXES):
        return is_reader_file(file.name)
    if offset_of(file.name) >= 0 or file.name in OWN_FILES or file.name.endswith(".tmp"):
        return False
    with suppress(FileNotFoundError, PermissionError):
        may_open = file.path in opened or not calls.has_posix_lock(file.stat().st_ino)
        return may_open and first_words(file.path)[0] in (QUEUE_MAGIC, CURSOR_MAGIC)
    return False


def _directories(log: Source) -> tuple[str, str]:
    return os.path.realpath(log.path), os.path.realpath(os.path.dirname(log.path))


def first_words(path: str) -> list[bytes]:
    """The kind of the file, its format, and its log."""
    with open(path, "rb") as file:
        return file.read(MAX_BYTES).split(b" ")[:3]


def _name_or_path(reader: object) -> str:
    if isinstance(reader, os.PathLike) or (isinstance(reader, str) and os.sep in reader):
        return os.path.realpath(expand_home(reader, os.path.isfile))
    if not isinstance(reader, str):
        raise TypeError(f'delete_finished takes names or paths of readers, such as "mailer", not {reader!r:.80}')
    if not re.fullmatch(READER_NAME, reader) or reader.endswith(READER_SUFFIXES):
        raise ValueError(
            f"delete_finished: {reader!r:.250} is not a valid name of a queue or cursor; to name a file, write"
            f" ./{reader:.250}"
        )
    return reader


def _need_of(log: Source, path: str) -> Need:
    if first_words(path)[0] == QUEUE_MAGIC:
        queue = read_queue(path, log).without_lost_records()
        queue.check_log()
        return Need(path, queue.deliveries.start_offset, sorted(queue.failed))
    if (commit := CursorFile(path, log.topic_partition).read()) is None:
        return Need(path, 0, has_committed=False)
    return Need(path, check_commit(log, commit).offset)


def first_unfinished_offset(log: Source) -> int:
    """The lowest one among the queues and cursors in the directory that can be read."""
    offsets = [log.bounds()[1]]
    for path in reader_files(log):
        with suppress(OSError, KafkaError, QueueError, CursorError):
            offsets.append(_need_of(log, path).unfinished_offset)
    return min(offsets)


def kept_bytes(log: Source, failed_offset: int, unfinished_offset: int) -> int:
    """The size of the finished records that a failed job keeps."""
    first_offset = max(failed_offset, log.bounds()[0])
    with suppress(OffsetOutOfRangeError, FileNotFoundError):  # Segments may be deleted meanwhile.
        if first_offset < unfinished_offset:
            return max(0, log.bytes_from(first_offset) - log.bytes_from(unfinished_offset))
    return 0


def describe_failed_jobs(log: Source, need: Need, size: int) -> str:
    others = f", the first of {len(need.failed)}," if need.failed[1:] else ""
    return (
        f"{need.path}: the failed job at offset {need.failed[0]}{others} keeps {size} bytes of finished records from"
        f" being deleted. {command_for(log, need.path, 'discard', '--failed')} gives up the failed jobs, so that"
        " delete_finished can free them. With `retry` in place of `discard` they run again"
    )


def _warn_of_failed_jobs(log: Source, needs: list[Need], least_bytes: int) -> None:
    unfinished_offset = min(each.unfinished_offset for each in needs)
    for need in needs:
        if need.failed and (size := kept_bytes(log, need.failed[0], unfinished_offset)) >= least_bytes:
            _rarely.log((need.path, need.failed[0]), logging.WARNING, "%s", describe_failed_jobs(log, need, size))


def _warn_of_unused_cursors(log: Source, needs: list[Need], least_bytes: int) -> None:
    unused = [each.path for each in needs if not each.has_committed]
    offset = min((each.offset for each in needs if each.has_committed), default=log.bounds()[1])
    if unused and (size := kept_bytes(log, 0, offset)) >= least_bytes:
        for path in unused:
            line = (
                "%s: this cursor has never committed, and keeps %d bytes from being deleted. Delete the cursor if it"
                " is unused"
            )
            _rarely.log(path, logging.WARNING, line, path, size)
