"""The input of a cleaning: its rules, and the segments that it reads.

Only a truncation or a deletion changes these files, and then the owner of the log cancels the cleaning.
"""

from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from typing import NamedTuple

from kstore._native.batches.batch import LOG_OVERHEAD
from kstore._native.checks.batch_check import BatchCheck
from kstore._native.storage.chunks import check_chunk
from kstore.errors import CorruptRecordError
from kstore.log.checks.aborts import index_faults
from kstore.log.checks.epochs import wrong_epochs
from kstore.log.cleaner.steps import Slices
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.log.segment.transaction_index import AbortedTxn, TransactionIndex
from kstore.log.storage.directory import LOG_SUFFIX, file_name
from kstore.log.storage.files import Directory


class Rules(NamedTuple):
    """See `ks_rules` in ks_plan.h. `last_batches` has (producer id, last offset or -1, epoch) of each producer."""

    log_start_offset: int
    now_ms: int
    new_horizon: int
    expiry_end_offset: int
    round_last_offset: int
    last_batches: Sequence[tuple[int, int, int]] = ()
    aborted: Sequence[AbortedTxn] = ()


class Source(NamedTuple):
    """A segment to read. All its offsets are below `end_offset`."""

    base_offset: int
    size: int
    end_offset: int

    @property
    def name(self) -> str:
        return file_name(self.base_offset, LOG_SUFFIX)


class SourceReader:
    """Reads segments through descriptors of its own, and counts the bytes in `slices`."""

    def __init__(
        self,
        directory: Directory,
        chunk_size: int,
        slices: Slices,
        epochs: Sequence[EpochEntry],
        txn_indexes: Mapping[int, TransactionIndex],
    ) -> None:
        self.directory = directory
        self.slices = slices
        self._chunk_size = chunk_size
        self._epochs = epochs
        self._txn_indexes = txn_indexes
        # The transactions that are open at the end of the last source, by the offset of that end.
        self._open_txns: dict[int, dict[int, int]] = {}

    def checked_chunks(self, source: Source) -> Iterator[memoryview]:
        """As `chunks`. After the last one it also raises for a wrong leader epoch or transaction index."""
        starts, position = [entry.start_offset for entry in self._epochs], 0
        open_txns = self._open_txns.pop(source.base_offset, {})
        check = BatchCheck(
            source.base_offset, source.end_offset, lambda *_: None, epoch_starts=starts, open_txns=open_txns
        )
        for chunk in self.chunks(source):
            position += check.feed(chunk, position, check_crc=False)
            yield chunk
        for run, is_certain in wrong_epochs(check.runs, self._epochs):
            if is_certain:
                raise self.damage(source, f"the batch at offset {run.first_offset} has leader epoch {run.epoch}")
        index = self._txn_indexes.get(source.base_offset)
        entries = [] if index is None else index.entries()
        self._open_txns = {source.end_offset: open_txns}
        if fault := next(index_faults(entries, check.aborts, complete_offset=check.complete_offset), None):
            raise self.damage(source, fault)

    def chunks(self, source: Source) -> Iterator[memoryview]:
        """Chunks of whole, checked batches. Raises CorruptRecordError for a damaged batch."""
        position, next_offset, wanted = 0, source.base_offset, self._chunk_size
        with closing(self.directory.open_records(source.name)) as records:
            while position < source.size:
                wanted = min(wanted, source.size - position)
                piece = records.slice(position, wanted)
                data = piece if isinstance(piece, bytes) else piece.read()
                if len(data) < wanted:
                    raise self.damage(source, f"the file is shorter than {source.size} bytes")
                try:
                    whole, next_offset = check_chunk(data, next_offset, source.end_offset)
                except CorruptRecordError as error:
                    raise self.damage(source, f"{error}, position={position + (error.position or 0)}") from error
                if whole:
                    position, wanted = position + whole, self._chunk_size
                    self.slices.count(whole)
                    yield memoryview(data)[:whole]
                    continue
                wanted = LOG_OVERHEAD + int.from_bytes(data[8:LOG_OVERHEAD], "big", signed=True)
                if not len(data) < wanted <= source.size - position:
                    raise self.damage(source, f"no whole batch at position {position}")

    def damage(self, source: Source, reason: str) -> CorruptRecordError:
        error = CorruptRecordError(f"{self.directory.path}/{source.name} is damaged: {reason}")
        error.offset = source.base_offset
        return error
