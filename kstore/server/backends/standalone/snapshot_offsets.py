"""*Snapshot offsets* are those of all logs of a standalone broker at one moment, so that a backup has whole
transactions.

A backup writes nothing into its source. It talks by shared locks on the `meta.properties` beside the metadata log:

    byte 0          the broker answers requests
    other bytes     a request. The backup chooses its start, and makes it a byte longer for each further snapshot

The broker answers in `.kstore_cut`. It replaces and deletes no segment until the lock ends, because a compaction could
remove records of the snapshot in favour of later ones. A restore then equals a kill at the moment of the snapshot.
"""

import os
from collections.abc import Mapping, Sequence
from contextlib import suppress
from io import FileIO
from typing import NamedTuple

from kstore._native.system.byte_locks import SHARED, UNLOCKED, locked_range, try_lock
from kstore.cluster.image import ClusterImage
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import META_PROPERTIES, SNAPSHOT_OFFSETS_FILE
from kstore.log.storage.checkpoint_file import read_file, replace_file
from kstore.log.storage.log_dir import LogDir

ANSWERING_BYTE = 0
# A backup that is stopped holds the segments for so long. Its snapshot is withdrawn then.
LONGEST_HOLD_MS = 120_000
# Backups that follow each other without a pause let retention and compaction work after this time.
LONGEST_SERIES_MS = 5000

Request = tuple[int, int]


class SnapshotOffsets(NamedTuple):
    request: Request
    # By the names of the partitions.
    start_offsets: dict[str, int]
    end_offsets: dict[str, int]
    # The backup has to sync the records from these offsets on.
    durable_offsets: Mapping[str, int] = {}
    # The metadata log up to this offset has exactly the topics of the snapshot. Their ids are hexadecimal.
    metadata_end: int | None = None
    topic_ids: Mapping[str, str] = {}
    # The partitions that the broker does not serve.
    offline: Sequence[str] = ()


def read_snapshot_offsets(directory: str) -> SnapshotOffsets | None:
    import json

    with suppress(ValueError, TypeError):
        (start, length), *offsets = json.loads(read_file(os.path.join(directory, SNAPSHOT_OFFSETS_FILE)) or b"")
        return SnapshotOffsets((start, length), *offsets)
    return None


class SnapshotService:
    """The broker's side. The owner of the logs calls `poll`, any thread then `write`, and the owner `on_written`."""

    def __init__(self, logs: LogManager, metadata_dir: LogDir) -> None:
        """Raises OSError."""
        self._logs = logs
        self._metadata_dir = metadata_dir
        self._path = os.path.join(metadata_dir.path, SNAPSHOT_OFFSETS_FILE)
        self._request: Request | None = None
        self._offsets: SnapshotOffsets | None = None
        self._deadline_ms = self._held_since_ms = 0
        self._expired: list[Request] = []
        self._is_written = False
        self.write()
        self._file = FileIO(os.path.join(metadata_dir.path, META_PROPERTIES))
        self._has_locks = False
        with suppress(OSError):
            self._has_locks = try_lock(self._file.fileno(), SHARED, ANSWERING_BYTE, 1)

    def poll(self, monotonic_ms: int, image: ClusterImage) -> bool:
        """Takes or withdraws a snapshot. True if its file has to change. No change of `image` may be under way."""
        if not self._has_locks:
            return False
        if self._request is not None and monotonic_ms >= self._deadline_ms:
            self._expired.append(self._request)
            self._request = None
        known = self._request
        self._request = known and locked_range(self._file.fileno(), *known)
        if self._offsets is None:
            self._held_since_ms = monotonic_ms
        if self._request is None and monotonic_ms - self._held_since_ms < LONGEST_SERIES_MS:
            self._request = self._find_request()
        if self._request is not None and self._request != known:
            self._keep_segments(True)
            self._offsets, self._deadline_ms = self._take(self._request, image), monotonic_ms + LONGEST_HOLD_MS
            return True
        if self._offsets is not None and self._request is None:
            self._offsets = None
            return True
        return False

    def _take(self, request: Request, image: ClusterImage) -> SnapshotOffsets:
        logs = {str(name): log for name, log in self._logs.logs.items() if log.log_dir.failure is None}
        names = (f"{topic.name}-{number}" for topic in image.topics.values() for number in topic.partitions)
        return SnapshotOffsets(
            request,
            {name: log.log_start_offset for name, log in logs.items()},
            {name: log.log_end_offset for name, log in logs.items()},
            metadata_end=image.offset + 1,
            topic_ids={topic.name: topic.id.hex() for topic in image.topics.values()},
            offline=[name for name in names if name not in logs],
        )

    def note_durable_offsets(self) -> bool:
        """To be called between `poll` and `write`. True if a flush that is under way would raise one of them."""
        if self._offsets is None:
            return False
        logs, ends = {str(name): log for name, log in self._logs.logs.items()}, self._offsets.end_offsets
        self._offsets = self._offsets._replace(durable_offsets={name: log.durable_offset for name, log in logs.items()})
        behind = (log for name, log in logs.items() if log.durable_offset < ends.get(name, 0))
        return any(log.config.flush_messages == 1 for log in behind)

    def _find_request(self) -> Request | None:
        """Searches around the expired requests, because the kernel names only one lock of a range."""
        descriptor, position = self._file.fileno(), ANSWERING_BYTE + 1
        self._expired = sorted(each for each in self._expired if locked_range(descriptor, *each) == each)
        for start, length in self._expired:
            if position < start and (found := locked_range(descriptor, position, start - position)):
                return found
            if not length:  # Another program has locked the rest of the file.
                return None
            position = start + length
        return locked_range(descriptor, position, 0)

    def write(self) -> None:
        """Raises OSError."""
        self._is_written = False
        if self._offsets is not None:
            import json  # not needed at the start

            with self._metadata_dir.space.loan():
                replace_file(self._path, json.dumps(self._offsets).encode(), sync=False)
        elif os.path.exists(self._path):
            os.unlink(self._path)
        self._is_written = True

    def on_written(self) -> None:
        """The hold outlasts the file, so a backup that still finds its snapshot knows that no segment has changed."""
        if not self._is_written:  # Retention may free a full disk before the next poll tries again.
            self._request = self._offsets = None
        self._keep_segments(self._offsets is not None)

    def _keep_segments(self, keeps: bool) -> None:
        for log_dir in self._logs.dirs:
            log_dir.keeps_segments = keeps

    def close(self) -> None:
        self._offsets = None
        with suppress(OSError, ValueError), self._file:
            try_lock(self._file.fileno(), UNLOCKED)  # A forked child may have the file too.
            self.write()
