"""Compares the entries of a journal with the segments (rule only-extend).

A replay may complete the valid batches of a segment, and nothing else. An entry that would overwrite another valid
batch or leave a hole is a misfit: other software has changed the log, or the directory was copied while in use.
"""

import os
from bisect import bisect_right
from collections.abc import Iterator, Sequence
from contextlib import closing, suppress
from typing import NamedTuple

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD
from kstore._native.storage.file_records import FileRecords
from kstore._native.storage.index import OffsetIndex
from kstore.errors import KstoreError
from kstore.log.file_table import CLEANER_OFFSET_CHECKPOINT, PARTITION_METADATA
from kstore.log.journal.contents import Contents, LogId, Run
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.checkpoint_file import INT_MAX, read_file
from kstore.log.storage.cleaner_notes import read_notes
from kstore.log.storage.directory import (
    DIR_SUFFIXES,
    FUTURE_DIR_SUFFIX,
    LOG_SUFFIX,
    OFFSET_INDEX_SUFFIX,
    DiskDirectory,
    file_name,
    offset_of,
    parse_partition_dir_name,
    parse_partition_metadata,
)
from kstore.model import LONG_MAX, TopicPartition, uuid_to_text

BASE_OFFSET, LENGTH = slice(0, 8), slice(8, 12)
IN_A_COPY = "That is normal if the broker was running during the copy, and the logs then end where they were copied"


class MisfitError(KstoreError):
    """The message says why an entry does not belong into its segment."""


class Fit(NamedTuple):
    """What a journal has for one log."""

    # The runs up to the first misfit, without those of removed segments.
    runs: list[Run]
    # True if the segments lack records of these runs.
    is_lacking: bool
    misfit: str | None


class JournaledLog(NamedTuple):
    name: TopicPartition
    directory: str
    runs: list[Run]
    has_topic_id: bool

    def segment_path(self, run: Run) -> str:
        return os.path.join(self.directory, file_name(run.base_offset, LOG_SUFFIX))

    def fit(self) -> Fit:
        """Raises OSError."""
        if not self.has_topic_id:
            return Fit([], False, f"its {PARTITION_METADATA} is missing or damaged")
        bases = sorted(offset_of(name) for name in os.listdir(self.directory) if name.endswith(LOG_SUFFIX))
        runs: list[Run] = []
        is_lacking = False
        for run in self.runs:
            following = bisect_right(bases, run.base_offset)
            next_base_offset = bases[following] if following < len(bases) else LONG_MAX
            if next_base_offset < LONG_MAX and (following == 0 or run.end_offset <= self._clean_offset()):
                continue  # Retention has deleted the segment, or a release without a journal has compacted it.
            try:
                if run.base_offset not in bases[following - 1 : following]:
                    raise MisfitError(f"segment {run.base_offset} is missing")
                is_lacking |= _is_lacking(self.segment_path(run), run, next_base_offset)
            except MisfitError as misfit:
                return Fit(runs, is_lacking, f"at offset {run.first_offset}, {misfit}")
            runs.append(run)
        return Fit(runs, is_lacking, None)

    def _clean_offset(self) -> int:
        noted = read_notes(DiskDirectory(self.directory)).clean_offset
        with suppress(KstoreError):
            return max(noted, stored_offset(self.directory, CLEANER_OFFSET_CHECKPOINT))
        return noted


class FoundLogs(NamedTuple):
    logs: list[JournaledLog]
    # A description of each log that has entries, but no directory.
    missing: list[str]


def find_logs(contents: Contents, roots: Sequence[str]) -> FoundLogs:
    """The logs with entries. The first of `roots` has the journal, and an operator may have moved a log to another.

    A deleted log keeps its renamed directory until a void entry has cancelled its entries. Raises OSError.
    """
    unmatched, found, nameless = dict(contents.runs), [], []

    def search(root: str) -> None:
        partitions = list(_partitions(root)) if unmatched else []
        deleted = {log_id for _, directory, log_id in partitions if directory.endswith(DIR_SUFFIXES)}
        for name, directory, log_id in partitions:
            if directory.endswith(DIR_SUFFIXES):
                continue
            if log_id is None:
                nameless.append(JournaledLog(name, directory, [], has_topic_id=False))
            elif log_id in unmatched and (log_id not in deleted or _may_own(directory, unmatched[log_id])):
                found.append(JournaledLog(name, directory, unmatched.pop(log_id), has_topic_id=True))
        for log_id in filter(None, deleted):
            unmatched.pop(log_id, None)

    search(roots[0])
    for other in roots[1:]:
        with suppress(OSError):  # That directory goes offline when it is loaded, and this one must not.
            search(other)
    numbers = {each.partition for each in unmatched}
    nameless = [log for log in nameless if log.name.partition in numbers and _has_records(log.directory)]
    missing = [
        f"partition {log_id.partition} of the topic with the id {uuid_to_text(log_id.topic_id)} has no directory,"
        f" and the journal has its offsets {runs[0].first_offset} to {runs[-1].end_offset - 1}"
        for log_id, runs in unmatched.items()
        if not contents.is_outdated and all(log.name.partition != log_id.partition for log in nameless)
    ]
    return FoundLogs(found + nameless, missing)


