"""Files of record batches, and slices of them that are sent to a socket.

A FileRecords appends at its size, and never reads beyond it. The file is opened at the first use, so that a start opens
no sealed segments. The descriptor stays open while a slice of it is in use, even if the segment is closed, renamed or
deleted. Symbolic links are refused. The GIL is released during all file operations (FileRecords.java,
FileLogInputStream.java).

Calls with `wait=False` raise NotCachedError if they would have to wait for the disk.
"""

import os
from collections.abc import Iterator
from typing import final

from typing_extensions import Buffer

from kstore._native.batches.batch import RecordBatch
from kstore._native.storage.scan import BatchHeader, CheckedHeaders, SegmentScan

class FileRecords:
    def __init__(
        self, path: str | os.PathLike[str], *, writable: bool, create: bool = False, preallocate: int = 0
    ) -> None:
        """Opens a file, and with `create` creates a missing one. `preallocate` reserves blocks without changing the
        size; trim() and close() release unused ones."""

    @property
    def path(self) -> str: ...
    @property
    def writable(self) -> bool: ...
    @property
    def size_in_bytes(self) -> int: ...
    def append(self, buffer: Buffer, position: int = 0, size: int = -1) -> int:
        """Appends `size` bytes of `buffer` (-1: all from `position` on) and returns their position in the file.

        Raises OSError if not all bytes could be written. The file is then unchanged.
        """

    def slice(self, position: int, size: int) -> FileSlice:
        """At most `size` bytes from `position`, up to the current end."""

    def read(self, position: int, size: int) -> bytes:
        """At most `size` bytes from `position`."""

    def search_for_offset(
        self, target: int, start_position: int = 0, *, wait: bool = True
    ) -> tuple[int, int, int, int] | None:
        """(base offset, last offset, position, size) of the first batch from `start_position` on whose last offset is
        >= target. Raises CorruptRecordError, with `position`, for an invalid batch before it."""

    def search_for_timestamp(
        self, timestamp: int, start_position: int = 0, start_offset: int = 0, *, wait: bool = True
    ) -> tuple[int, int, int | None] | None:
        """(timestamp, offset, leader epoch) of the first record from `start_position` and `start_offset` on
        whose timestamp is >= `timestamp`; the epoch is None if the batch has none."""

    def largest_timestamp(self, start_position: int = 0) -> tuple[int, int]:
        """(max timestamp, last offset) of the first batch with the largest timestamp. (-1, -1) if there is none."""

    def read_batch(self, position: int) -> RecordBatch | None:
        """A copy of the batch at `position`. None at the end, or if the batch is incomplete."""

    def batch_headers(
        self, start_position: int = 0, end_position: int = -1, *, wait: bool = True
    ) -> Iterator[BatchHeader]:
        """The headers of the batches in the range, read without their records.

        It ends at an incomplete batch. Invalid bytes raise CorruptRecordError or UnsupportedForMessageFormatError, with
        `position`.
        """

    def scan(self, start_position: int = 0, *, check_crc: bool = True, chunk_size: int = ...) -> SegmentScan:
        """All batches from a position on, with their records."""

    def check(self, start_position: int = 0, *, chunk_size: int = ...) -> CheckedHeaders:
        """The headers of all batches with a valid CRC from a position on. Only one chunk is in memory at a time."""

    def truncate_to(self, size: int) -> int:
        """Truncates the file, and returns the number of bytes removed."""

    def trim(self) -> None:
        """Releases preallocated blocks after the last byte."""

    def flush(self) -> None:
        """Makes the file durable with fdatasync.

        After an OSError, written data may be lost, and the call must not be repeated.
        """

    def release(self) -> None:
        """Closes the descriptor until the next use. For sealed segments."""

    def close(self) -> None: ...
    @property
    def is_closed(self) -> bool: ...
    @property
    def is_open(self) -> bool:
        """True if the descriptor is open."""

    def fileno(self) -> int: ...
    def rename(self, path: str | os.PathLike[str]) -> None: ...
    def delete(self) -> bool:
        """Closes and deletes the file. False if it did not exist."""

@final
class FileSlice:
    """A range of a file, which can be sent to a socket."""

    @property
    def path(self) -> str: ...
    @property
    def position(self) -> int: ...
    @property
    def size(self) -> int: ...
    def read(self) -> bytes: ...
    def cached_bytes(self) -> bytes | None:
        """All bytes, or None if some are not in the page cache, or no longer in the file."""

    def send_to(self, socket_fd: int, already_sent: int, most: int = -1) -> int:
        """Sends the bytes after `already_sent`, at most `most`, until the socket would block. Returns their number.

        Raises OSError of the socket, CorruptRecordError if the file is now shorter than the slice.
        """

    def is_cached(self) -> bool:
        """True if the bytes are in the page cache, or if the file system does not support this question."""

    def is_warm(self, already_sent: int, most: int) -> bool:
        """`is_cached` for the next `most` bytes after `already_sent`."""

    def warm(self, already_sent: int, most: int) -> None:
        """Reads these bytes into the page cache. For a thread that may wait. Raises OSError."""

    def batch_headers(self, *, wait: bool = True) -> Iterator[BatchHeader]:
        """The headers of its batches, without an incomplete one at the end."""

    def whole_batches(self, *, wait: bool = True) -> FileSlice:
        """The slice without an incomplete batch at its end. A slice with unreadable headers stays as it is.

        Without `wait` it raises NotCachedError.
        """

    def fileno(self) -> int: ...
    def __len__(self) -> int: ...
