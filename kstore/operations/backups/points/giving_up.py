"""Makes readable logs of downloaded files that have damaged extents, and says which offsets are lost.

The intact batches of such an extent stay. Empty batches take the place of the others. A lost batch may have been a
marker, and without it a transaction would share the fate of its producer's next one. So those that are open at a loss
are aborted.
"""

import os
from collections.abc import Container, Iterator
from contextlib import suppress
from pathlib import Path

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.builder import control_batch, empty_batch
from kstore._native.batches.record import ABORT_MARKER
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.errors import BackupError, KafkaError
from kstore.log.file_table import LEADER_EPOCH_CHECKPOINT, META_PROPERTIES
from kstore.log.storage.directory import LOG_SUFFIX, offset_of
from kstore.operations.backups.points.layout import Extent, File, State

MAX_BATCH_OFFSETS = 2**31 - 1


def give_up(state: State, log_name: str, directory: str, damaged: Container[Extent]) -> list[str]:
    """Returns a text for each loss. The name "" stands for the files outside of the logs. Raises BackupError."""
    own = {name: file for name, file in sorted(state.files.items()) if name.rpartition("/")[0] == log_name}
    hit = [name for name, file in own.items() if any(each in damaged for each in file.extents)]
    losses = []
    for name in hit:
        if log_name == str(METADATA_PARTITION) or name == META_PROPERTIES:
            raise BackupError(f"{name} is damaged in the store, and cannot be given up: choose another point")
        if not name.endswith(LOG_SUFFIX):
            os.unlink(f"{directory}/{name}")
            losses.append(f"the file {name}")
    if any(name.endswith(LOG_SUFFIX) for name in hit):
        filling = _Filling(damaged)
        for name in (each for each in own if each.endswith(LOG_SUFFIX)):
            filling.read_segment(f"{directory}/{name}", own[name], is_hit=name in hit)
        Path(directory, log_name, LEADER_EPOCH_CHECKPOINT).unlink(missing_ok=True)  # It is rebuilt from the batches.
        losses += (f"{log_name}: {text}" for text in filling.losses)
    return losses


class _Filling:
    """Takes the segments of one log in order."""

    def __init__(self, damaged: Container[Extent]) -> None:
        self._damaged = damaged
        self._next_offset = self._leader_epoch = 0
        # By producer id: the epoch and the first offset.
        self._open: dict[int, tuple[int, int]] = {}
        self.losses: list[str] = []

    def read_segment(self, path: str, file: File, *, is_hit: bool) -> None:
        if not is_hit:
            for _ in self._content(path, file):
                pass
            return
        with open(f"{path}.new", "wb") as new:
            new.writelines(self._content(path, file))
        os.replace(f"{path}.new", path)

    def _content(self, path: str, file: File) -> Iterator[bytearray | memoryview]:
        self._next_offset, follows_damage = offset_of(os.path.basename(path)), False
        with open(path, "rb") as stored:
            for extent in file.extents:
                data, is_damaged = stored.read(extent.size), extent in self._damaged
                for batch in self._intact_batches(data, file.next_offset) if is_damaged else iter_batches(data):
                    if batch is not None:
                        yield from self._fill(batch.base_offset) if follows_damage else ()
                        self._note(batch)
                        yield batch.memoryview()
                    follows_damage = batch is None
        yield from self._fill(file.next_offset) if follows_damage else ()

    def _intact_batches(self, data: bytes, end_offset: int) -> list[RecordBatch | None]:
        """None stands for lost bytes."""
        batches: list[RecordBatch] = []
        with suppress(KafkaError):
            batches.extend(iter_batches(data))
        found = [each if each.is_crc_valid() else None for each in batches] + [None] * (
            sum(map(len, batches)) < len(data)
        )
        intact = [each for each in found if each is not None]
        bounds = [
            self._next_offset,
            *(at for each in intact for at in (each.base_offset, each.next_offset)),
            end_offset,
        ]
        # No checksum covers an offset or an epoch. If the damage may lie in one, any batch could be the wrong one.
        return found if len(intact) < len(found) and bounds == sorted(bounds) else [None]

    def _note(self, batch: RecordBatch) -> None:
        self._next_offset, self._leader_epoch = batch.next_offset, batch.partition_leader_epoch
        if batch.is_control:
            self._open.pop(batch.producer_id, None)
        elif batch.is_transactional:
            self._open.setdefault(batch.producer_id, (batch.producer_epoch, batch.base_offset))

    def _fill(self, end_offset: int) -> Iterator[bytearray]:
        if not (lost := range(self._next_offset, end_offset)):
            return
        self.losses.append(f"offsets {lost[0]} to {lost[-1]}")
        epoch = self._leader_epoch
        for offset, producer_id in zip(lost, list(self._open), strict=False):
            producer_epoch, first_offset = self._open.pop(producer_id)
            self.losses.append(f"the transaction of producer {producer_id} from offset {first_offset}")
            producer = {"producer_id": producer_id, "producer_epoch": producer_epoch}
            yield control_batch(
                ABORT_MARKER, base_offset=offset, timestamp=-1, partition_leader_epoch=epoch, **producer
            )
            self._next_offset = offset + 1
        for first in range(self._next_offset, end_offset, MAX_BATCH_OFFSETS):
            last = min(first + MAX_BATCH_OFFSETS, end_offset) - 1
            yield empty_batch(base_offset=first, last_offset=last, partition_leader_epoch=epoch)
        self._next_offset = end_offset
