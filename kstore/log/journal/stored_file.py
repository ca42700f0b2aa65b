"""Finds the valid rounds in one file of a journal that a crash has left."""

import os
from collections.abc import Iterator
from io import FileIO

from kstore._native.checksum import crc32c
from kstore._native.log.journal import BLOCK_BYTES, MAX_ROUND_BYTES
from kstore.log.journal.layout import CRC_BYTES, HEADER, ROUND, ROUND_MAGIC, SALT, decode_header
from kstore.log.storage.log_dir import DISK_FAILURE_ERRNOS

CHUNK_BYTES = 1024 * 1024
# A damaged header belongs to a round if their salts share this many bytes. Two salts do so once in 60 million times.
EQUAL_SALT_BYTES = 4


class StoredFile:
    """Its methods raise OSError, except for a read that the disk fails. They note that in `unreadable`."""

    def __init__(self, file: FileIO) -> None:
        self.path, self.descriptor = str(file.name), file.fileno()
        status = os.fstat(self.descriptor)
        self.size = status.st_size
        # The error for each position at which a header or a round could not be read.
        self.unreadable: dict[int, OSError] = {}
        block = self._read(HEADER.size, 0)
        self.header = decode_header(block)
        self.is_copy = self.header is not None and self.header.inode not in (0, status.st_ino)
        self._salt = block[SALT] if self.header is not None else self._recover_salt(block[SALT])

    def _read(self, size: int, position: int) -> bytes:
        try:
            return os.pread(self.descriptor, size, position)
        except OSError as error:
            if error.errno not in DISK_FAILURE_ERRNOS:
                raise
            self.unreadable[position] = OSError(error.errno, error.strerror, self.path)
            return b""

    def _recover_salt(self, damaged: bytes) -> bytes | None:
        """The salt of the first round, if the damaged header has almost the same one. Each round has its own CRC."""
        salt = self._read(ROUND.size, BLOCK_BYTES)[SALT]
        equal_bytes = sum(ours == theirs for ours, theirs in zip(damaged, salt, strict=False))
        return salt if any(salt) and equal_bytes >= EQUAL_SALT_BYTES else None

    @property
    def has_salt(self) -> bool:
        """False for a file whose creation a crash has interrupted, and for one that has lost its header."""
        return self._salt is not None

    def begins_round(self, position: int) -> bool:
        """True if a round of the file's current use begins there, even if it is invalid."""
        head = self._read(ROUND.size, position)
        return self._salt is not None and (head[SALT] == self._salt or self._is_round_with_damaged_salt(position, head))

    def _is_round_with_damaged_salt(self, position: int, head: bytes) -> bool:
        if len(head) < ROUND.size or not ROUND.size <= (size := ROUND.unpack(head)[-1]) <= MAX_ROUND_BYTES:
            return False
        content = bytearray(self._read(size, position))
        content[SALT] = self._salt or b""
        return crc32c(memoryview(content)[CRC_BYTES:]) == int.from_bytes(head[:CRC_BYTES])

    def round_at(self, position: int) -> bytes | None:
        head = self._read(ROUND.size, position)
        if len(head) < ROUND.size or head[SALT] != self._salt:
            return None
        crc, magic, _, _, size = ROUND.unpack(head)
        if magic != ROUND_MAGIC or not ROUND.size <= size <= MAX_ROUND_BYTES:
            return None
        content = self._read(size, position)
        return content if len(content) == size and crc32c(memoryview(content)[CRC_BYTES:]) == crc else None

    def rounds(self) -> Iterator[tuple[int, bytes]]:
        """The valid rounds with their positions, also those after invalid ones."""
        if self._salt is None:
            return
        position = BLOCK_BYTES
        while position < self.size:
            if (content := self.round_at(position)) is not None:
                yield position, content
                position += padded(len(content))
                continue
            position += BLOCK_BYTES
            if chunk := self._read(CHUNK_BYTES, position):  # Otherwise the next steps try each block.
                found = chunk.find(ROUND_MAGIC + self._salt)
                position += padded(len(chunk)) if found < 0 else found - found % BLOCK_BYTES
            else:
                self.unreadable.pop(position, None)

    @property
    def first_sequence(self) -> int:
        first = next(self.rounds(), (0, None))[1]
        return -1 if first is None else int(ROUND.unpack_from(first)[3])

    @property
    def has_lost_header(self) -> bool:
        """A file gets its header before its first round."""
        starts = range(BLOCK_BYTES, 0 if self.has_salt else self.size, BLOCK_BYTES)
        return any(self._read(SALT.start, start)[CRC_BYTES:] == ROUND_MAGIC for start in starts)


def padded(size: int) -> int:
    return size + -size % BLOCK_BYTES
