"""Producer state of one partition: epoch, last five batches and open transaction of each producer id.

It finds duplicate batches, refuses sequence gaps and fenced epochs, and gives the first unstable offset and the
entries of the transaction index. It depends only on the records of the log and the time of their append, so it can be
rebuilt from a snapshot and the batches after it (ProducerStateManager.java, ProducerAppendInfo.java, KIP-98, KIP-360;
rules producer-state and last-stable-offset). `_native/log/producers.pyx` checks and adds each batch and marker.
"""

import logging
from bisect import bisect_right

from kstore._native.log.producers import CompletedTxn, OpenTxn, ProducerEntry, ProducerStateCore
from kstore.log.producers.producer_snapshots import (
    CorruptSnapshotError,
    ProducerSnapshots,
    SnapshotDirectory,
    encode_snapshot,
)
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.model import LONG_MAX, TopicPartition

logger = logging.getLogger(__name__)

DEFAULT_EXPIRATION_MS = 24 * 60 * 60 * 1000


class ProducerState(ProducerStateCore):
    """The producers of one partition. `map_end_offset` is the end of the records that the state includes.
    `snapshot_offset` is that offset at the last snapshot.

    Two kinds of transactions hold back the last stable offset: `ongoing` ones, and `unreplicated` ones, which have
    ended but whose marker is not below the high watermark yet (rule last-stable-offset).
    """

    __slots__ = ("_is_incomplete", "expiration_ms", "keeps_first_snapshot", "snapshot_offset", "snapshots")

    def __init__(
        self,
        topic_partition: TopicPartition,
        directory: SnapshotDirectory,
        *,
        expiration_ms: int = DEFAULT_EXPIRATION_MS,
        names: list[str] | None = None,
    ) -> None:
        self.snapshots = ProducerSnapshots(directory, names)
        self.topic_partition = topic_partition
        self.expiration_ms = expiration_ms
        # Keys are first offsets. They increase, because a transaction starts at the log end.
        self.ongoing: dict[int, OpenTxn] = {}
        self.unreplicated: dict[int, OpenTxn] = {}
        self.map_end_offset = 0
        self.snapshot_offset = 0
        # True for a tiered log. The records below its start still exist, so their producers must not be forgotten.
        self.keeps_first_snapshot = False
        self._is_incomplete = False

    def take_incomplete(self) -> bool:
        """True once after the state has begun above offset 0 without a snapshot (rule keep-producers)."""
        was_incomplete, self._is_incomplete = self._is_incomplete, False
        return was_incomplete

    def has_fenced(self, producer_id: int, epoch: int) -> bool:
        """True if the log has a higher epoch of the producer."""
        entry = self.producers.get(producer_id)
        return entry is not None and entry.epoch > epoch

    def is_stored(self, producer_id: int, epoch: int, sequence: int) -> bool:
        """True if the producer has reached `sequence` in this epoch, even if that batch is no longer remembered."""
        entry = self.producers.get(producer_id)
        if entry is None or entry.epoch != epoch or not entry.batches:
            return False
        return sequence <= entry.batches[-1].last_sequence

    # --- transactions ---

    def last_stable_offset_after(self, completed: CompletedTxn) -> int:
        """The first offset of another open transaction, or the offset after the marker. Ignores the high watermark."""
        for txn in self.ongoing.values():
            if txn.producer_id != completed.producer_id:
                return txn.first_offset
        return completed.last_offset + 1

    def aborted_txn(self, completed: CompletedTxn) -> AbortedTxn:
        """The transaction index entry of an aborted transaction."""
        return AbortedTxn(
            completed.producer_id,
            completed.first_offset,
            completed.last_offset,
            self.last_stable_offset_after(completed),
        )

    def on_log_start_offset(self, log_start_offset: int) -> None:
        self.on_high_watermark(log_start_offset)
        self.map_end_offset = max(self.map_end_offset, log_start_offset)
        # The producers of an emptied log need a snapshot, because no batch shows their sequences any more.
        self.snapshot_offset = max(self.snapshots.offsets[-1:], default=0 if self.producers else log_start_offset)

    # --- expiry and truncation ---

    def is_empty(self) -> bool:
        return not self.producers and not self.unreplicated

    def _expiry_ms(self, entry: ProducerEntry) -> int:
        return entry.last_timestamp + self.expiration_ms if entry.current_txn_first_offset < 0 else LONG_MAX

    def _is_expired(self, entry: ProducerEntry, now_ms: int) -> bool:
        return now_ms >= self._expiry_ms(entry)

    def next_expiry_ms(self) -> int:
        """The time at which the first producer expires unless it appends again, or LONG_MAX."""
        return min(map(self._expiry_ms, self.producers.values()), default=LONG_MAX)

    def remove_expired(self, now_ms: int) -> int:
        """Removes producers that were idle for `expiration_ms` and have no open transaction. Returns how many."""
        expired = [entry.producer_id for entry in self.producers.values() if self._is_expired(entry, now_ms)]
        for producer_id in expired:
            self.remove(producer_id)
        return len(expired)

    def truncate_and_reload(self, log_start_offset: int, log_end_offset: int, now_ms: int) -> None:
        """Deletes snapshots outside the log. Loads the latest remaining one, unless the state already ends at the log
        end."""
        for offset in [o for o in self.snapshots.offsets if o > log_end_offset or o < log_start_offset]:
            self.snapshots.delete(offset)
        if log_end_offset == self.map_end_offset:
            self.on_log_start_offset(log_start_offset)
            return
        self._clear()
        self._load_latest_snapshot(log_start_offset, now_ms)

    def truncate_fully_and_start_at(self, offset: int) -> None:
        self._clear()
        for snapshot in list(self.snapshots.offsets):
            self.snapshots.delete(snapshot)
        self.snapshot_offset = 0
        self.map_end_offset = offset
        self._is_incomplete |= self.keeps_first_snapshot and offset > 0

    def _clear(self) -> None:
        self.remove_all()
        self.ongoing.clear()
        self.unreplicated.clear()

    # --- snapshots ---

    def copy_from(self, other: ProducerState) -> None:
        """Copies the state of a log with the same end. Raises OSError.

        It may have producers whose records are deleted. Then a snapshot is written, because loading the log could not
        find them.
        """
        entries = list(other.producers.values())
        is_same = encode_snapshot(list(self.producers.values())) == encode_snapshot(entries)
        self.remove_all()
        for entry in entries:
            self.put(entry)
        self.ongoing = {first: txn.without_position() for first, txn in other.ongoing.items()}
        self.unreplicated = {first: txn.without_position() for first, txn in other.unreplicated.items()}
        if not is_same:
            self.snapshots.write(self.map_end_offset, entries)
            self.snapshot_offset = self.map_end_offset

    def load_before(self, offset: int, log_start_offset: int, now_ms: int) -> None:
        """Loads the latest snapshot that is not above `offset`. Later ones are kept."""
        self._clear()
        self._load_latest_snapshot(log_start_offset, now_ms, offset)

    def _load_latest_snapshot(self, log_start_offset: int, now_ms: int, limit: int = LONG_MAX) -> None:
        while True:
            index = bisect_right(self.snapshots.offsets, limit)
            if not index or self.snapshots.offsets[index - 1] < log_start_offset:
                break
            offset = self.snapshots.offsets[index - 1]
            try:
                entries = self.snapshots.read(offset)
            except CorruptSnapshotError as error:
                logger.warning("%s: ignoring damaged snapshot at offset %d: %s", self.topic_partition, offset, error)
                entries = None
            if entries is None:
                self.snapshots.delete(offset)
                continue
            for entry in entries:
                if not self._is_expired(entry, now_ms):
                    self.put(entry)
            opened = [e for e in self.producers.values() if e.current_txn_first_offset >= 0]
            for entry in sorted(opened, key=lambda e: e.current_txn_first_offset):
                first_offset = entry.current_txn_first_offset
                self.ongoing[first_offset] = OpenTxn(entry.producer_id, first_offset)
            self.map_end_offset = self.snapshot_offset = offset
            return
        self.map_end_offset = self.snapshot_offset = log_start_offset
        self._is_incomplete |= self.keeps_first_snapshot and log_start_offset > 0

    def take_snapshot(self) -> int | None:
        """Writes a snapshot at `map_end_offset` and returns that offset. None if there is one already."""
        offset = self.map_end_offset
        lacks_first = self.keeps_first_snapshot and offset > 0 and not self.snapshots.offsets
        if offset <= self.snapshot_offset and not lacks_first:
            return None
        self.snapshots.write(offset, list(self.producers.values()))
        self.snapshot_offset = offset
        return offset
