"""Reads and writes the manifest and the objects of one partition. Everything that it returns is checked."""

import logging
import os
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from itertools import takewhile

from kstore._native.batches.batch import iter_batches
from kstore._native.checksum import crc32c
from kstore._native.log.blocks import with_first_epoch
from kstore.client.stores.initializing import require_initialized
from kstore.client.stores.manifest_cache import ManifestCache, StoredManifest
from kstore.client.stores.reserve import write_with_reserve
from kstore.client.stores.store import ObjectStore
from kstore.log.segment.segment_reader import TimestampAndOffset
from kstore.model import LONG_MAX, TopicPartition
from kstore.remote.envelope import SIZE, DamagedArchiveError, UnknownVersionError, require
from kstore.remote.manifest import ENVELOPE, Manifest, decode_manifest
from kstore.remote.names import MANIFEST, RESTORED, SAVED_SUFFIX, ObjectName, digest_of, parse_object_name, topic_folder
from kstore.remote.objects import FOOTER, Block, Footer, decode_footer
from kstore.remote.pieces import LoadedBlock, Location, locate_all
from kstore.remote.rows import Row, Rows


class LargeManifestError(Exception):
    """The manifest is larger than the memory that its reader has reserved."""

    def __init__(self, size: int) -> None:
        self.size = size


def with_new_write_id(manifest: Manifest) -> Manifest:
    return manifest._replace(write_id=os.urandom(12).hex())


