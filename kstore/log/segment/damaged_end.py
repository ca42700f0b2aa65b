"""Keeps the records that recovery removes from a log, if a person may still want them.

Recovery truncates a log at the first damaged batch, because nothing can be appended after it. A crash does not damage
flushed records, so the disk or a person has changed them, and whole batches may follow the damage. Therefore the
removed bytes are first copied to `<base offset>.<position>.log.damaged` beside the segment, and later segments are
renamed to `<base offset>.log.damaged`. A log without other replicas keeps later segments even if they were not flushed.
Kafka and kstore ignore these files, `kstore log verify` lists them, and `kstore log dump` reads them.
"""

import logging
from contextlib import suppress
from itertools import count

from kstore._native.storage.new_files import open_file
from kstore.errors import KafkaStorageError, UnsupportedForMessageFormatError
from kstore.log.segment.segment import Segment
from kstore.log.storage.directory import DAMAGED_SUFFIX, LOG_SUFFIX, file_name
from kstore.log.storage.files import Directory
from kstore.log.storage.log_dir import TRANSIENT_ERRNOS

logger = logging.getLogger(__name__)

UNFINISHED = ".part"


def keep_damaged_end(directory: Directory, segment: Segment, position: int) -> None:
    """Copies the end of the segment from `position` on, durably.

    Raises KafkaStorageError if the disk is full, OSError.
    """
    name = free_name(directory, f"{file_name(segment.base_offset, '')}.{position}")
    size = segment.size - position
    try:
        _copy_end(directory, segment, position, name)
    except OSError as error:
        directory.delete(name + UNFINISHED)
        if error.errno in TRANSIENT_ERRNOS:
            raise KafkaStorageError(
                f"{directory.path}: the last {size} bytes of segment {segment.base_offset} are damaged, and there is"
                f" no room to save a copy before they are cut off: {error}"
            ) from error
        raise
    logger.error(
        "%s: removing %d damaged bytes at position %d of segment %d, although they had been flushed; copied them to %s",
        directory.path,
        size,
        position,
        segment.base_offset,
        name,
    )


def _copy_end(directory: Directory, segment: Segment, position: int, name: str) -> None:
    unfinished = name + UNFINISHED
    directory.delete(unfinished)
    copy = directory.open_records(unfinished, create=True)
    try:
        segment.copy_to(copy, position, segment.size - position)
        copy.flush()
    finally:
        copy.close()
    directory.rename(unfinished, name)
    directory.sync()


def restore_last_offset(directory: Directory, segment: Segment, end_offset: int) -> None:
    """Lowers the base offset of the last batch, if the batch before it and the stored `end_offset` agree on it.

    The log would otherwise look like the longest one, and followers would fetch the batch twice. Raises OSError.
    """
    next_offset = segment.base_offset
    with suppress(UnsupportedForMessageFormatError):
        for header in segment.records.check():
            is_last = header.position + header.size_in_bytes == segment.size
            if is_last and header.base_offset - next_offset == header.last_offset + 1 - end_offset:
                name = file_name(segment.base_offset, LOG_SUFFIX)
                with open(f"{directory.path}/{name}", "r+b", opener=open_file) as file:
                    file.seek(header.position)
                    file.write(next_offset.to_bytes(8))
                directory.sync_file(name)
                logger.error("%s: damaged offset %d restored to %d", directory.path, header.base_offset, next_offset)
            next_offset = header.last_offset + 1


def keep_segment(directory: Directory, segment: Segment) -> None:
    """Renames the records of a segment that recovery removes. Raises OSError."""
    name = free_name(directory, file_name(segment.base_offset, ""))
    directory.rename(file_name(segment.base_offset, LOG_SUFFIX), name)
    logger.error(
        "%s: removing segment %d after damaged or missing records; renamed it to %s",
        directory.path,
        segment.base_offset,
        name,
    )


def free_name(directory: Directory, stem: str) -> str:
    """A name for the damaged records of which no file exists."""
    names = set(directory.names())
    numbered = (f"{stem}-{number}" for number in count(2))
    name = stem + LOG_SUFFIX + DAMAGED_SUFFIX
    while name in names:
        name = next(numbered) + LOG_SUFFIX + DAMAGED_SUFFIX
    return name
