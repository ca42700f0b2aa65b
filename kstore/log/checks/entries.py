"""The entries of an offset index or a time index, as they are in the file."""

from collections.abc import Iterator
from struct import Struct
from typing import BinaryIO

from kstore.errors import CorruptRecordError
from kstore.model import LONG_MAX

OFFSET_ENTRY = Struct(">ii")
TIME_ENTRY = Struct(">qi")
CHUNK_ENTRIES = 4096


def index_entries(path: str, entry: Struct, size: int = LONG_MAX) -> Iterator[tuple[int, ...]]:
    with open(path, "rb") as file:
        yield from entries_in(file, entry, size)


def entries_in(file: BinaryIO, entry: Struct, size: int = LONG_MAX) -> Iterator[tuple[int, ...]]:
    """The entries in the first `size` bytes, without the preallocated zeros at the end.

    Raises CorruptRecordError for an incomplete entry at the end.
    """
    zero = (0,) * 2
    zeros = 0
    while chunk := file.read(min(size, CHUNK_ENTRIES * entry.size)):
        size -= len(chunk)
        whole = len(chunk) - len(chunk) % entry.size
        if whole == len(chunk) == chunk.count(0):
            zeros += whole // entry.size
            continue
        for fields in entry.iter_unpack(chunk[:whole]):
            if fields == zero:
                zeros += 1
                continue
            while zeros:
                zeros -= 1
                yield zero
            yield fields
        if whole < len(chunk):
            raise CorruptRecordError(f"{len(chunk) - whole} bytes at the end are an incomplete entry")
