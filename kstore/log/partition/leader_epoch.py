"""Leader epoch cache of one partition: the start offset of each leader epoch.

Entries increase in both epoch and start offset. Followers use it to find where to truncate (KIP-101, KIP-279;
LeaderEpochFileCache.java; rules epoch-before-recovery-point, divergence-check and truncation-point).

    0            version of leader-epoch-checkpoint
    2            number of entries
    0 0          epoch, start offset
    3 1042
"""

import logging
from functools import lru_cache
from typing import NamedTuple, Protocol

from kstore._native.log.fields import LeaderEpochCacheCore
from kstore.log.file_table import LEADER_EPOCH_CHECKPOINT
from kstore.log.storage.checkpoint_file import INT_MAX, format_entries, parse_entries, parse_numbers
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Header
from kstore.model import LONG_MAX

UNDEFINED_EPOCH = -1
UNDEFINED_EPOCH_OFFSET = -1

logger = logging.getLogger(__name__)


class EpochEntry(NamedTuple):
    epoch: int
    start_offset: int


class EpochEndOffset(NamedTuple):
    """End offset of `epoch`. Both are -1 if it is unknown."""

    epoch: int
    end_offset: int


UNDEFINED = EpochEndOffset(UNDEFINED_EPOCH, UNDEFINED_EPOCH_OFFSET)


class EpochDirectory(Protocol):
    """Reads and replaces the cache's file."""

    def read_file(self, name: str) -> bytes | None: ...

    def replace_file(self, name: str, content: bytes, *, sync: bool = True) -> None: ...


@lru_cache
def _parse(content: bytes) -> list[EpochEntry]:
    """The epochs in a file. Most partitions of a broker have the same ones, so they share the list."""
    entries: list[EpochEntry] = []
    for line in parse_entries(content, LEADER_EPOCH_CHECKPOINT):
        epoch, start_offset = parse_numbers(line, (INT_MAX, LONG_MAX), LEADER_EPOCH_CHECKPOINT)
        entries = _with_entry(entries, EpochEntry(epoch, start_offset))
    return entries


def _with_entry(entries: list[EpochEntry], entry: EpochEntry) -> list[EpochEntry]:
    """`entries` with a later one. The same list if that changes nothing."""
    epoch, start_offset = entry
    if entries and entries[-1].epoch == epoch and entries[-1].start_offset <= start_offset:
        return entries
    # Drop entries that are not below the new one, because their records were truncated (rule truncation-point).
    kept = len(entries)
    while kept and (entries[kept - 1].epoch >= epoch or entries[kept - 1].start_offset >= start_offset):
        kept -= 1
    removed = entries[kept:]
    if len(removed) > 1 or (removed and removed[0].start_offset != start_offset):
        logger.warning("leader epoch %d at offset %d replaces conflicting epochs %s", epoch, start_offset, removed)
    return [*entries[:kept], entry]


def _below(entries: list[EpochEntry], end_offset: int) -> list[EpochEntry]:
    return [entry for entry in entries if entry.start_offset < end_offset]


def _has_same_epochs(stored: list[EpochEntry], entries: list[EpochEntry]) -> bool:
    """True if `stored` is equal to `entries`, which is not empty, or becomes so when its start is moved forward."""
    return (
        bool(stored) and stored[0].epoch == entries[0].epoch and stored[0] <= entries[0] and stored[1:] == entries[1:]
    )


def _format(entries: list[EpochEntry]) -> bytes:
    return format_entries(f"{epoch} {start_offset}" for epoch, start_offset in entries)


class EpochWrite:
    """A replacement of the file. Any thread may run it, but only one at a time for each cache."""

    __slots__ = ("_cache", "entries", "version")

    def __init__(self, cache: LeaderEpochCache, entries: list[EpochEntry], version: int) -> None:
        self._cache = cache
        self.entries = entries
        self.version = version

    def run(self) -> None:
        """Writes the file, unless this or a later version was written. Raises OSError."""
        cache = self._cache
        if self.version > cache._written_version:
            cache._directory.replace_file(LEADER_EPOCH_CHECKPOINT, _format(self.entries))
            cache._written_version = self.version


