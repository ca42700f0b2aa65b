"""Compares a pinned segment with its copy in the last point, and checks and sends the batches that are new."""

import os
from itertools import accumulate

from zlib_ng.zlib_ng import crc32

from kstore._native.batches.batch import LOG_OVERHEAD, RecordBatch, iter_batches
from kstore.errors import KafkaError
from kstore.model import LONG_MAX
from kstore.operations.backups.pins import Pin, tail_crc_of
from kstore.operations.backups.points.layout import File
from kstore.operations.backups.points.packer import MAX_EXTENT_BYTES, Packer
from kstore.operations.backups.segment_copy import check_end, check_gaps, damage, new_check
from kstore.operations.backups.source import SourceLog


def begins_with(pin: Pin, file: File) -> bool:
    """Appends keep the inode and the earlier bytes. Another file, for example on a new disk, has to be read."""
    inode, tail_crc = map(int, file.version.split())
    if pin.size < file.size:
        return False
    if not file.size or (inode == pin.status.st_ino and (pin.size, pin.tail_crc) == (file.size, tail_crc)):
        return True
    with pin.opened(closes=False) as descriptor:
        if tail_crc_of(descriptor, file.size) != tail_crc:
            return False
        positions = accumulate((each.size for each in file.extents), initial=0)
        return inode == pin.status.st_ino or all(
            crc32(os.pread(descriptor, each.size, position)) == each.crc
            for each, position in zip(file.extents, positions, strict=False)
        )


def send_segment(log: SourceLog, pin: Pin, following: Pin | None, known: File | None, packer: Packer) -> File:
    """`known` is the beginning of the segment that the store has. Raises ChangedError, StoreError, OSError."""
    file = known or File((), 0, "0 0", pin.base_offset, 0, pin.status.st_mtime_ns)
    if file.size < pin.size and file.next_offset != log.end_offset:
        with pin.opened() as descriptor:
            file = _send_batches(log, pin, following, file, descriptor, packer)
    elif file.size:
        file = file._replace(version=f"{pin.status.st_ino} {file.version.split()[1]}")
    check_end(log, pin, following, file.next_offset)
    return file


def _send_batches(log: SourceLog, pin: Pin, following: Pin | None, old: File, descriptor: int, packer: Packer) -> File:
    check = new_check(pin, old.next_offset, following)
    extents, position, last_crc = list(old.extents), old.size, old.last_crc
    while position < pin.size and check.next_offset != log.end_offset:
        data, last = _read_batches(log, pin, descriptor, position)
        if last is None or check.feed(data, position) != len(data):
            raise damage(pin, f"there is no valid batch at offset {check.next_offset}")
        extents.append(packer.add(data, is_sealed=following is not None))
        position, last_crc = position + len(data), last.crc
    check_gaps(log, pin, old.next_offset, check)
    version = f"{pin.status.st_ino} {tail_crc_of(descriptor, position)}"
    return File(tuple(extents), position, version, check.next_offset, last_crc, pin.status.st_mtime_ns)


def _read_batches(log: SourceLog, pin: Pin, descriptor: int, position: int) -> tuple[bytes, RecordBatch | None]:
    """Whole batches below the end of the backup, and the last of them."""
    first_size = LOG_OVERHEAD + int.from_bytes(os.pread(descriptor, LOG_OVERHEAD, position)[-4:])
    data = os.pread(descriptor, min(max(MAX_EXTENT_BYTES, first_size), pin.size - position), position)
    end_offset, last = LONG_MAX if log.end_offset is None else log.end_offset, None
    try:
        for batch in iter_batches(data, allow_partial_tail=True):
            if batch.base_offset >= end_offset:
                break
            last = batch
    except KafkaError as error:
        raise damage(pin, f"{error}, after position {position}") from error
    return (b"", None) if last is None else (data[: last.position + last.size_in_bytes], last)
