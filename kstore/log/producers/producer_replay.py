"""Rebuilding the producer state from a snapshot and the batches after it.

Only batch headers are read, except for transaction markers. Batches are not checked again, because the leader did that
when it appended them (UnifiedLog.rebuildProducerState, ProducerAppendInfo.java; rule producer-state).
"""

from collections.abc import Iterator
from contextlib import suppress
from itertools import chain

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore._native.log.producers import CompletedTxn
from kstore._native.log.replay import read_marker, replay_producers
from kstore.errors import CorruptRecordError, UnsupportedForMessageFormatError
from kstore.log.producers.producer_state import ProducerState
from kstore.log.segment.damaged_range import sound_parts
from kstore.log.segment.segment import Segment
from kstore.log.segment.segments import Segments
from kstore.log.storage.files import Header
from kstore.log.storage.log_dir import LogDir
from kstore.model import LONG_MAX

# A smaller log without idempotent producers gets no snapshot, because its batch headers are read about as fast.
SMALL_LOG_BYTES = 64 * 1024


def apply_batch(
    state: ProducerState, batch: RecordBatch, segment_base_offset: int = -1, position: int = -1, *, now_ms: int
) -> CompletedTxn | None:
    """Adds a batch that is in the log to the producer state. If it ends a transaction, that is returned and the caller
    completes it."""
    if batch.is_control:
        marker = batch.control_record()
        if marker is None:
            return None  # Compaction left only the header of this batch.
        kind, coordinator_epoch = marker
        if kind not in (ABORT_MARKER, COMMIT_MARKER):
            return None
        return state.append_marker(
            batch.producer_id,
            batch.producer_epoch,
            coordinator_epoch,
            batch.base_offset,
            now_ms,
            aborted=kind == ABORT_MARKER,
        )
    state.append_data(
        batch.producer_id,
        batch.producer_epoch,
        batch.last_sequence,
        batch.base_offset,
        batch.last_offset,
        batch.max_timestamp,
        now_ms=now_ms,
        transactional=batch.is_transactional,
        segment_base_offset=segment_base_offset,
        position=position,
    )
    return None


def _scans(segments: Segments, start_offset: int, end_offset: int) -> Iterator[tuple[Segment, int, Iterator[Header]]]:
    """Each segment with offsets in [start_offset, end_offset), the first of these, and its headers from about there."""
    for segment in segments.between(start_offset, end_offset):
        first_offset = max(segment.base_offset, start_offset)
        # Recovery may not have rebuilt the indexes of later segments yet.
        position = segment.offset_index.lookup(first_offset)[1] if first_offset > segment.base_offset else 0
        parts = sound_parts(segment.damaged_ranges, position, segment.size)
        scans = (segment.records.batch_headers(part.start, part.stop) for part in parts)
        yield segment, first_offset, chain.from_iterable(scans)


def _headers(segments: Segments, start_offset: int, end_offset: int) -> Iterator[tuple[Segment, Header]]:
    """The batches that have offsets in [start_offset, end_offset)."""
    for segment, first_offset, headers in _scans(segments, start_offset, end_offset):
        for header in headers:
            if header.base_offset >= end_offset:
                break
            if header.last_offset >= first_offset:
                yield segment, header
            if header.last_offset + 1 >= end_offset:
                break  # The bytes after `end_offset` may be damaged, so they are not read.


def end_compacted_transactions(state: ProducerState, segments: Segments, log_start_offset: int) -> None:
    """Ends the transactions of an old snapshot whose batches are gone, because their markers may be gone too.

    Compaction removes no batch of an open transaction, and no marker before its batches. The log start may pass an open
    transaction, so one that began below it also needs a place where its marker may have been.
    """
    end_offset = state.map_end_offset
    for txn in list(state.ongoing.values()):
        start_offset = max(txn.first_offset, log_start_offset)
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError):  # Reads report the damage.
            if any(each.producer_id == txn.producer_id for _, each in _headers(segments, start_offset, end_offset)):
                continue
            if txn.first_offset >= log_start_offset or _may_lack_marker(segments, txn.producer_id, end_offset):
                state.producers[txn.producer_id].current_txn_first_offset = -1
                del state.ongoing[txn.first_offset]


