"""Batches for a damaged range that no other copy can fill. Only `kstore log repair` uses them."""

from collections.abc import Iterator, Mapping
from itertools import pairwise
from typing import NamedTuple

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD, RecordBatch
from kstore._native.batches.builder import control_batch, empty_batch
from kstore.errors import CorruptRecordError
from kstore.log.checks.epochs import epoch_at
from kstore.log.checks.scan import SegmentInfo
from kstore.log.segment.batch_walk import HEAD
from kstore.log.segment.damaged_range import DamagedRange

MAGIC = 2


def with_new_header(info: SegmentInfo, damaged: DamagedRange, stored: bytes) -> bytes | None:
    """The stored batch, if only fields before its CRC are damaged, and its neighbours leave them one value."""
    if len(stored) < HEADER_SIZE:
        return None
    length, rest = len(stored) - LOG_OVERHEAD, stored[HEAD.size :]
    try:
        batch = RecordBatch(HEAD.pack(0, length, 0, MAGIC) + rest)
    except CorruptRecordError:
        return None
    # Beside a gap the stored base offset counts, if another field explains the damage.
    possible = range(damaged.first_offset, damaged.end_offset - batch.last_offset_delta)
    base_offset = possible[0] if len(possible) == 1 else HEAD.unpack_from(stored)[0]
    epoch = epoch_at(info.epochs, base_offset + batch.last_offset_delta)
    data = HEAD.pack(base_offset, length, epoch, MAGIC) + rest
    return data if batch.is_crc_valid() and base_offset in possible and epoch >= 0 and data != stored else None


class Marker(NamedTuple):
    kind: int
    producer_id: int
    producer_epoch: int


def fillers(info: SegmentInfo, damaged: DamagedRange, markers: Mapping[int, Marker]) -> Iterator[bytes]:
    """Batches that cover the offsets, so that readers pass them: the markers, and empty ones between them."""
    bounds = {*markers, *(offset + 1 for offset in markers), *(entry.start_offset for entry in info.epochs)}
    inner = [offset for offset in bounds if damaged.first_offset < offset < damaged.end_offset]
    for first, end in pairwise(sorted({damaged.first_offset, *inner, damaged.end_offset})):
        place = {"base_offset": first, "partition_leader_epoch": (epoch := epoch_at(info.epochs, first))}
        if epoch < 0 and info.epochs:
            continue  # These offsets are deleted.
        if (marker := markers.get(first)) is None:
            yield bytes(empty_batch(base_offset=first, last_offset=end - 1, partition_leader_epoch=epoch))
        else:
            kind, producer_id, producer_epoch = marker
            yield bytes(
                control_batch(kind, timestamp=-1, producer_id=producer_id, producer_epoch=producer_epoch, **place)
            )
