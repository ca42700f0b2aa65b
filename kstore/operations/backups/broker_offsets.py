"""Asks a running broker for snapshot offsets. `server/backends/standalone/snapshot_offsets.py` has the protocol."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from time import monotonic, sleep

from kstore._native.system.byte_locks import SHARED, UNLOCKED, locked_range, try_lock
from kstore.errors import BackupError
from kstore.log.dirs.dir_lock import is_locked
from kstore.log.file_table import META_PROPERTIES
from kstore.operations.backups.pins import PATIENCE_S, PAUSE_S, ChangedError
from kstore.server.backends.standalone.snapshot_offsets import (
    ANSWERING_BYTE,
    LONGEST_HOLD_MS,
    SnapshotOffsets,
    read_snapshot_offsets,
)


class SnapshotClient:
    def __init__(self, directory: str, descriptor: int) -> None:
        self._directory = directory
        self._descriptor = descriptor
        self._start, self._length = ANSWERING_BYTE + 1 + int.from_bytes(os.urandom(7)), 0
        self._asked_s = 0.0

    @property
    def has_broker(self) -> bool:
        return is_locked(self._directory) and locked_range(self._descriptor, ANSWERING_BYTE, 1) is not None

    def take(self) -> SnapshotOffsets:
        self._length += 1
        self._asked_s = monotonic()
        request, deadline = (self._start, self._length), self._asked_s + PATIENCE_S
        try_lock(self._descriptor, SHARED, *request)
        while (offsets := read_snapshot_offsets(self._directory)) is None or offsets.request != request:
            if not self.has_broker:
                raise ChangedError(f"the broker on {self._directory} has stopped")
            if monotonic() > deadline:
                raise BackupError(f"the broker on {self._directory} has not answered for {PATIENCE_S:.0f} s")
            sleep(PAUSE_S)
        return offsets

    def confirm(self, offsets: SnapshotOffsets) -> None:
        """Raises ChangedError unless the broker has kept the segments since it took the offsets."""
        # The file stays after the deadline if the broker cannot delete it.
        is_expired = (monotonic() - self._asked_s) * 1000 >= LONGEST_HOLD_MS
        if is_expired or not self.has_broker or read_snapshot_offsets(self._directory) != offsets:
            raise ChangedError(f"the broker on {self._directory} has withdrawn its snapshot offsets")


@contextmanager
def broker_of(directory: str | None) -> Iterator[SnapshotClient | None]:
    """None if no broker answers in the directory of the metadata log. The end of the block ends its hold."""
    if directory is None:
        yield None
        return
    with open(os.path.join(directory, META_PROPERTIES), "rb") as file:
        client = SnapshotClient(directory, file.fileno())
        try:
            yield client if client.has_broker else None
        finally:
            try_lock(file.fileno(), UNLOCKED)