def _partitions(root: str) -> Iterator[tuple[TopicPartition, str, LogId | None]]:
    for entry in sorted(os.listdir(root)):
        name, path = parse_partition_dir_name(entry), os.path.join(root, entry)
        if name is not None and not entry.endswith(FUTURE_DIR_SUFFIX) and os.path.isdir(path):
            topic_id = parse_partition_metadata(read_file(os.path.join(path, PARTITION_METADATA)) or b"")
            yield name, path, None if topic_id is None else LogId(topic_id, name.partition)


def _may_own(directory: str, runs: Sequence[Run]) -> bool:
    """False if the runs can only belong to a deleted replica of the same partition, whose void entry is missing.

    The new replica gets its first record only after that entry. Then it either has records on the disk, or they are all
    in the journal. If those of the deleted one are all there too, the new one gets them, as if nothing was deleted.
    """
    has_first_segment = os.path.exists(os.path.join(directory, file_name(0, LOG_SUFFIX)))
    return _has_records(directory) or (has_first_segment and all(run.first_offset == 0 for run in runs))


def _has_records(directory: str) -> bool:
    return any(name.endswith(LOG_SUFFIX) and os.path.getsize(f"{directory}/{name}") for name in os.listdir(directory))


def _is_lacking(path: str, run: Run, next_base_offset: int) -> bool:
    """False if the segment has all bytes of the run. Raises MisfitError, OSError."""
    with closing(FileRecords(path, writable=False)) as records:
        if records.size_in_bytes < run.position:
            raise MisfitError(f"segment {run.base_offset} ends before the records that were flushed earlier")
        if (difference := _first_difference(records, run)) is None:
            return False
        position, offset = difference
        if next_base_offset < run.end_offset:
            raise MisfitError(f"segment {next_base_offset} has other records")
        if _has_valid_batch(records, position, offset):
            raise MisfitError(f"the log has another batch at offset {offset}")
        if position == run.position and not _has_end_at(records, run):
            raise MisfitError("the batches before it end elsewhere")
    return True


def _first_difference(records: FileRecords, run: Run) -> tuple[int, int] | None:
    """The position and the offset of the first batch that the segment lacks."""
    for position, chunk in run.chunks():
        stored = records.read(position, len(chunk))
        if stored == chunk:
            continue
        at = 0
        while True:
            header = chunk[at : at + LOG_OVERHEAD]
            end = at + max(LOG_OVERHEAD + int.from_bytes(header[LENGTH]), HEADER_SIZE)
            if stored[at:end] != chunk[at:end]:
                return position + at, int.from_bytes(header[BASE_OFFSET])
            at = end
    return None


def _has_valid_batch(records: FileRecords, position: int, offset: int) -> bool:
    """The CRC does not cover the offset, which is lower if the sector with its first bytes is missing."""
    with suppress(KstoreError):
        for header in records.check(position):
            return header.base_offset >= offset
    return False


def _has_end_at(records: FileRecords, run: Run) -> bool:
    """True if the batch before the run ends where the run begins. The index may be outdated after a power cut."""
    if run.position == 0:
        return run.first_offset == run.base_offset
    for start in dict.fromkeys((_indexed_position(records.path, run), 0)):
        with suppress(KstoreError, ValueError):
            if (found := records.search_for_offset(run.first_offset - 1, start)) is not None:
                _, last_offset, position, size = found
                if (last_offset + 1, position + size) == (run.first_offset, run.position):
                    return True
    return False


def _indexed_position(segment_path: str, run: Run) -> int:
    path = segment_path.removesuffix(LOG_SUFFIX) + OFFSET_INDEX_SUFFIX
    with (
        suppress(KstoreError, OSError, ValueError),
        closing(OffsetIndex(path, run.base_offset, INT_MAX, False)) as index,
    ):
        return index.lookup(run.first_offset - 1)[1]
    return 0
