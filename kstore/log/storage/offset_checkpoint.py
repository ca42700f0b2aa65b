"""One checkpoint file of a log directory, with one offset for each partition.

An offset in the file is never above the true one, even if the machine crashes at any time. Therefore an entry is
lowered before the log is truncated, and removed before another log gets the same name. (Kafka writes the file after the
truncation, in LogManager.truncateTo.)

Threads may be replacing the file at that time. So the owner looks at all contents that the file may get, and needs no
lock, for which it would wait as long as an fsync takes.
"""

import os
from collections.abc import Mapping, Sequence
from threading import Lock

from kstore.log.storage.checkpoint_file import has_checksum, read_offsets, write_offsets
from kstore.model import TopicPartition

# More pending replacements are merged, because a full disk may refuse them for a long time.
MAX_PENDING = 8


class OffsetCheckpoint:
    """A checkpoint file with one offset per partition. `offsets` is the content of the file. Only one thread uses the
    object, but any thread may call `Replacement.run`.

    Each replacement has a version. Only the latest one is written, so many partitions share one write.
    """

    __slots__ = (
        "_is_known",
        "_lock",
        "_pending",
        "_version",
        "_written_version",
        "current_round",
        "has_checksum",
        "name",
        "offsets",
        "path",
    )

    def __init__(self, directory: str, name: str) -> None:
        self.name = name
        self.path = os.path.join(directory, name)
        self.offsets: Mapping[TopicPartition, int] = {}
        # True if the file had kstore's checksum when it was last read or written.
        self.has_checksum = False
        # Replacements that may not be written yet, the latest one last.
        self._pending: tuple[Replacement, ...] = ()
        # False until the file was read or written, because `offsets` may differ from it.
        self._is_known = False
        self._version = self._written_version = 0
        self._lock = Lock()
        # The `change_round` of the log directory in which the file was found to be up to date, or 0.
        self.current_round = 0

    def read(self) -> Mapping[TopicPartition, int]:
        """Reads the file and returns its offsets. Raises CorruptCheckpointError, OSError."""
        self.offsets = read_offsets(self.path)
        self.has_checksum = has_checksum(self.path)
        self._is_known = True
        return self.offsets

    def distrust(self) -> None:
        """Makes the next checkpoint replace the file, because it is damaged."""
        self._is_known = False
        self.current_round = 0

    def _contents(self) -> list[Mapping[TopicPartition, int]]:
        """All contents that the file may have now or later, the latest one last."""
        # The version is read first, because a thread sets it after `offsets`.
        written_version = self._written_version
        if written_version == self._version:
            self._pending = ()
            return [self.offsets]
        self._pending = tuple(each for each in self._pending if each.version > written_version)
        return [self.offsets, *(each.offsets for each in self._pending)]

    def is_equal_to(self, offsets: Mapping[TopicPartition, int]) -> bool:
        return self._is_known and all(each == offsets for each in self._contents())

    def has_entry(self, topic_partition: TopicPartition) -> bool:
        """True if the file has an entry for a partition, or may get one from a pending replacement."""
        return self.has_any_entry([topic_partition])

    def has_any_entry(self, keys: Sequence[TopicPartition]) -> bool:
        return any(key in each for each in self._contents() for key in keys)

    def begin_replacement(self, offsets: Mapping[TopicPartition, int]) -> Replacement:
        """A replacement of the file, for another thread. The caller must not change `offsets` afterwards."""
        self.current_round = 0
        contents = self._contents()
        if self._pending and contents[-1] == offsets:
            return self._pending[-1]
        self._version += 1
        replacement = Replacement(self, offsets, self._version)
        if len(self._pending) >= MAX_PENDING:
            # No thread starts to write these any more, so only their highest offsets matter.
            highest: dict[TopicPartition, int] = {}
            for each in contents[1:]:
                highest |= {key: offset for key, offset in each.items() if offset >= highest.get(key, 0)}
            self._pending = (Replacement(self, highest, self._version - 1), replacement)
        else:
            self._pending += (replacement,)
        return replacement

    def begin_update(self, offsets: Mapping[TopicPartition, int]) -> Replacement:
        """A replacement that changes only these entries."""
        return self.begin_replacement({**self._contents()[-1], **offsets})

    def begin_lowering(self, topic_partition: TopicPartition, offset: int) -> Replacement | None:
        """A replacement after which the entry of a partition is not above `offset`. None if that is certain already."""
        contents = self._contents()
        if all(each.get(topic_partition, 0) <= offset for each in contents):
            return None
        latest = contents[-1]
        is_low = latest.get(topic_partition, 0) <= offset
        return self.begin_replacement(latest if is_low else {**latest, topic_partition: offset})

    def write(self, offsets: Mapping[TopicPartition, int]) -> None:
        """Replaces the file in this thread. Raises OSError."""
        self.begin_replacement(offsets).run()

    def _write_latest(self, version: int) -> None:
        with self._lock:
            if version > self._written_version:
                latest = self._pending[-1]
                self.has_checksum = write_offsets(self.path, latest.offsets)
                self.offsets = latest.offsets
                self._is_known = True
                self._written_version = latest.version


class Replacement:
    __slots__ = ("checkpoint", "offsets", "version")

    def __init__(self, checkpoint: OffsetCheckpoint, offsets: Mapping[TopicPartition, int], version: int) -> None:
        self.checkpoint = checkpoint
        self.offsets = offsets
        self.version = version

    def run(self) -> None:
        """Returns when the file has this content or a later one; may run in any thread. Raises OSError."""
        self.checkpoint._write_latest(self.version)
