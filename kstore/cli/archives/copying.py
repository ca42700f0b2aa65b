"""Copies the archives of a topic within their store. A partition's copy is complete when it has a manifest."""

from collections.abc import Sequence

from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.progress import Progress
from kstore.client.stores.archive_files import ArchiveFiles, with_new_write_id
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import ArchivedTopic
from kstore.log.storage.directory import shell_word
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.names import SAVED_SUFFIX, parse_object_name, parse_partition
from kstore.remote.recovery import restored, restored_row
from kstore.remote.rows import Row

# A copy counts with this part of its size, so that eight full objects are copied at a time.
COPY_SHARE = 4


def choose_saved(source: ArchivedTopic, addresses: Sequence[str]) -> dict[int, str]:
    """The names of saved manifests by partition. Each is given as PARTITION/NAME, or with its whole address."""
    chosen: dict[int, str] = {}
    for address in addresses:
        folder, _, name = address.rpartition(f"{source.folder}/")[2].partition("/")
        partition = parse_partition(folder)
        is_saved = parse_object_name(name) is not None and name.partition(".")[1:] == (".", SAVED_SUFFIX[1:])
        if partition is None or not is_saved or source.files(partition).read_manifest(name) is None:
            listing = f"kstore remote list {shell_word(source.store.address)} {source.full_name}"
            raise UsageError(f"{address} is not a saved manifest of {source.name}; `{listing}` shows them")
        if chosen.setdefault(partition, name) != name:
            raise UsageError(f"--manifest names two manifests of partition {partition}")
    return chosen


def copy_archives(source: ArchivedTopic, manifests: Sequence[Manifest], target: ArchivedTopic) -> None:
    """Raises StoreError, DamagedArchiveError."""
    left = {number: each for number, each in enumerate(manifests) if target.files(number).read_version() is None}
    progress = Progress("copying", sum(each.rows.size_in_bytes for each in left.values()), has_bar=True)
    try:
        for number, manifest in left.items():
            copied = _copy_unexpired(source.files(number), manifest, target.files(number), progress)
            target.files(number).swap(with_new_write_id(restored(copied, target.name, len(manifests))), None)
    finally:
        progress.clear()


def _copy_unexpired(source: ArchiveFiles, manifest: Manifest, target: ArchiveFiles, progress: Progress) -> Manifest:
    """Returns what it has copied. The retention of a running source may delete objects before their turn."""
    while True:
        try:
            _copy_objects(source, manifest, target, progress)
        except DamagedArchiveError:
            current = source.require_manifest()
            start_offset = min(current.start_offset, manifest.end_offset)
            if current.is_closed or start_offset <= manifest.start_offset:
                raise
            progress.clear()
            warn(f"{source.folder}: the records below offset {start_offset} were deleted before they were copied")
            manifest = manifest.with_start(start_offset, manifest.last_batch)
        else:
            return manifest


def _copy_objects(source: ArchiveFiles, manifest: Manifest, target: ArchiveFiles, progress: Progress) -> None:
    copied = {key for _, key in target.list_objects()}

    def copy(row: Row) -> int:
        if (key := target.key_of(restored_row(row).name)) not in copied:
            source.read_footer(row)
            source.store.copy(source.key_of(row.name), key)
        target.read_footer(restored_row(row))
        return row.size

    for size in map_ahead(copy, (row for row in manifest.rows if row.has_object), lambda row: row.size // COPY_SHARE):
        progress.advance(size)
