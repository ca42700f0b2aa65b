"""Finds the objects beyond the end of a manifest. Everything here raises StoreError and DamagedArchiveError.

A copy of a store may have an outdated manifest. An unfinished upload looks the same, and its records are stable too.
"""

import time

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.background import map_ahead
from kstore.remote import rebuilding
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.names import MANIFEST, ObjectName


def find_later_objects(files: ArchiveFiles, manifest: Manifest) -> dict[ObjectName, int]:
    """Their sizes. There are none if the manifest has changed since it was read, because a leader keeps it current."""
    sizes = files.object_sizes()
    later = rebuilding.later_objects(manifest, sizes)
    if not later or (stored := files.read_manifest()) is None or stored.manifest.write_id != manifest.write_id:
        return {}
    return {name: sizes[name] for name in later}


def inspect_object(files: ArchiveFiles, name: ObjectName, size: int, now_ms: int) -> rebuilding.FoundObject:
    footer = files.find_footer(name, size)
    return rebuilding.FoundObject(footer.row(name.claim, now_ms), footer)


def with_later_objects(files: ArchiveFiles, manifest: Manifest) -> Manifest:
    """Adds their rows, without changing the store. Returns `manifest` itself if there are none."""
    if not (sizes := find_later_objects(files, manifest)):
        return manifest

    def inspect(name: ObjectName) -> rebuilding.FoundObject:
        return inspect_object(files, name, sizes[name], time.time_ns() // 1_000_000)

    if (extended := rebuilding.extended(manifest, dict(zip(sizes, map_ahead(inspect, sizes), strict=True)))) is None:
        address = files.address_of(MANIFEST)
        raise DamagedArchiveError(f"{address}: the manifest is outdated, and the later objects do not continue it")
    return extended
