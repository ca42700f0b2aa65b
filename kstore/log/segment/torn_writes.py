"""Tells an append that did not reach the file as a whole from damage (rule zeros-ahead).

A writer that overwrites zeros does not change the size of its file, so the size does not show where a torn append ends.
After a power cut any of its unflushed sectors may be missing, also before sectors that were written. A missing sector
still has zeros, from the first batch that is not on the disk to the end of the sector.
"""

import os

from kstore._native.batches.batch import HEADER_SIZE, LOG_OVERHEAD
from kstore._native.storage.mapped_tail import UNFINISHED
from kstore.log.file_table import RECOVERY_POINT_CHECKPOINT
from kstore.log.recoveries import read_flushed_offset
from kstore.log.storage.checkpoint_file import CorruptCheckpointError, read_offsets
from kstore.log.storage.directory import parse_partition_dir_name
from kstore.log.storage.files import RecordsFile

SECTOR_BYTES = 512
# Its position in the header of a batch.
LENGTH = slice(8, 12)
# A damaged length may claim any size, so only this much of a batch is searched for a missing sector.
MAX_SEARCHED_BYTES = 1024 * 1024


def is_torn_append(records: RecordsFile, position: int, next_offset: int) -> bool:
    """True if a kill or a power cut can explain why there is no batch with `next_offset` at `position`.

    Raises OSError.
    """
    size = claimed_end(records, position) - position
    content = read_at(records, position, min(size, MAX_SEARCHED_BYTES) + SECTOR_BYTES)
    if content[LENGTH][:1] == bytes([UNFINISHED]):
        # One damaged byte can look like this mark too. So if another batch follows, we require a second sign: the base
        # offset, which the writer adds only just before it removes the mark, must still be missing.
        is_followed = any(content[size:][: -(position + size) % SECTOR_BYTES])
        if not is_followed or int.from_bytes(content[: LENGTH.start]) < next_offset:
            return True
    # The zeros in a correct base offset prove nothing. A wrong one needs its own sector to be missing.
    pairs = zip(content, next_offset.to_bytes(LENGTH.start), strict=False)
    first_wrong = next((number for number, (found, expected) in enumerate(pairs) if found != expected), None)
    first, end = (LENGTH.start, min(size, len(content))) if first_wrong is None else (first_wrong, first_wrong + 1)
    sectors = range(first - (position + first) % SECTOR_BYTES, end, SECTOR_BYTES)
    return any(not content[max(start, 0) : start + SECTOR_BYTES].strip(b"\0") for start in sectors)


def claimed_end(records: RecordsFile, position: int) -> int:
    """The position after the batch at `position`, according to its length, which may be unfinished or missing."""
    length = int.from_bytes(read_at(records, position, LOG_OVERHEAD)[LENGTH])
    return position + max(LOG_OVERHEAD + (length % (1 << 24) if length >> 24 == UNFINISHED else length), HEADER_SIZE)


def read_at(records: RecordsFile, position: int, size: int) -> bytes:
    piece = records.slice(position, size)
    return piece if isinstance(piece, bytes) else piece.read()


def stored_flushed_offset(directory: str) -> int:
    """The offset below which the files of a partition show that its records were flushed. Raises OSError."""
    root, name = os.path.split(os.path.abspath(directory))
    try:
        recovery_points = read_offsets(f"{root}/{RECOVERY_POINT_CHECKPOINT}")
    except CorruptCheckpointError:
        recovery_points = {}
    partition = parse_partition_dir_name(name)
    return max(0 if partition is None else recovery_points.get(partition, 0), read_flushed_offset(directory))
