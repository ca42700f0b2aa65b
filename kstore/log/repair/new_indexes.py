"""New indexes for a sealed segment, from the batches that a scan has just found intact.

They are written as `.cleaned`, which a start deletes, and renamed when they are durable.
"""

from collections.abc import Iterable, Iterator, Sequence
from contextlib import closing

from kstore._native.log.replay import apply_header
from kstore.log.checks.direct_file import Pace
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_replay import load_state
from kstore.log.producers.producer_state import ProducerState
from kstore.log.segment.damaged_range import DamagedRange, sound_parts
from kstore.log.segment.page_cache_warmup import WarmupSegments
from kstore.log.segment.segment import Segment
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.log.storage.directory import CLEANED_SUFFIX, LOG_SUFFIX, SEGMENT_SUFFIXES, file_name
from kstore.log.storage.files import Directory, Header


def sound_headers(
    directory: Directory, base_offset: int, size: int, damaged_ranges: Sequence[DamagedRange]
) -> Iterator[Header]:
    with closing(directory.open_records(file_name(base_offset, LOG_SUFFIX), writable=False)) as records:
        for part in sound_parts(damaged_ranges, 0, size):
            yield from records.batch_headers(part.start, part.stop)


def create_indexes(
    directory: Directory,
    base_offset: int,
    headers: Iterable[Header],
    *,
    index_interval_bytes: int,
    max_index_bytes: int,
    aborted: Iterable[AbortedTxn] = (),
) -> Segment:
    """Writes the indexes of these batches as `.cleaned` files, without an fsync. Raises OSError."""
    new = Segment.create(
        directory,
        base_offset,
        index_interval_bytes=index_interval_bytes,
        max_index_bytes=max_index_bytes,
        now_ms=0,
        suffix=CLEANED_SUFFIX,
    )
    new.reset_indexes()
    for header in headers:
        new.index_batch_header(header.position, header.size_in_bytes, header.last_offset, header.max_timestamp)
    if entries := list(aborted):
        new.txn_index.extend(entries)
    new.write_last_time_entry()
    new.flush_indexes()
    new.close_handles()
    return new


class NewIndexes:
    """`write` and `close` run in any thread, the rest in the one that owns the log. Methods raise OSError."""

    def __init__(
        self,
        log: PartitionLog,
        segment: Segment,
        damaged_ranges: Sequence[DamagedRange],
        *,
        with_aborts: bool,
        now_ms: int,
    ) -> None:
        self._log = log
        self._segment = segment
        self._segments = WarmupSegments(log.segments)
        self._damaged_ranges = damaged_ranges
        self._with_aborts = with_aborts
        self._now_ms = now_ms

    def write(self, pace: Pace) -> None:
        """Raises CorruptRecordError if the transactions before the segment cannot be read."""
        old, directory = self._segment, self._log.directory
        self.close()
        new = self._new = create_indexes(
            directory,
            old.base_offset,
            self._headers(pace),
            index_interval_bytes=old.index_interval_bytes,
            max_index_bytes=old.max_index_bytes,
            aborted=self._aborted(pace) if self._with_aborts else (),
        )
        for name in new.file_names()[1:]:
            directory.sync_file(name)

    def _headers(self, pace: Pace) -> Iterator[Header]:
        segment = self._segment
        for header in sound_headers(self._log.directory, segment.base_offset, segment.size, self._damaged_ranges):
            pace(0)
            yield header

    def _aborted(self, pace: Pace) -> Iterator[AbortedTxn]:
        log, base_offset = self._log, self._segment.base_offset
        state = ProducerState(log.topic_partition, log.directory)
        load_state(state, self._segments, base_offset, log.log_start_offset, now_ms=self._now_ms)
        own = self._segments.starting_from(base_offset)[0]
        for header in self._headers(pace):
            if header.producer_id >= 0 and (ended := apply_header(state, own, header, now_ms=self._now_ms)):
                if ended.is_aborted:
                    yield state.aborted_txn(ended)
                state.complete(ended)

    def install(self) -> None:
        log, segment = self._log, self._segment
        segment.reopen()
        log.on_names_changed()
        if self._with_aborts and not self._new.txn_index.exists:
            segment.txn_index.reset()
        for name in self._new.file_names()[1:]:
            log.directory.rename(name, name.removesuffix(CLEANED_SUFFIX))
        if self._with_aborts:
            segment.txn_index = self._new.txn_index
            segment.txn_index.name = file_name(segment.base_offset, TXN_INDEX_SUFFIX)
        log.on_segment_changed(segment)

    def close(self) -> None:
        self._segments.close_handles()
        for suffix in SEGMENT_SUFFIXES:
            self._log.directory.delete(file_name(self._segment.base_offset, suffix) + CLEANED_SUFFIX)
