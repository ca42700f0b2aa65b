"""Compares a pinned segment with its copy in the last point, and checks and sends the batches that are new."""

import os
from collections.abc import Iterator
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
        if inode and tail_crc_of(descriptor, file.size) != tail_crc:  # A fetched segment has had no inode.
            return False
        positions = accumulate((each.size for each in file.extents), initial=0)
        return inode == pin.status.st_ino or all(
            crc32(os.pread(descriptor, each.size, position)) == each.crc
            for each, position in zip(file.extents, positions, strict=False)
        )


def send_segment(log: SourceLog, pin: Pin, following: Pin | None, known: File | None, packer: Packer) -> Iterator[File]:
    """Yields the file after each step, so that the part before a damaged batch need not be sent again.

    `known` is the beginning of the segment that the store has. Raises ChangedError, StoreError, OSError.
    """
    file = known or File((), 0, "0 0", pin.base_offset, 0, pin.status.st_mtime_ns)
    if file.size and not file.version.startswith(f"{pin.status.st_ino} "):
        with pin.opened(closes=False) as descriptor:
            file = file._replace(version=_version_of(pin, descriptor, file.size))
    yield file
    if file.size < pin.size and file.next_offset != log.end_offset:
        check, first_offset = new_check(pin, file.next_offset, following), file.next_offset
        with pin.opened() as descriptor:
            while file.size < pin.size and file.next_offset != log.end_offset:
                data, last = _read_batches(log, pin, descriptor, file.size)
                if last is None or check.feed(data, file.size) != len(data):
                    raise damage(pin, f"there is no valid batch at offset {check.next_offset}")
                check_gaps(log, pin, first_offset, check)
                extents = *file.extents, packer.add(data, is_sealed=following is not None)
                version = _version_of(pin, descriptor, size := file.size + len(data))
                yield (file := File(extents, size, version, check.next_offset, last.crc, pin.status.st_mtime_ns))
    check_end(log, pin, following, file.next_offset)


def _version_of(pin: Pin, descriptor: int, size: int) -> str:
    return f"{pin.status.st_ino} {tail_crc_of(descriptor, size)}"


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