class ArchiveFiles:
    """The methods raise StoreError, and DamagedArchiveError with the address of the file."""

    def __init__(
        self,
        store: ObjectStore,
        cluster_id: str,
        partition: TopicPartition,
        topic_id: bytes,
        manifests: ManifestCache | None = None,
    ) -> None:
        self._manifests = manifests or ManifestCache()
        self.store = store
        self.cluster_id = cluster_id
        self.folder = f"{topic_folder(cluster_id, partition.topic, topic_id)}/{partition.partition}"

    def key_of(self, name: str | ObjectName) -> str:
        return f"{self.folder}/{name}"

    def address_of(self, name: str | ObjectName) -> str:
        return f"{self.store.address}/{self.key_of(name)}"

    @contextmanager
    def _naming(self, name: str | ObjectName) -> Iterator[None]:
        try:
            yield
        except DamagedArchiveError as error:
            raise type(error)(f"{self.address_of(name)}: {error}") from None

    # --- the manifest ---

    def read_manifest(self, name: str = MANIFEST, max_bytes: int = ENVELOPE.max_bytes) -> StoredManifest | None:
        """Raises LargeManifestError instead of downloading more than `max_bytes`."""
        known = self._manifests.find(key := self.key_of(name))
        stored = self.store.read(key, min(max_bytes, ENVELOPE.max_bytes), known.version if known else None)
        if stored is None:
            require_initialized(self.store, self.cluster_id)
            return None
        if known is None or known.version != stored.version:
            with self._naming(name):
                ENVELOPE.check_size(stored.size)
                if stored.size > max_bytes:
                    raise LargeManifestError(stored.size)
                known = StoredManifest(decode_manifest(stored.content), stored.version)
        self._manifests.add(key, known)
        return known

    def read_latest_manifest(self, max_bytes: int = ENVELOPE.max_bytes) -> StoredManifest | None:
        """Also refuses a missing or closed manifest if the objects show that there was a later one."""
        stored = self.read_manifest(MANIFEST, max_bytes)
        if stored is not None and not stored.manifest.is_closed:
            return stored
        claim, version = (-1, None) if stored is None else (stored.manifest.claim, stored.version)
        # A leader may have written both since the manifest was read.
        if any(name.claim > claim for name, _ in self.list_objects()):
            if self.read_version() != version:
                return self.read_latest_manifest()
            fault = "missing, but there are objects" if stored is None else "closed, but there are later objects"
            raise DamagedArchiveError(f"{self.address_of(MANIFEST)}: the manifest is {fault}")
        return stored

    def read_for_closing(self, topic: str) -> tuple[Manifest | None, str | None]:
        """The manifest with the highest claim of any object, and its version. An empty one stands for a damaged one."""
        version = self.read_version()
        try:
            manifest, version = self.read_latest_manifest() or (None, None)
        except UnknownVersionError:
            raise
        except DamagedArchiveError as error:
            logging.getLogger(__name__).warning("closing a damaged manifest: %s", error)
            manifest = Manifest(topic)
        if manifest is None or manifest.is_closed:
            return manifest, version
        return manifest._replace(claim=max(manifest.claim, self.highest_claim() or 0)), version

    def require_manifest(self, name: str = MANIFEST) -> Manifest:
        if (stored := self.read_manifest(name)) is None:
            raise DamagedArchiveError(f"{self.address_of(name)}: the manifest is missing")
        return stored.manifest

    def read_version(self) -> str | None:
        """The version of a manifest that may be damaged."""
        stored = self.store.read(self.key_of(MANIFEST), 0)
        return None if stored is None else stored.version

    def swap(self, manifest: Manifest, version: str | None) -> None:
        key, content = self.key_of(MANIFEST), manifest.encode()
        written = write_with_reserve(self.store, self.cluster_id, lambda: self.store.swap(key, content, version))
        self._manifests.add(key, StoredManifest(manifest, written))

    def save(self, manifest: Manifest) -> str:
        """Keeps a copy, which expires like an object with the same end. Returns its address."""
        content = manifest.encode()
        name = f"{ObjectName(manifest.end_offset, manifest.claim, digest_of(content))}{SAVED_SUFFIX}"
        write_with_reserve(self.store, self.cluster_id, lambda: self.store.write(self.key_of(name), content))
        return self.address_of(name)

    # --- objects ---

    def list_objects(self) -> Iterator[tuple[ObjectName, str]]:
        """The parsed name and the key of each object, saved manifest and unfinished file, by rising end offset."""
        for each in self.store.list_files(self.folder):
            if (name := parse_object_name(each.name)) is not None:
                yield name, self.key_of(each.name)

    def object_sizes(self) -> dict[ObjectName, int]:
        """Leaves out saved manifests and unfinished files."""
        listed = ((parse_object_name(each.name), each) for each in self.store.list_files(self.folder))
        return {name: each.size for name, each in listed if name is not None and str(name) == each.name}

    def highest_claim(self) -> int | None:
        """None if there are no objects."""
        return max((name.claim for name, _ in self.list_objects()), default=None)

    def delete_objects(self, is_unwanted: Callable[[ObjectName], bool], max_end_offset: int = LONG_MAX) -> None:
        listed = takewhile(lambda each: each[0].end_offset <= max_end_offset, self.list_objects())
        self.store.delete([key for name, key in listed if is_unwanted(name)])
        require_initialized(self.store, self.cluster_id)  # An unmounted directory lists no objects either.

    def _read_parts(self, name: ObjectName, position: int, sizes: Sequence[int]) -> list[bytes]:
        parts = [each for each in self.store.read_parts(self.key_of(name), position, sizes) if each is not None]
        if len(parts) < len(sizes):
            require_initialized(self.store, self.cluster_id)
            raise DamagedArchiveError("the object is missing")
        require(sum(map(len, parts)) == sum(sizes), f"the object ends before byte {position + sum(sizes)}")
        return parts

    def _read_part(self, name: ObjectName, position: int, size: int) -> bytes:
        return self._read_parts(name, position, [size])[0]

    def read_footer(self, row: Row) -> Footer:
        if not row.has_object:
            offsets = f"{row.first_offset} to {row.end_offset - 1}"
            raise DamagedArchiveError(f"{self.address_of(MANIFEST)}: the offsets {offsets} have no object")
        with self._naming(row.name):
            return _covering(row, self._footer_at(row.name, row.size, row.footer_size))

    def find_footer(self, name: ObjectName, object_size: int) -> Footer:
        """Reads the footer of an object without its row."""
        with self._naming(name):
            end = max(0, object_size - SIZE.size)
            (size,) = SIZE.unpack(self._read_part(name, end, SIZE.size))
            require(size <= end, f"the object is too short for a footer of {size} bytes")
            return self._footer_at(name, end - size, size)

    def _footer_at(self, name: ObjectName, position: int, size: int) -> Footer:
        FOOTER.check_size(size)
        return _checked_footer(name, position, self._read_part(name, position, size))

    def read_block(self, location: Location) -> LoadedBlock:
        return self.read_blocks([location])[0]

    def read_blocks(self, run: Sequence[Location]) -> list[LoadedBlock]:
        """Reads adjacent blocks of one object with one request."""
        with self._naming(name := run[0].row.name):
            return list(
                map(
                    _loaded,
                    run,
                    self._read_parts(name, run[0].block.position, [each.block.size for each in run]),
                    strict=True,
                )
            )

    def read_object(self, row: Row) -> LoadedBlock:
        """Reads a small object and its footer with one request."""
        with self._naming(row.name):
            FOOTER.check_size(row.footer_size)
            content, encoded = self._read_parts(row.name, 0, [row.size, row.footer_size])
            footer = _covering(row, _checked_footer(row.name, row.size, encoded))
            blocks = [
                _loaded(each, content[each.block.position :][: each.block.size]) for each in locate_all(row, footer)
            ]
        return LoadedBlock(row.offsets, b"".join(each.batches for each in blocks), footer.aborted)

    def verify(self, row: Row, *, in_full: bool) -> None:
        footer = self.read_footer(row)
        if in_full:
            with self._naming(row.name):
                batches = memoryview(self._read_part(row.name, 0, row.size))
                for block in footer.blocks:
                    _check_block(block, batches[block.position : block.position + block.size])

    # --- searches by time ---

    def find_timestamp(self, rows: Rows, timestamp: int) -> TimestampAndOffset | None:
        """The first record of these rows whose timestamp is not below `timestamp`."""
        for row in rows.reaching(max(0, timestamp)):
            for location in self._locations(row):
                if location.block.max_timestamp >= timestamp and (found := self._find_in(location, timestamp)):
                    return found
        return None

    def find_largest_timestamp(self, rows: Rows) -> TimestampAndOffset | None:
        if (found := self.find_timestamp(rows, rows.max_timestamp)) is not None or not rows:
            return found
        # That record was deleted, so only the remaining ones of its object count.
        locations = self._locations(rows[0])
        times = [rows.between(rows[0].end_offset, LONG_MAX).max_timestamp]
        times += [each.block.max_timestamp for each in locations[1:]]
        for first in locations[:1]:
            records = (record for batch in iter_batches(self.read_block(first).batches) for record in batch.records())
            times.append(max((each.timestamp for each in records if each.offset in first.offsets), default=-1))
        return self.find_timestamp(rows, max(times))

    def _locations(self, row: Row) -> list[Location]:
        return locate_all(row, self.read_footer(row)) if row.has_object else []

    def _find_in(self, location: Location, timestamp: int) -> TimestampAndOffset | None:
        for batch in iter_batches(self.read_block(location).batches):
            if batch.max_timestamp >= timestamp and (found := batch.find_timestamp(timestamp, location.offsets.start)):
                result = TimestampAndOffset(*found, batch.partition_leader_epoch)
                return result if result.offset in location.offsets else None
        return None


def _checked_footer(name: ObjectName, position: int, content: bytes) -> Footer:
    require(digest_of(content) == name.digest, "the footer does not match the object's name")
    footer = decode_footer(content)
    require((footer.size, footer.end_offset) == (position, name.end_offset), "the footer is of another object")
    return footer


def _covering(row: Row, footer: Footer) -> Footer:
    is_covered = footer.first_offset <= row.first_offset and row.end_offset <= footer.end_offset
    require(is_covered, "the footer does not match the manifest")
    return footer


def _loaded(location: Location, batches: bytes) -> LoadedBlock:
    _check_block(location.block, memoryview(batches))
    # The epochs of a restored partition begin again.
    batches = with_first_epoch(batches) if location.row.claim == RESTORED else batches
    return LoadedBlock(location.offsets, batches, location.aborted)


def _check_block(block: Block, batches: memoryview) -> None:
    offsets = f"{block.first_offset} to {block.end_offset - 1}"
    require(crc32c(batches) == block.crc, f"the block with the offsets {offsets} does not match its checksum")
