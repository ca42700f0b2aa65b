"""Pins the segments of a log that another process changes: an open file outlives retention and compaction."""

import errno
import os
import resource
from collections.abc import Container, Iterator
from contextlib import ExitStack, contextmanager, suppress
from io import FileIO
from time import monotonic, sleep
from typing import NamedTuple
from zlib import crc32

from kstore._native.storage.file_records import FileRecords
from kstore.errors import BackupError
from kstore.log.segment.end_verdict import Writer
from kstore.log.storage.directory import DELETED_SUFFIX, LOG_SUFFIX, SWAP_SUFFIX, DiskDirectory, offset_of
from kstore.log.stored_end import find_end, stored_flushed_offset, writer_of

PATIENCE_S = 30.0
PAUSE_S = 0.01
TAIL_BYTES = 4096


class ChangedError(BackupError):
    """The source has changed, or seems to have. The backup begins again, for `patience_s` after the first one."""

    def __init__(self, text: str, patience_s: float = PATIENCE_S) -> None:
        super().__init__(text)
        self.patience_s = patience_s


class Pin(NamedTuple):
    """A segment up to the size that it had. `file` is None if it is copied already, or descriptors are scarce."""

    path: str
    status: os.stat_result
    size: int  # without the zeros ahead of its end
    tail_crc: int
    # Equal versions mean equal content. Name and mtime would not do, because compaction keeps them.
    version: str
    file: FileIO | None

    @property
    def base_offset(self) -> int:
        return offset_of(os.path.basename(self.path))

    def was_written_since(self, version: str) -> bool:
        """True if that file was changed in place. A file of the cleaner may reuse the inode, but has an old mtime."""
        inode, _, changed_ns, _ = map(int, version.split())
        return self.status.st_ino == inode and self.status.st_mtime_ns == self.status.st_ctime_ns > changed_ns

    @contextmanager
    def opened(self) -> Iterator[int]:
        """Its descriptor. Raises ChangedError if the segment was replaced or truncated."""
        with self.file or self._reopen() as file:
            yield file.fileno()
            if _tail_crc(file, self.size) != self.tail_crc:
                raise ChangedError(f"{self.path} was truncated or replaced during the backup")

    def _reopen(self) -> FileIO:
        for name in (self.path, self.path + DELETED_SUFFIX):
            with suppress(FileNotFoundError):
                file = FileIO(name)
                if os.path.samestat(os.fstat(file.fileno()), self.status):
                    return file
                file.close()
        raise ChangedError(
            f"{self.path} was deleted or replaced before it was copied: raise `ulimit -n`, so that the backup can keep"
            " it open"
        )


def _tail_crc(file: FileIO, end: int) -> int:
    size = min(end, TAIL_BYTES)
    return crc32(os.pread(file.fileno(), size, end - size))


def list_segments(directory: str) -> list[tuple[str, int]]:
    """Their names and inodes in order, at a time at which none is being replaced."""
    deadline = monotonic() + PATIENCE_S
    while True:
        with os.scandir(directory) as entries:
            found = sorted((entry.name, entry.inode()) for entry in entries if offset_of(entry.name) >= 0)
        if not any(name.endswith(LOG_SUFFIX + SWAP_SUFFIX) for name, _ in found):
            return [each for each in found if each[0].endswith(LOG_SUFFIX)]
        if monotonic() > deadline:
            raise BackupError(f"{directory} has a compaction that a crash has interrupted: open it for writing once")
        sleep(PAUSE_S)


class Pins(ExitStack):
    """The open files of one backup. It leaves half of the descriptors to the program."""

    def __init__(self, copied_versions: Container[str]) -> None:
        super().__init__()
        self._copied_versions = copied_versions

    def pin(self, directory: str) -> list[Pin]:
        """The segments as they were at one moment. Raises ChangedError, FileNotFoundError."""
        listed = list_segments(directory)
        pins = [self._pin(f"{directory}/{name}", is_active=name == listed[-1][0]) for name, _ in listed]
        if not pins or list_segments(directory)[: len(listed)] != listed:
            raise ChangedError(f"the segments of {directory} are missing or keep changing")
        return pins

    def sync(self, path: str, pins: list[Pin]) -> None:
        """Makes the pinned records durable, or a power cut could leave the source behind its backup. Raises OSError."""
        if all(not pin.size or pin.version in self._copied_versions for pin in pins):
            return
        if (writer := writer_of(os.path.dirname(path))) is Writer.CLOSED:
            return
        directory, flushed_offset = DiskDirectory(path), stored_flushed_offset(path, writer)
        try:
            for pin in reversed(pins):
                directory.sync_file(os.path.basename(pin.path))
                if pin.base_offset < flushed_offset:
                    break
            if pins[-1].base_offset >= flushed_offset:
                directory.sync()
        except OSError as error:
            if error.errno not in (errno.EROFS, errno.EINVAL, errno.ENOENT):  # It is read-only, or was deleted.
                raise

    def _pin(self, path: str, *, is_active: bool) -> Pin:
        file = FileIO(path)
        self.callback(file.close)
        status = os.fstat(file.fileno())
        size = status.st_size
        # If the name leads to another file by now, `pin` notices that.
        if is_active:
            end = find_end(FileRecords(path, writable=False), writer_of(os.path.dirname(os.path.dirname(path))))
            status = os.fstat(file.fileno())
            size = status.st_size if end.is_damaged else end.position  # The copy reports the damage.
        tail_crc = _tail_crc(file, size)
        version = f"{status.st_ino} {size} {status.st_ctime_ns} {tail_crc}"
        if version in self._copied_versions or file.fileno() > resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2:
            file.close()
        return Pin(path, status, size, tail_crc, version, None if file.closed else file)