def _may_lack_marker(segments: Segments, producer_id: int, offset: int) -> bool:
    """True if the producer's first batch from `offset` on is an emptied marker, or offsets are missing before it."""
    for segment, header in _headers(segments, offset, LONG_MAX):
        if header.base_offset > offset:
            return True
        if header.producer_id == producer_id:
            batch = read_marker(segment, header)
            return batch is not None and batch.control_record() is None
        offset = header.last_offset + 1
    return offset < segments.active.base_offset


def replay(state: ProducerState, segments: Segments, end_offset: int, *, now_ms: int) -> None:
    """Adds all batches from `map_end_offset` up to `end_offset` to the state. Their producers count as active at
    `now_ms`, because the log does not have the time of an append."""
    for segment, first_offset, headers in _scans(segments, state.map_end_offset, end_offset):
        replay_producers(state, segment, headers, first_offset, end_offset, now_ms=now_ms)
    state.map_end_offset = max(state.map_end_offset, end_offset)


def _replay_start(state: ProducerState, segments: Segments, log_start_offset: int) -> int:
    """A follower's local start may lie within a segment, whose snapshot has the producers of the released records."""
    base_offset = segments.first.base_offset
    if state.keeps_first_snapshot and (base_offset in (0, *state.snapshots.offsets) or base_offset > log_start_offset):
        return base_offset
    return log_start_offset


def load_state(state: ProducerState, segments: Segments, offset: int, log_start_offset: int, *, now_ms: int) -> None:
    """Loads the producer state before `offset` into `state`."""
    state.load_before(offset, _replay_start(state, segments, log_start_offset), now_ms)
    end_compacted_transactions(state, segments, log_start_offset)
    replay(state, segments, offset, now_ms=now_ms)
    # An open transaction may have started before the log start.
    state.map_end_offset = offset


def transactions_across(empty: ProducerState, segments: Segments, log_start_offset: int, offset: int) -> list[range]:
    """The offsets of the transactions that begin before `offset`, and have their marker at or after it.

    It loads the state at `offset` into `empty`. Raises OSError.
    """
    load_state(empty, segments, offset, log_start_offset, now_ms=0)
    first_offsets = {txn.producer_id: txn.first_offset for txn in empty.ongoing.values()}
    found: list[range] = []
    for segment, _, headers in _scans(segments, offset, LONG_MAX):
        with suppress(CorruptRecordError, UnsupportedForMessageFormatError):  # A truncation may remove the damage.
            for header in headers:
                if not first_offsets:
                    return found
                is_awaited = header.base_offset >= offset and header.producer_id in first_offsets
                if is_awaited and read_marker(segment, header) is not None:
                    found.append(range(first_offsets.pop(header.producer_id), header.base_offset + 1))
    return found


def rebuild_producer_state(
    state: ProducerState, segments: Segments, log_start_offset: int, end_offset: int, *, now_ms: int
) -> None:
    """Makes the state match a log that ends at `end_offset`, from the latest snapshot and the batches after it."""
    was_empty = state.is_empty() and state.map_end_offset >= end_offset
    state.truncate_and_reload(_replay_start(state, segments, log_start_offset), end_offset, now_ms)
    if end_offset > state.map_end_offset and not was_empty:
        end_compacted_transactions(state, segments, log_start_offset)
        replay(state, segments, end_offset, now_ms=now_ms)
    state.map_end_offset = end_offset


def needs_snapshot(state: ProducerState, segments: Segments) -> bool:
    """False for a small log without idempotent producers. A broker may have thousands of them, and each snapshot would
    be one more file to write, to sync and to read."""
    if state.keeps_first_snapshot:
        return True
    return bool(state.snapshots.offsets) or not state.is_empty() or segments.size_in_bytes > SMALL_LOG_BYTES


def take_snapshot(state: ProducerState, log_dir: LogDir) -> None:
    """Writes a snapshot. An I/O error does not fail the caller, because recovery can start at an older snapshot."""
    try:
        state.take_snapshot()
    except OSError as error:
        log_dir.io_error(f"writing a producer snapshot of {state.topic_partition}", error)
