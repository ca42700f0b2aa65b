"""Checks the first batch of a piece if it does not begin at the expected offset.

The CRC does not cover the base offset of a batch. A damaged one looks like a gap of compaction, and would hide records.
Within a piece native code compares each batch with its neighbours. At the start of a piece they have to be looked up.
"""

import os
from typing import NamedTuple

from kstore._native.storage.file_records import FileSlice
from kstore.embedded.reading.reader import Fetch
from kstore.errors import CorruptRecordError, OffsetOutOfRangeError
from kstore.log.storage.directory import SWAP_SUFFIX, offset_of


class Located(NamedTuple):
    path: str
    position: int
    size: int
    base_offset: int
    last_offset: int


def check_seam(fetch: Fetch, offset: int) -> None:
    """Raises CorruptRecordError if the batch that a read of `offset` finds does not fit the batches around it."""
    # A truncation or a compaction between two look-ups may look like a fault, but not like the same one twice.
    fault = _find_fault(fetch, offset)
    if fault is not None and fault == _find_fault(fetch, offset):
        raise CorruptRecordError(fault)


def _find_fault(fetch: Fetch, offset: int) -> str | None:
    found = locate(fetch, offset)
    if found is not None and found.base_offset == offset:
        return None
    before = locate(fetch, offset - 1)
    if any(each is not None and each.path.endswith(SWAP_SUFFIX) for each in (before, found)):
        return None  # Compaction has just checked this file, which may overlap the ones that it replaces.
    if before == found:
        before = None
    if before is not None and found is not None and before.last_offset >= found.base_offset:
        return f"{found.path}: the batch with offset {found.base_offset} follows offset {before.last_offset}"
    if before is not None and (found is None or found.path != before.path):
        if len(fetch(before.last_offset, before.size + 1)) > before.size:
            return f"{before.path}: the batch at position {before.position + before.size} has wrong offsets"
        before = None
    return None if found is None else _misfit(fetch, offset, before, found)


def _misfit(fetch: Fetch, offset: int, before: Located | None, found: Located) -> str | None:
    """`before` is the batch with the previous offset, if it is in the same segment."""
    where = f"{found.path}: the batch at position {found.position}"
    if found.base_offset < offset:
        return None
    if before is not None:
        skips_bytes = before.position + before.size != found.position
    else:
        skips_bytes = found.position > 0 and offset_of(os.path.basename(found.path)) >= offset
    if skips_bytes:
        return f"{where} follows a batch with wrong offsets"
    if locate(fetch, found.last_offset) != found:
        return f"{where} has the offset {found.base_offset}, which does not belong there"
    return None


def locate(fetch: Fetch, offset: int) -> Located | None:
    """The batch with `offset`, or the next one. None outside the log."""
    try:
        return first_batch_of(fetch(offset, 1))
    except OffsetOutOfRangeError:
        return None


def first_batch_of(records: FileSlice | bytes) -> Located | None:
    if isinstance(records, bytes) or (header := next(iter(records.batch_headers()), None)) is None:
        return None
    return Located(records.path, header.position, header.size_in_bytes, header.base_offset, header.last_offset)
