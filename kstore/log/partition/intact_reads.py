"""Checks the records that a consumer is to get, unless they are fresh (rule check-before-send).

Most clients check no CRC. The event loop checks only what is in the page cache, and a thread loads the rest before.
"""

from collections.abc import Callable
from functools import partial

from kstore._native.log.log import FetchData
from kstore._native.storage.file_records import FileSlice
from kstore.errors import CorruptRecordError, NotCachedError, UnsupportedForMessageFormatError
from kstore.log.partition.damage import check_before, check_gap, end_of, on_failed_read
from kstore.log.partition.log_reader import attach_read_warmup, attach_warmup
from kstore.log.partition.log_state import LogState
from kstore.log.segment.page_cache_warmup import Warmup, warm_page_cache
from kstore.log.segment.segment import Segment
from kstore.log.segment.segment_reader import BatchPosition

# A larger read is shortened, unless its first batch needs more.
MAX_BYTES = 8 << 20


def intact_records(
    log: LogState,
    data: FetchData,
    end_offset: int,
    load: Callable[[FileSlice], object],
    *,
    is_cut: bool,
    is_first: bool,
    wait: bool,
) -> FileSlice | bytes:
    """The whole batches of a read below `end_offset`, up to the first damaged one. The next read fails at that one.

    `is_cut` is true if a limit on its size has ended the read. Raises CorruptRecordError or AwaitsRepairError if the
    first batch is damaged, and KafkaStorageError. Without `wait` it raises NotCachedError, whose warm-up calls `load`.
    """
    records, segment = data.records, log.segments.get(data.segment_base_offset)
    assert isinstance(records, FileSlice)
    assert segment is not None
    piece = records.first_bytes(MAX_BYTES)
    try:
        first = _first_batch(log, segment, data, wait)
        piece = records.first_bytes(max(MAX_BYTES, first.size))
        if first.base_offset < data.offset:
            _check_start(log, data, first.base_offset, may_skip=wait)
        if not piece.is_cached():
            if not wait:
                raise NotCachedError(f"{piece} is not in the page cache")
            if not is_first:
                return b""
            piece = records.first_bytes(first.size)  # The event loop waits for no more than it must.
        intact = piece.intact_part(data.offset, min(end_offset, end_of(log, segment)), is_cut or piece.size < data.size)
        if not intact.size:
            raise segment.corruption_error(f"the batch at position {data.position} is damaged", data.position)
    except NotCachedError as error:
        error.warmup = partial(_warm, error.warmup, partial(load, piece))
        raise
    except (CorruptRecordError, UnsupportedForMessageFormatError) as error:
        raise on_failed_read(log, segment.base_offset, error) from None
    except OSError as error:
        raise log.log_dir.io_error(f"reading from {log.topic_partition}", error) from error
    return intact


def _first_batch(log: LogState, segment: Segment, data: FetchData, wait: bool) -> BatchPosition:
    """A read near the log end may have known its position, and has then looked at no header."""
    try:
        first = segment.translate_offset(max(data.offset, segment.base_offset), wait=wait)
        if first is None or first.position != data.position:
            raise segment.corruption_error(f"offset {data.offset} is not at position {data.position}", data.position)
        if first.base_offset > data.offset and not data.is_old_segment:
            check_gap(log, segment, data.offset, first, wait)
    except NotCachedError as error:
        attach_read_warmup(log, error, data.offset, 1)
        raise
    return first


def _check_start(log: LogState, data: FetchData, base_offset: int, *, may_skip: bool) -> None:
    """A read may begin inside a batch because damage has lowered its base offset, which no CRC covers.

    It never waits for the disk. With `may_skip` it does nothing if the batches before that one are not cached.
    """

    def check(view: LogState, wait: bool = True) -> None:
        segment = view.segments.starting_from(data.segment_base_offset)[0]
        if base_offset < segment.base_offset:
            raise segment.corruption_error(f"the batch at position {data.position} has the offset {base_offset}")
        if not segment.damaged_ranges:  # Otherwise all its other batches were checked.
            check_before(segment, base_offset, data.position, wait)

    try:
        check(log, wait=False)
    except NotCachedError as error:
        if not may_skip:
            attach_warmup(log, error, check)
            raise


def _warm(*warmups: Warmup | None) -> None:
    for warmup in warmups:
        warm_page_cache(warmup)
