"""The manifest of an archive that a broker may still be changing."""

import logging
import sys
from threading import RLock
from time import monotonic

from kstore.client.stores.catalog import NO_MANIFEST, ArchivedTopic
from kstore.client.stores.manifest_cache import StoredManifest
from kstore.embedded.archives.downloads import Downloads
from kstore.errors import KafkaError, UnknownTopicOrPartitionError
from kstore.log.checks.epochs import epoch_at
from kstore.remote.manifest import Manifest

# A manifest is read again if it is older than this when a reader needs the bounds of the log.
FRESH_S = 5.0


class CurrentManifest:
    """The methods raise KafkaError."""

    def __init__(self, topic: ArchivedTopic, partition: int, background: Downloads[None]) -> None:
        self._topic, self._partition, self._background = topic, partition, background
        self.last, self._version = topic.stored_manifest(partition)
        if not self.last.write_id:
            logging.getLogger(__name__).warning("%s-%d reads as empty: %s", topic.name, partition, NO_MANIFEST)
        self._background_error: KafkaError | None = None
        # For each cut that was noticed, the offset from which records were removed.
        self.cuts: list[int] = []
        self._read_s = monotonic()
        self._lock = RLock()

    def get(self) -> Manifest:
        """An event loop does not wait for the store, so it sees a new manifest or an error only at a later call."""
        if (now_s := monotonic()) - self._read_s >= FRESH_S:
            if (asyncio := sys.modules.get("asyncio")) is not None and asyncio._get_running_loop() is not None:
                self._background.start((self, int(now_s)), self._reload_in_background)
                if (error := self._background_error) is not None:
                    self._background_error = None
                    raise error
            else:
                self.reload()
        return self.last

    def _reload_in_background(self) -> None:
        try:
            self.reload()
        except KafkaError as error:
            self._background_error = error

    def reload(self) -> None:
        with self._lock:
            old, old_version = self.last, self._version
        new, version = self._topic.stored_manifest(self._partition, StoredManifest(old, old_version))
        if old.write_id and not new.write_id:
            raise UnknownTopicOrPartitionError(f"the archive of {self._topic.name}-{self._partition} was deleted")
        with self._lock:
            if self.last is old:  # Otherwise another thread may have read a later one.
                if (offset := _first_replaced(old, new)) < old.end_offset:
                    self.cuts.append(offset)
                self.last, self._version, self._read_s, self._background_error = new, version, monotonic(), None


def _first_replaced(old: Manifest, new: Manifest) -> int:
    """Records that replace others have another leader epoch. The epochs in and after a hole are not exact."""
    for offset in sorted(entry.start_offset for entry in {*old.epochs} ^ {*new.epochs}):
        is_in_both = all((row := each.rows.find(offset)) and row.has_object for each in (old, new))
        if is_in_both and epoch_at(old.epochs, offset) != epoch_at(new.epochs, offset):
            return offset
    return new.end_offset
