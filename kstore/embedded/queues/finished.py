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

    def covers(self, source: Source, path: str) -> bool:
        directory, name = os.path.split(path := os.path.realpath(path))
        return path in self._readers or (directory in _directories(source) and is_reader_file(name))

    def finished_offset(self, source: Source, *, least: int, warning_bytes: int) -> int | None:
        """An offset that no reader falls back behind, also after a power cut. None if it is below `least`.

        It warns of failed jobs and unused cursors that keep at least `warning_bytes`.
        """
        try:
            files = self._files(source)
            needs = [_need_of(source, path) for path in files]
            _warn_of_failed_jobs(source, needs, warning_bytes)
            _warn_of_unused_cursors(source, needs, warning_bytes)
            if (offset := min(each.offset for each in needs)) < least:
                return None
            for directory, name in map(os.path.split, files):
                DiskDirectory(directory).sync_file(name)
            for directory in set(map(os.path.dirname, files)):
                DiskDirectory(directory).sync()
            # A reader may have been created or reset during the fsyncs.
            offset = min(offset, *(_need_of(source, path).offset for path in self._files(source)))
        except (OSError, KafkaError, QueueError, CursorError) as error:
            _rarely.log(
                source.path, logging.WARNING, "%s: finished records are kept: %s", source.topic_partition, error
            )
            return None
        return offset if offset >= least else None

    def _files(self, source: Source) -> set[str]:
        files = {reader for reader in self._readers if os.sep in reader}
        for name in set(self._readers) - files:
            if not any(os.path.exists(os.path.join(source.path, name + suffix)) for suffix in READER_SUFFIXES):
                raise FileNotFoundError(f"{source.path} has no queue or cursor {name!r}")
        return files | set(reader_files(source))


def reader_files(source: Source) -> list[str]:
    """The queues and cursors in the directory of the partition, and the ones of this log in the directory above."""
    own, above = map(readers_in, _directories(source))
    others = set(os.listdir(_directories(source)[1])) - {str(source.topic_partition)} if above else ()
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


def _directories(source: Source) -> tuple[str, str]:
    return os.path.realpath(source.path), os.path.realpath(os.path.dirname(source.path))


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


def _need_of(source: Source, path: str) -> Need:
    if first_words(path)[0] == QUEUE_MAGIC:
        queue = read_queue(path, source).without_lost_records()
        queue.check_log()
        return Need(path, queue.deliveries.start_offset, sorted(queue.failed))
    if (commit := CursorFile(path, source.topic_partition).read()) is None:
        return Need(path, 0, has_committed=False)
    return Need(path, check_commit(source, commit).offset)


def first_unfinished_offset(source: Source) -> int:
    """The lowest one among the queues and cursors in the directory that can be read."""
    offsets = [source.bounds()[1]]
    for path in reader_files(source):
        with suppress(OSError, KafkaError, QueueError, CursorError):
            offsets.append(_need_of(source, path).unfinished_offset)
    return min(offsets)


def kept_bytes(source: Source, failed_offset: int, unfinished_offset: int) -> int:
    """The size of the finished records that a failed job keeps."""
    first_offset = max(failed_offset, source.bounds()[0])
    with suppress(OffsetOutOfRangeError, FileNotFoundError):  # Segments may be deleted meanwhile.
        if first_offset < unfinished_offset:
            return max(0, source.bytes_from(first_offset) - source.bytes_from(unfinished_offset))
    return 0


def describe_failed_jobs(source: Source, need: Need, size: int) -> str:
    others = f", the first of {len(need.failed)}," if need.failed[1:] else ""
    return (
        f"{need.path}: the failed job at offset {need.failed[0]}{others} keeps {size} bytes of finished records from"
        f" being deleted. {command_for(source, need.path, 'discard', '--failed')} gives up the failed jobs, so that"
        " delete_finished can free them. With `retry` in place of `discard` they run again"
    )


def _warn_of_failed_jobs(source: Source, needs: list[Need], least_bytes: int) -> None:
    unfinished_offset = min(each.unfinished_offset for each in needs)
    for need in needs:
        if need.failed and (size := kept_bytes(source, need.failed[0], unfinished_offset)) >= least_bytes:
            _rarely.log((need.path, need.failed[0]), logging.WARNING, "%s", describe_failed_jobs(source, need, size))


def _warn_of_unused_cursors(source: Source, needs: list[Need], least_bytes: int) -> None:
    unused = [each.path for each in needs if not each.has_committed]
    offset = min((each.offset for each in needs if each.has_committed), default=source.bounds()[1])
    if unused and (size := kept_bytes(source, 0, offset)) >= least_bytes:
        for path in unused:
            line = (
                "%s: this cursor has never committed, and keeps %d bytes from being deleted. Delete the cursor if it"
                " is unused"
            )
            _rarely.log(path, logging.WARNING, line, path, size)
