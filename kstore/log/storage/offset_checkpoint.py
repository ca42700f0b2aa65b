"""One checkpoint file of a log directory, with one offset for each partition.

An offset in the file is never above the true one, even if the machine crashes at any time. Therefore an entry is
lowered before the log is truncated, and removed before another log gets the same name. (Kafka writes the file after the
truncation, in LogManager.truncateTo.)

A thread may be replacing the file at that time. `lower` and `write` then wait for it, or cancel it if it has not
started.
"""

import os
from collections.abc import Mapping
from threading import Lock

from kstore.log.storage.checkpoint_file import read_offsets, write_offsets
from kstore.model import TopicPartition


class OffsetCheckpoint:
    """A checkpoint file with one offset per partition. `offsets` is the content of the file. Only one thread uses the
    object, but any thread may call `Replacement.run`.

    Each replacement has a version. Only the latest one is written.
    """

    __slots__ = ("_is_known", "_lock", "_pending", "_version", "name", "offsets", "path")

    def __init__(self, directory: str, name: str) -> None:
        self.name = name
        self.path = os.path.join(directory, name)
        self.offsets: Mapping[TopicPartition, int] = {}
        # Content of a replacement that may not be written yet.
        self._pending: Mapping[TopicPartition, int] = {}
        # False until the file was read or written, because `offsets` may differ from it.
        self._is_known = False
        self._version = 0
        self._lock = Lock()

    def read(self) -> Mapping[TopicPartition, int]:
        """Reads the file and returns its offsets. Raises CorruptCheckpointError, OSError."""
        self.offsets = read_offsets(self.path)
        self._is_known = True
        return self.offsets

    def is_equal_to(self, offsets: Mapping[TopicPartition, int]) -> bool:
        return self._is_known and self.offsets == offsets

    def begin_replacement(self, offsets: Mapping[TopicPartition, int]) -> "Replacement":
        """A replacement of the file, for another thread. The caller must not change `offsets` afterwards."""
        self._version += 1
        self._pending = offsets
        return Replacement(self, offsets, self._version)

    def write(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Replaces the file in this thread. Raises OSError."""
        with self._lock:
            self._replace_now(offsets)

    def lower(self, topic_partition: TopicPartition, offset: int) -> None:
        """Lowers the entry of a partition to `offset` if it is higher. Raises OSError."""
        with self._lock:
            if max(self.offsets.get(topic_partition, 0), self._pending.get(topic_partition, 0)) > offset:
                self._replace_now({**self.offsets, topic_partition: offset})

    def has_entry(self, topic_partition: TopicPartition) -> bool:
        """True if the file has an entry for a partition, or will have one after a pending replacement."""
        # Take the lock to wait for a replacement that is being written. Its entries are in `offsets` then.
        with self._lock:
            return topic_partition in self.offsets or topic_partition in self._pending

    def _replace_now(self, offsets: Mapping[TopicPartition, int]) -> None:
        # The new version cancels pending replacements.
        self._version += 1
        self._pending = {}
        self._replace(offsets)

    def _replace(self, offsets: Mapping[TopicPartition, int]) -> None:
        write_offsets(self.path, offsets)
        self.offsets = offsets
        self._is_known = True

    def _replace_at(self, version: int, offsets: Mapping[TopicPartition, int]) -> None:
        with self._lock:
            if version == self._version:
                self._replace(offsets)


class Replacement:
    __slots__ = ("checkpoint", "offsets", "version")

    def __init__(self, checkpoint: OffsetCheckpoint, offsets: Mapping[TopicPartition, int], version: int) -> None:
        self.checkpoint = checkpoint
        self.offsets = offsets
        self.version = version

    def run(self) -> None:
        """Writes the file unless something newer was written; may run in any thread. Raises OSError."""
        self.checkpoint._replace_at(self.version, self.offsets)
