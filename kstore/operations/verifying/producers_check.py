"""Checks the producers of a partition: sequences and producer snapshots.

The batches of an idempotent producer have consecutive sequences, so a repeated sequence means that a batch is in the
log twice (KIP-98).
"""

import os
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch
from kstore._native.log.producers import ProducerEntry
from kstore.model import GROUPS_TOPIC, MAX_SEQUENCE
from kstore.operations.verifying.findings import Findings

# Memory is limited to this many producers. The ones with the oldest batches are dropped first.
MAX_PRODUCERS = 500_000


class LastBatch(NamedTuple):
    epoch: int
    last_sequence: int
    last_offset: int


class ProducersCheck:
    """The producers of one partition."""

    def __init__(self, findings: Findings) -> None:
        self._findings = findings
        self._last: dict[int, LastBatch] = {}
        # True if batches are missing at the beginning or because of damage, so that a transaction may be incomplete.
        self.has_gaps = False

    def batch(self, file: str, position: int, batch: RecordBatch) -> None:
        """Checks the sequence of a valid batch with a producer id.

        Raises KafkaError for a damaged marker.
        """
        if batch.is_control:
            batch.control_record()
            return
        producer_id = batch.producer_id
        if batch.base_sequence < 0:
            return
        last = self._last.pop(producer_id, None)
        if last is not None and last.epoch == batch.producer_epoch:
            self._sequence(file, position, batch, last)
        if len(self._last) >= MAX_PRODUCERS:
            del self._last[next(iter(self._last))]
        self._last[producer_id] = LastBatch(batch.producer_epoch, batch.last_sequence, batch.last_offset)

    def _sequence(self, file: str, position: int, batch: RecordBatch, last: LastBatch) -> None:
        expected = 0 if last.last_sequence == MAX_SEQUENCE else last.last_sequence + 1
        behind = expected - batch.base_sequence
        if not 0 < behind <= MAX_SEQUENCE // 2:
            return
        what = (
            f"producer {batch.producer_id} epoch {batch.producer_epoch}: sequence {batch.base_sequence} at offset"
            f" {batch.base_offset} comes after {last.last_sequence} at offset {last.last_offset}"
        )
        if batch.base_sequence == 0:
            if _is_of_groups(file):  # The coordinator writes the offsets of each transaction with this sequence.
                return
            # Report only a note, because a producer whose state has expired starts with sequence 0 again, before
            # KIP-360 in the same epoch.
            self._findings.note(
                file, "sequence", f"{what}: the producer started again, or the batch is in the log twice", position
            )
        else:
            self._findings.damaged(file, "duplicate", f"{what}: the batch is in the log twice", position)

    def check_snapshot(self, file: str, offset: int, entries: list[ProducerEntry], *, is_compacted: bool) -> None:
        """Compares a snapshot at the current offset with the batches before it."""
        for entry in entries:
            last = self._last.get(entry.producer_id)
            if last is None or not entry.batches or entry.epoch != last.epoch:
                continue
            said = LastBatch(entry.epoch, entry.last_sequence, entry.last_offset)
            lags = said.last_offset < last.last_offset
            if said != last and (lags or not (is_compacted or self.has_gaps)):
                self._findings.damaged(
                    file,
                    "snapshot",
                    f"producer {entry.producer_id} ended with sequence {said.last_sequence} at offset"
                    f" {said.last_offset} in the snapshot, with {last.last_sequence} at {last.last_offset} in the log;"
                    " delete the file while no broker is running",
                )


def _is_of_groups(file: str) -> bool:
    return os.path.basename(os.path.dirname(file)).rpartition("-")[0] == GROUPS_TOPIC