class LeaderEpochCache(LeaderEpochCacheCore):
    """The start offset of each leader epoch. `latest_epoch` is -1 if no epoch is known.

    Changes stay in memory until a write. Recovery adds the epochs of the records above the recovery point, so a new
    epoch must be written only before the recovery point passes its first record (rule epoch-before-recovery-point).
    But recovery does not remove an entry whose records were truncated and replaced by others. So such an entry must
    leave the file before the next append (rule no-stale-epoch).

    `dirty` is true if the file must be written. It is false again after a change that was undone: loading an empty log
    removes its epoch, and the leader adds it again.
    """

    __slots__ = (
        "_directory",
        "_is_durable",
        "_stored",
        "_version",
        "_writes",
        "_written_version",
        "dirty",
        "entries",
    )

    def __init__(self, directory: EpochDirectory) -> None:
        self._directory = directory
        self.entries: list[EpochEntry] = []
        self.latest_epoch = UNDEFINED_EPOCH
        self.dirty = False
        # Content of the file. `_is_durable` is true if it is known to be fsynced.
        self._stored = self.entries
        self._is_durable = False
        # Writes that have begun since then. After a crash the file may have the content of any of them.
        self._writes: tuple[EpochWrite, ...] = ()
        self._version = self._written_version = 0

    def load(self, *, is_durable: bool = False) -> None:
        """Reads the file. Raises CorruptCheckpointError, OSError."""
        self._set(_parse(self._directory.read_file(LEADER_EPOCH_CHECKPOINT) or b""))
        self._on_stored(is_durable=is_durable)

    def assign(self, epoch: int, start_offset: int) -> bool:
        """Records that `epoch` starts at `start_offset`. True if anything changed."""
        if epoch < 0 or start_offset < 0:
            raise ValueError(f"invalid leader epoch {epoch} at offset {start_offset}")
        entries = _with_entry(self.entries, EpochEntry(epoch, start_offset))
        if entries is self.entries:
            return False
        self._set(entries)
        return True

    def replace_entries(self, entries: list[EpochEntry]) -> bool:
        """Takes the epochs of another log with the same records. True if anything changed."""
        if self.entries == entries:
            return False
        self._set(list(entries))
        return True

    def flush(self) -> None:
        """Writes the changes to the file in this thread. For the loading of a log. Raises OSError."""
        if self.dirty:
            self._directory.replace_file(LEADER_EPOCH_CHECKPOINT, _format(self.entries))
            self._on_stored(is_durable=True)

    def flush_if_space(self) -> None:
        """As `flush`, but a full disk leaves the changes to the next write, so that the log can be read."""
        try:
            self.flush()
        except OSError as error:
            if error.errno not in NO_SPACE:
                raise

    def begin_write(self, log_end_offset: int, *, is_stale: bool = False) -> EpochWrite | None:
        """A write of the epochs that have records. None if the file has them, unless it `is_stale`.

        A moved log start alone is not written, because loading the log moves it again.
        """
        if not self.dirty and not self._writes and not is_stale:
            return None
        entries = _below(self.entries, log_end_offset)
        if not is_stale and (not entries or all(_has_same_epochs(each, entries) for each in self._contents())):
            return None
        return self._begin(entries)

    def begin_last_write(self, log_end_offset: int) -> EpochWrite | None:
        """The write before the log is closed, if one is needed."""
        return self._begin(self.entries) if self.has_changed_below(log_end_offset) else None

    def _begin(self, entries: list[EpochEntry]) -> EpochWrite:
        if not self._writes or self._writes[-1].entries != entries:
            self._version += 1
            self._writes += (EpochWrite(self, entries, self._version),)
        return self._writes[-1]

    def complete_write(self, write: EpochWrite) -> None:
        """Takes note of a write that has run without an error."""
        if write in self._writes:
            self._writes = self._writes[self._writes.index(write) + 1 :]
            self._stored, self._is_durable = write.entries, True
            self._set(self.entries)

    def _contents(self) -> list[list[EpochEntry]]:
        """All contents that the file may have after a crash."""
        return [self._stored, *(write.entries for write in self._writes)]

    def may_start_below(self, offset: int) -> bool:
        """True if the file may have a log start below `offset` after a crash."""
        return any(each[0].start_offset < offset for each in self._contents() if each)

    def has_stale_entries(self, log_end_offset: int) -> bool:
        """True if the file may have an entry that contradicts records of the latest epoch at the log end."""
        if not self.dirty and not self._writes:
            return False
        return any(
            each[-1].epoch > self.latest_epoch
            or (each[-1].start_offset >= log_end_offset and each[-1] != self.entries[-1])
            for each in self._contents()
            if each
        )

    def has_changed_below(self, log_end_offset: int) -> bool:
        """True if the file lacks a change that matters to the next start.

        Loading the log removes epochs without records, which start at the log end. One that starts after the end is
        left from a truncation, and would look like a sign of lost records.
        """
        if not self.dirty and not self._writes:
            return False
        entries = _below(self.entries, log_end_offset)
        return any(
            [entry for entry in each if entry.start_offset != log_end_offset] != entries for each in self._contents()
        )

    def _on_stored(self, *, is_durable: bool) -> None:
        self._stored = self.entries
        self._is_durable = is_durable
        self.dirty = False

    def _set(self, entries: list[EpochEntry]) -> None:
        is_stored = entries == self._stored
        # Share the stored list if it is equal. That is safe, because no list is changed in place.
        self.entries = entries = self._stored if is_stored else entries
        self.dirty = not (is_stored and self._is_durable)
        self.latest_epoch = entries[-1].epoch if entries else UNDEFINED_EPOCH

    def truncate_from_end(self, end_offset: int) -> None:
        """Removes epochs that start at `end_offset` or later."""
        kept = [entry for entry in self.entries if entry.start_offset < end_offset]
        if end_offset >= 0 and len(kept) < len(self.entries):
            self._set(kept)

    def truncate_from_start(self, start_offset: int) -> None:
        """Removes epochs that ended at `start_offset` or before. The epoch of `start_offset` now starts there."""
        entries, count = self.entries, 0
        while count < len(entries) and entries[count].start_offset <= start_offset:
            count += 1
        if count > 1 or (count and entries[0].start_offset < start_offset):
            self._set([EpochEntry(entries[count - 1].epoch, start_offset), *entries[count:]])

    def clear(self) -> None:
        if self.entries:
            self._set([])

    def end_offset_for(self, epoch: int, log_end_offset: int) -> EpochEndOffset:
        """The largest epoch not above `epoch`, and its end offset.

        For an epoch below all known ones: (`epoch`, start of the first known epoch), because older records are deleted
        and a follower must start there. For one above the latest: UNDEFINED.
        """
        if epoch == UNDEFINED_EPOCH:
            return UNDEFINED
        if epoch == self.latest_epoch:
            return EpochEndOffset(epoch, log_end_offset)
        floor = UNDEFINED_EPOCH
        for entry in self.entries:
            if entry.epoch > epoch:
                return EpochEndOffset(epoch if floor == UNDEFINED_EPOCH else floor, entry.start_offset)
            floor = entry.epoch
        return UNDEFINED


class FoundEpochs:
    """Adds the epochs of stored batches to a cache. One that only a single batch has, before a lower one, is damage."""

    def __init__(self, cache: LeaderEpochCache) -> None:
        self._cache = cache
        # The entries before the last batch, if it has begun an epoch.
        self._before: list[EpochEntry] | None = None

    @property
    def max_known_epoch(self) -> int:
        """`add` would ignore a batch with this epoch or a lower one. A new epoch needs a look at the next batch."""
        return self._cache.latest_epoch if self._before is None else -LONG_MAX

    def add(self, batch: Header) -> None:
        cache, before, epoch = self._cache, self._before, batch.partition_leader_epoch
        self._before = None
        if before is not None and epoch < cache.latest_epoch:
            cache.replace_entries(before)
        if epoch > cache.latest_epoch:
            self._before = cache.entries
            cache.assign(epoch, batch.base_offset)
