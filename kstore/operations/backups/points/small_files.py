"""Sends a file that is not a segment, such as that of a queue."""

from collections.abc import Container
from hashlib import sha256

from zlib_ng.zlib_ng import crc32

from kstore.operations.backups.points.layout import Extent, File
from kstore.operations.backups.points.packer import MAX_EXTENT_BYTES, Packer
from kstore.operations.backups.points.tidying import merges


def version_of(content: bytes) -> str:
    return sha256(content).hexdigest()[:32]


def send_small_file(content: bytes, old: File | None, packer: Packer, unwanted_packs: Container[str]) -> File:
    """Keeps the first extents of `old` that are still right, and leaves out the zeros at the end.

    A queue appends to its file within such zeros, so a point sends only its new entries. Raises StoreError.
    """
    extents: list[Extent] = []
    position, version = 0, version_of(content)
    is_unchanged = old is not None and old.version == version
    for each in old.extents if old else ():
        part = memoryview(content)[position : position + each.size]
        if each.pack in unwanted_packs or not (is_unchanged or (len(part), crc32(part)) == (each.size, each.crc)):
            break
        extents.append(each)
        position += each.size
    for merged in [] if is_unchanged else list(merges(extents, is_sealed=False))[-1:]:
        position -= sum(each.size for each in extents[merged.start :])
        del extents[merged.start :]
    rest = content[position:].rstrip(b"\0")
    extents += (packer.add(rest[start : start + MAX_EXTENT_BYTES]) for start in range(0, len(rest), MAX_EXTENT_BYTES))
    return File(tuple(extents), len(content), version)
