"""Copies stable records to the store, and then adds their rows to the manifest (rule continue-exactly)."""

from asyncio.tasks import sleep
from functools import partial
from typing import NamedTuple

from kstore._native.checks.sound_part import sound_part
from kstore._native.storage.file_records import FileSlice
from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.reserve import ensure_reserve
from kstore.client.stores.store import StoreError
from kstore.errors import CorruptRecordError, KafkaError, KafkaStorageError
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.log.partition.partition_log import TXN_COMMITTED
from kstore.model import LONG_MAX
from kstore.remote.manifest import Manifest
from kstore.remote.objects import OBJECT_BYTES, Aborted, BatchId, describe_batches, encode_object
from kstore.remote.producers import ProducerTable
from kstore.remote.rows import Row
from kstore.remote.time_hints import Hint, hints_of
from kstore.server.remote import local_log
from kstore.server.remote.archive import Archive

# After this much, the manifest is swapped, so that segments can be released, and the next partition gets its turn.
TURN_BYTES = 128 << 20
TURN_OBJECTS = 64
RATE_KEY = "remote.log.manager.copy.max.bytes.per.second"


def upload_bound(archive: Archive) -> int:
    """The end of the closed segments that are stable. On a full disk no segment would close, so all records count."""
    log = archive.log
    stable_offset = log.last_stable_offset
    segment = log.segments.floor(stable_offset)
    is_blocked = log.log_dir.space.is_full or archive.partition.lacks_followers_with_space
    return stable_offset if is_blocked or segment is None else segment.base_offset


class Source(NamedTuple):
    """The records for one object. The last batch may be incomplete."""

    first_offset: int
    records: bytes | FileSlice
    aborted: list[Aborted]


class Upload:
    """The objects for one swap. The uploader's thread runs `write`."""

    def __init__(self, archive: Archive, manifest: Manifest) -> None:
        self.first_offset = self.end_offset = self.bound_offset = manifest.end_offset
        self.rows: list[Row] = []
        self._claim, self._start_offset = manifest.claim, manifest.start_offset
        self._manifest_bytes = manifest.table_bytes
        self._now_ms = archive.context.clock.now_ms()
        self._epochs: list[EpochEntry] = []
        self._last_batch = BatchId()
        self._hints: list[Hint] = []
        expiration_ms = archive.log.producer_state.expiration_ms
        self._producers = ProducerTable(manifest.producers, now_ms=self._now_ms, expiration_ms=expiration_ms)

    def begin(self, archive: Archive) -> None:
        """More segments may have closed during the wait for the turn."""
        self.bound_offset, self._epochs = upload_bound(archive), archive.log.leader_epoch_cache.entries

    @property
    def is_complete(self) -> bool:
        is_large = sum(row.size for row in self.rows) >= TURN_BYTES or len(self.rows) >= TURN_OBJECTS
        return is_large or self.end_offset >= self.bound_offset

    def write(self, source: Source, files: ArchiveFiles) -> None:
        ensure_reserve(files.store, files.cluster_id, self._manifest_bytes)
        batches = local_log.bytes_of(source.records)
        size, _ = sound_part(batches, source.first_offset)
        if not size:
            raise CorruptRecordError("a batch is damaged")
        footer = describe_batches(
            batches,
            size,
            first_offset=source.first_offset,
            archive_start=self._start_offset,
            aborted=source.aborted,
            epochs=self._epochs,
        )
        if footer.end_offset > self.bound_offset:
            raise CorruptRecordError("the offset of a batch is damaged")
        row, content = footer.row(self._claim, self._now_ms), encode_object(batches, footer)
        del batches
        files.store.write(files.key_of(row.name), content)
        self._producers.add(content, footer)
        self._hints += hints_of(content, footer)
        self.rows.append(row)
        self.end_offset, self._last_batch = footer.end_offset, footer.last_batch

    def added_to(self, manifest: Manifest) -> Manifest:
        """The end has moved if an earlier attempt has succeeded, or if DeleteRecords has passed it."""
        if not self.first_offset <= manifest.end_offset < self.end_offset:
            return manifest
        first, *others = (row for row in self.rows if row.end_offset > manifest.end_offset)
        rows = [first._replace(first_offset=manifest.end_offset), *others]
        return manifest.with_rows(rows, self._epochs, self._last_batch, self._producers.encode(), self._hints)


async def upload(archive: Archive) -> bool:
    """Takes one turn. True if the archive has grown. Raises KafkaError."""
    if await _next_source(archive, archive.require_outline().end_offset, upload_bound(archive)) is None:
        return False
    work = Upload(archive, await archive.confirm())
    backlog_bytes = sum(segment.size for segment in archive.log.segments.starting_from(work.first_offset))
    try:
        async with archive.shared.upload_turns.take(backlog_bytes):
            work.begin(archive)
            await _write_objects(archive, work)
    except KafkaError:
        if not work.rows:
            raise  # Otherwise the written objects are kept, and the next turn meets the error again.
    finally:
        archive.has_objects_to_delete |= archive.start_offset > work.first_offset
    if work.rows:
        await local_log.flush(archive)
        await archive.change(work.added_to)
    return bool(work.rows)


async def _write_objects(archive: Archive, work: Upload) -> None:
    while not work.is_complete and (source := await _next_source(archive, work.end_offset, work.bound_offset)):
        try:
            await archive.files.run(partial(work.write, source), archive.shared.calls.uploader)
        except StoreError:
            raise
        except (CorruptRecordError, KafkaStorageError) as error:
            raise _on_damage(archive, source.first_offset, error) from None
        archive.shared.traffic.uploaded_bytes += work.rows[-1].size
        await _keep_to_rate(archive, work.rows[-1].size)


async def _next_source(archive: Archive, offset: int, bound_offset: int) -> Source | None:
    def read(wait: bool) -> Source | None:
        log = archive.log
        if not log.log_start_offset <= offset < bound_offset:
            return None
        found = log.read(offset, OBJECT_BYTES, TXN_COMMITTED, wait=wait)
        segment = log.segments.floor(bound_offset)
        size = found.size if found.segment_base_offset < bound_offset else 0  # Compaction may have left a gap.
        if segment is not None and segment.base_offset == found.segment_base_offset:
            size = min(size, local_log.position_of(log, bound_offset, wait) - found.position)
        if size <= 0:
            return None
        if size < found.size:
            found = log.read(offset, size, TXN_COMMITTED, wait=wait)
        aborted = found.aborted_transactions or ()
        return Source(offset, found.records, [Aborted(a.producer_id, a.first_offset, a.last_offset) for a in aborted])

    try:
        return await local_log.when_cached(archive, read)
    except local_log.DAMAGE as error:
        raise _on_damage(archive, offset, error) from None


def _on_damage(archive: Archive, offset: int, error: KafkaError) -> CorruptRecordError:
    """The healer copies the records from another replica, if there is one."""
    if archive.log.damage_at(offset) is None:
        archive.log.request_check(offset)
    advice = "if no replica has an intact copy, run `kstore log repair`"
    return CorruptRecordError(f"uploads wait at offset {offset} of the local log: {error}; {advice}")


async def _keep_to_rate(archive: Archive, size: int) -> None:
    """Pauses for at most a second at a time, because the rate may change."""
    while size > 0 and (rate := archive.context.config.value(RATE_KEY)) < LONG_MAX:
        await sleep(min(size, rate) / rate)
        size -= rate
