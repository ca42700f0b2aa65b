"""The manifests that a process has read or written last.

An entry only saves the download. Each use asks the store whether its version is still the current one.
"""

from collections import OrderedDict
from contextlib import suppress
from typing import NamedTuple

from kstore.remote.manifest import Manifest

MAX_BYTES = 32 << 20
MAX_COUNT = 256


class StoredManifest(NamedTuple):
    manifest: Manifest
    version: str


class ManifestCache:
    """It keeps the last manifest whatever its size. Each change is one operation of a dict, so it needs no lock."""

    def __init__(self) -> None:
        self._entries: OrderedDict[str, tuple[StoredManifest, int]] = OrderedDict()

    def find(self, key: str) -> StoredManifest | None:
        stored, _ = self._entries.get(key, (None, 0))
        return stored

    def add(self, key: str, stored: StoredManifest) -> None:
        self._entries.pop(key, None)
        if not stored.version:
            return
        excess = stored.manifest.table_bytes + sum(size for _, size in list(self._entries.values())) - MAX_BYTES
        with suppress(KeyError):
            while excess > 0 or len(self._entries) >= MAX_COUNT:
                _, (_, size) = self._entries.popitem(last=False)
                excess -= size
        self._entries[key] = stored, stored.manifest.table_bytes
