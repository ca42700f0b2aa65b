"""Pins the segments of a log that another process changes: an open file outlives retention and compaction."""

import os
import resource
from collections.abc import Callable, Container, Iterator, Mapping
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from io import FileIO
from time import monotonic, sleep
from typing import NamedTuple
from zlib import crc32

from kstore._native.storage.file_records import FileRecords
from kstore.errors import BackupError
from kstore.log.storage.cached_file import is_settled
from kstore.log.storage.directory import DELETED_SUFFIX, LOG_SUFFIX, SWAP_SUFFIX, offset_of
from kstore.log.stored_end import find_end, writer_of

PATIENCE_S = 30.0
PAUSE_S, LONGEST_PAUSE_S = 0.01, 0.2
TAIL_BYTES = 4096


class ChangedError(BackupError):
    """The source has changed, or seems to have. The backup begins again, for `patience_s` after the first one."""

    def __init__(self, text: str, patience_s: float = PATIENCE_S) -> None:
        super().__init__(text)
        self.patience_s = patience_s


def until_unchanged[Result](attempt: Callable[[], Result]) -> Result:
    """Repeats an attempt that a change of the source has ended. Raises its BackupError when the patience ends."""
    # Errors of one patience share a deadline, so that a passing change does not use up the second look at damage.
    deadlines: dict[float, float] = {}
    pause_s = PAUSE_S
    while True:
        try:
            return attempt()
        except (ChangedError, FileNotFoundError) as error:
            patience_s = error.patience_s if isinstance(error, ChangedError) else PATIENCE_S
            if (now_s := monotonic()) > deadlines.setdefault(patience_s, now_s + patience_s):
                raise error if isinstance(error, ChangedError) else BackupError(str(error)) from None
        sleep(pause_s)
        pause_s = min(2 * pause_s, LONGEST_PAUSE_S)


class Pin(NamedTuple):
    """A segment up to the size that it had. `file` is None if it is copied already, or descriptors are scarce."""

    path: str
    status: os.stat_result
    size: int  # without the zeros ahead of its end
    tail_crc: int
    # Equal versions mean equal content. Name and mtime would not do, because compaction keeps them.
    version: str
    file: FileIO | None
    # True if any later change of the file shows in its status.
    is_settled: bool
    # That of the last batch of an active segment, if it is known.
    last_position: int | None

    @property
    def base_offset(self) -> int:
        return offset_of(os.path.basename(self.path))

    def was_written_since(self, version: str) -> bool:
        """True if that file was changed in place. A file of the cleaner may reuse the inode, but has an old mtime."""
        inode, _, changed_ns, _ = map(int, version.split())
        return self.status.st_ino == inode and self.status.st_mtime_ns == self.status.st_ctime_ns > changed_ns

    @contextmanager
    def opened(self, *, closes: bool = True) -> Iterator[int]:
        """Its descriptor. Raises ChangedError if the segment was replaced or truncated."""
        file = self._reopen() if self.file is None or self.file.closed else self.file
        with file if closes or file is not self.file else nullcontext():
            yield file.fileno()
            if tail_crc_of(file.fileno(), self.size) != self.tail_crc:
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


def tail_crc_of(descriptor: int, end: int) -> int:
    size = min(end, TAIL_BYTES)
    return crc32(os.pread(descriptor, size, end - size))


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

    def __init__(self, copied_versions: Container[str], earlier: Mapping[str, Pin]) -> None:
        """`earlier` has the pins of the last point by their paths, so that an unchanged segment is not read again."""
        super().__init__()
        self._earlier = earlier
        self._copied_versions = copied_versions

    def pin(self, directory: str) -> list[Pin]:
        """The segments as they were at one moment. Raises ChangedError, FileNotFoundError."""
        listed = list_segments(directory)
        pins = [self._pin(f"{directory}/{name}", is_active=name == listed[-1][0]) for name, _ in listed]
        if not pins or list_segments(directory)[: len(listed)] != listed:
            raise ChangedError(f"the segments of {directory} are missing or keep changing")
        return pins

    def _pin(self, path: str, *, is_active: bool) -> Pin:
        earlier = self._earlier.get(path)
        if earlier is not None and earlier.is_settled and _stamp_of(os.stat(path)) == _stamp_of(earlier.status):
            return earlier
        file = FileIO(path)
        self.callback(file.close)
        status = os.fstat(file.fileno())
        size, last_position, was_settled = status.st_size, None, is_settled(changed_ns := status.st_ctime_ns)
        # If the name leads to another file by now, `pin` notices that.
        if is_active:
            known = earlier.last_position if earlier and earlier.status.st_ino == status.st_ino else None
            writer = writer_of(os.path.dirname(os.path.dirname(path)))
            end = find_end(FileRecords(path, writable=False), writer, known)
            status, last_position = os.fstat(file.fileno()), end.last and end.last.position
            size = status.st_size if end.is_damaged else end.position  # The copy reports the damage.
        tail_crc = tail_crc_of(file.fileno(), size)
        version = f"{status.st_ino} {size} {status.st_ctime_ns} {tail_crc}"
        if version in self._copied_versions or file.fileno() > resource.getrlimit(resource.RLIMIT_NOFILE)[0] // 2:
            file.close()
        was_settled &= status.st_ctime_ns == changed_ns
        return Pin(path, status, size, tail_crc, version, None if file.closed else file, was_settled, last_position)


def _stamp_of(status: os.stat_result) -> tuple[int, int, int]:
    return status.st_ino, status.st_size, status.st_ctime_ns
