"""The producer table of a manifest: the epoch and the last batch of each producer at the end of the archive.

A replica that has copied only the tail needs it to recognize the retry of a released batch (rule keep-producers). The
table has the format of a producer snapshot, and an empty one has no bytes.
"""

from collections.abc import Mapping

from kstore._native.log.blocks import replay_sequences
from kstore._native.log.producers import ProducerEntry, ProducerStateCore
from kstore.log.producers.producer_snapshots import CorruptSnapshotError, decode_snapshot, encode_snapshot
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.objects import Footer


class ProducerTable:
    def __init__(self, stored: bytes, *, now_ms: int, expiration_ms: int) -> None:
        """Leaves out the producers that have expired. Raises DamagedArchiveError."""
        self._now_ms = now_ms
        self._state = ProducerStateCore()
        try:
            entries = decode_snapshot(stored) if stored else []
        except CorruptSnapshotError as error:
            raise DamagedArchiveError(f"the producer table of the manifest is damaged: {error}") from None
        for entry in entries:
            if now_ms < entry.last_timestamp + expiration_ms:
                entry.current_txn_first_offset = -1
                self._state.put(entry)

    def add(self, batches: bytes, footer: Footer) -> None:
        for block in footer.blocks:  # Other threads get the GIL between two blocks.
            replay_sequences(self._state, batches, block.position, block.position + block.size, self._now_ms)

    def encode(self) -> bytes:
        entries = list(self._state.producers.values())
        return encode_snapshot(entries) if entries else b""

    def copy_missing_to(self, state: ProducerStateCore) -> None:
        """Adds the producers of which `state` knows neither a batch nor a higher epoch."""
        for entry in self._state.producers.values():
            known = state.producers.get(entry.producer_id)
            if known is None:
                state.put(entry)
            elif not known.batches and known.epoch <= entry.epoch:
                known.set_epoch(entry.epoch)
                known.batches = entry.batches


def has_batch_of(producers: Mapping[int, ProducerEntry], producer_id: int) -> bool:
    return producer_id in producers and bool(producers[producer_id].batches)
