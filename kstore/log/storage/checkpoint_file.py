"""Kafka's checkpoint files: small text files that are replaced atomically.

    0                      version
    2                      number of entries
    topic-name 3 1042      one entry per line
    other 0 17

The new content is written to `<name>.tmp`, fsynced, and renamed over the old file. Then the directory is fsynced
(CheckpointFile.java, OffsetCheckpointFile.java, LeaderEpochCheckpointFile.java).
"""

import errno
import os
from collections.abc import Iterable, Mapping, Sequence
from zlib import crc32

from kstore._native.storage.new_files import open_file
from kstore._native.storage.offset_lines import format_offset_lines
from kstore._native.system import calls
from kstore.errors import CorruptIndexError, CorruptRecordError
from kstore.log.storage.file_checksum import read_checksum, write_checksum
from kstore.model import LONG_MAX, TopicPartition

VERSION = 0
INT_MAX = 2**31 - 1
READ_SIZE = 64 * 1024
# Size of the first read, enough for most files. A start reads thousands, and a large buffer costs more than the read.
SMALL_FILE_SIZE = 1024

CHECKPOINT_SUFFIX = "-checkpoint"
TXN_INDEX_SUFFIX = ".txnindex"


class CorruptCheckpointError(CorruptRecordError):
    """A checkpoint file whose version, number of entries or entries are invalid."""


def format_entries(entries: Iterable[str]) -> bytes:
    lines = list(entries)
    return "\n".join([str(VERSION), str(len(lines)), *lines, ""]).encode()


def parse_entries(text: bytes, path: str) -> list[str]:
    """The entries of a checkpoint file. An empty file has none."""
    try:
        lines = text.decode().splitlines()
    except UnicodeDecodeError:
        raise CorruptCheckpointError(f"checkpoint file {path} is not text") from None
    if len(lines) < 2:
        return [] if not lines or lines[0] == str(VERSION) else _refuse_version(lines[0], path)
    if lines[0] != str(VERSION):
        _refuse_version(lines[0], path)
    entries = lines[2:]
    if not lines[1].isdecimal() or int(lines[1]) != len(entries):
        raise CorruptCheckpointError(f"checkpoint file {path} should have {lines[1]!r} entries but has {len(entries)}")
    return entries


def _refuse_version(line: str, path: str) -> list[str]:
    raise CorruptCheckpointError(f"checkpoint file {path} starts with {line!r}, expected version {VERSION}")


def parse_numbers(entry: str, limits: Sequence[int], path: str) -> list[int]:
    """The integers of an entry. Each must lie between 0 and its limit."""
    try:
        numbers = list(map(int, entry.split()))
        for number, limit in zip(numbers, limits, strict=True):
            if not 0 <= number <= limit:
                raise ValueError
        return numbers
    except ValueError:
        raise CorruptCheckpointError(f"checkpoint file {path} has an invalid line: {entry!r}") from None


# Errors of file systems without fsync for directories, such as CIFS. They are ignored, because there is no alternative.
NO_DIRECTORY_SYNC = (errno.EINVAL, errno.EBADF, errno.EOPNOTSUPP)


def fsync_directory(directory: str) -> None:
    """Makes created, renamed and deleted names in a directory durable.

    fdatasync is not enough, because ext4 before Linux 6.5 then leaves out renames.
    """
    descriptor = os.open(directory, os.O_RDONLY | os.O_DIRECTORY)
    try:
        calls.sync(descriptor)
    except OSError as error:
        if error.errno not in NO_DIRECTORY_SYNC:
            raise
    finally:
        os.close(descriptor)


def replace_file(path: str, content: bytes, *, sync: bool = True) -> bool:
    """Replaces a file so that a crash leaves the old or the new content, never a part.

    Returns True if the new file has a checksum. Raises OSError.
    """
    is_checksummed = write_and_close(open_temporary(path), content, sync=sync)
    install_temporary(path)
    if sync:
        fsync_directory(os.path.dirname(path))
    return is_checksummed


def open_temporary(path: str, like: os.stat_result | None = None) -> int:
    """The descriptor of an empty file that will replace `path`."""
    return open_file(path + ".tmp", os.O_WRONLY | os.O_CREAT | os.O_TRUNC, like)


def install_temporary(path: str) -> None:
    os.replace(path + ".tmp", path)


def write_and_close(descriptor: int, content: bytes, *, sync: bool) -> bool:
    """Returns True if the file has got a checksum."""
    try:
        written = 0
        while written < len(content):
            written += os.write(descriptor, content[written:])
        is_checksummed = write_checksum(descriptor, (len(content), crc32(content)))
        if sync:
            calls.sync(descriptor)
        return is_checksummed
    finally:
        os.close(descriptor)


def read_file(path: str) -> bytes | None:
    """The content of a file, or None if it does not exist.

    Raises CorruptCheckpointError or CorruptIndexError for a wrong checksum, OSError.
    """
    try:
        # Use `os.open`, because `open` needs twice as many system calls and a start reads three files per partition.
        descriptor = os.open(path, os.O_RDONLY | os.O_CLOEXEC)
    except FileNotFoundError:
        return None
    try:
        # The checksum comes first, because a writer extends it after the content.
        checksum = read_checksum(descriptor) if path.endswith((CHECKPOINT_SUFFIX, TXN_INDEX_SUFFIX)) else None
        content = piece = os.read(descriptor, SMALL_FILE_SIZE)
        while piece:
            piece = os.read(descriptor, SMALL_FILE_SIZE if len(content) < SMALL_FILE_SIZE else READ_SIZE)
            content += piece
    finally:
        os.close(descriptor)
    if checksum is not None and not checksum.fits(content):
        if path.endswith(TXN_INDEX_SUFFIX):
            raise CorruptIndexError(f"transaction index {path} has a wrong checksum")
        # With another size and a whole last line it was edited by hand.
        if len(content) == checksum.size or not content.endswith(b"\n"):
            raise CorruptCheckpointError(f"checkpoint file {path} has a wrong checksum")
    return content


def write_offsets(path: str, offsets: Mapping[TopicPartition, int]) -> bool:
    """Writes one offset for each partition. Returns True if the file has got a checksum."""
    lines = format_offset_lines(offsets if isinstance(offsets, dict) else dict(offsets))
    return replace_file(path, b"%d\n%d\n%b" % (VERSION, len(offsets), lines))


def has_checksum(path: str) -> bool:
    """True if kstore's checksum covers the whole file. `read_file` then notices any damage."""
    try:
        return 0 < read_checksum(path).size == os.path.getsize(path)
    except OSError:
        return False


def read_offsets(path: str) -> dict[TopicPartition, int]:
    """Reads the file of `write_offsets`. A missing file has no offsets. Raises CorruptCheckpointError, OSError."""
    content = read_file(path)
    offsets = {}
    for entry in parse_entries(content or b"", path):
        topic, _, numbers = entry.partition(" ")
        partition, offset = parse_numbers(numbers, (INT_MAX, LONG_MAX), path)
        offsets[TopicPartition(topic, partition)] = offset
    return offsets
