"""The manifest of a partition. Its rows cover the offsets from `start_offset` up to `end_offset` without a gap.

It is an envelope with four sections: a JSON header with the other fields, the leader epochs as in a footer, the
producer table, and the rows. It changes only by a *swap*: a write that fails unless the stored manifest is unchanged.
"""

import json
from collections.abc import Mapping, Sequence
from typing import NamedTuple

from kstore.log.partition.leader_epoch import EpochEntry
from kstore.model import LONG_MAX
from kstore.remote.envelope import DamagedArchiveError, Envelope, pack_table, require
from kstore.remote.marks import is_topic_name
from kstore.remote.objects import EPOCH, BatchId, decode_epochs, epochs_between
from kstore.remote.rows import GIVEN_UP, HOLE, ROW_BYTES, Row, Rows
from kstore.remote.time_hints import Hint, decode_hints, encode_hints, within

# That is enough for a million rows, or 16 TB in one partition.
ENVELOPE = Envelope("manifest", b"KSTM", 4, 64 << 20)
MAX_HEADER_BYTES = 1 << 20

_INT_MAX = 2**31 - 1
_NUMBERS = {
    "partition_count": range(1, _INT_MAX),
    "leader_epoch": range(_INT_MAX),
    "claim": range(10**17),
    "start_offset": range(LONG_MAX),
    "end_offset": range(LONG_MAX),
}
_HEADER_FIELDS = (*_NUMBERS, "topic", "config", "write_id", "is_closed", "last_batch")


class Manifest(NamedTuple):
    topic: str
    # As far as the writer knew. The manifests of partitions that were added later have a higher count.
    partition_count: int = 1
    # The topic's own settings, and its effective retention.
    config: Mapping[str, str] = {}
    # Those of the last writer (rule claim-first).
    leader_epoch: int = 0
    claim: int = 0
    # It is new in each swap, because equal bytes may get the same version from the store.
    write_id: str = ""
    # True after tiering was turned off. A closed manifest has no rows (rule explicit-off).
    is_closed: bool = False
    start_offset: int = 0
    end_offset: int = 0
    # The batch with the offset before the end, even after it was deleted (rule compare-first).
    last_batch: BatchId = BatchId()
    epochs: tuple[EpochEntry, ...] = ()
    producers: bytes = b""
    rows: Rows = Rows()
    # It stays encoded, because most readers of a manifest do not need it. Release 0.6 ignores this key, and drops it.
    time_hints: str = ""

    @property
    def is_open(self) -> bool:
        """False if it is closed, or only stands for a missing manifest."""
        return bool(self.write_id) and not self.is_closed

    @property
    def table_bytes(self) -> int:
        """The size of the parts that grow."""
        return ROW_BYTES * len(self.rows) + len(self.producers) + EPOCH.size * len(self.epochs) + len(self.time_hints)

    @property
    def hints(self) -> list[Hint]:
        return within(decode_hints(self.time_hints), self.start_offset, self.end_offset)

    def encode(self) -> bytes:
        """Raises DamagedArchiveError for a manifest that could not be read again."""
        self._check_rows()
        header = json.dumps({name: getattr(self, name) for name in (*_HEADER_FIELDS, "time_hints")}).encode()
        _decode_header(memoryview(header))
        return ENVELOPE.wrap([header, pack_table(EPOCH, self.epochs), self.producers, self.rows.encode()])

    def _check_rows(self) -> None:
        rows, start, end = self.rows, self.start_offset, self.end_offset
        covered = (rows[0].first_offset, rows[-1].end_offset) if rows else (start, start)
        require(covered == (start, end), f"the rows of the manifest do not cover its offsets, [{start}, {end})")

    def with_rows(
        self,
        rows: Sequence[Row],
        epochs: Sequence[EpochEntry],
        last_batch: BatchId,
        producers: bytes,
        hints: Sequence[Hint] = (),
    ) -> Manifest:
        """Adds rows at the end. `epochs` and `hints` may cover more offsets (rule continue-exactly)."""
        assert rows[0].first_offset == self.end_offset
        end_offset, latest = rows[-1].end_offset, self.epochs[-1].epoch if self.epochs else -1
        later = [each for each in epochs_between(epochs, self.end_offset, end_offset) if each.epoch > latest]
        return self._replace(
            end_offset=end_offset,
            last_batch=last_batch,
            epochs=(*self.epochs, *later),
            producers=producers,
            rows=self.rows + Rows(rows),
            time_hints=encode_hints(self.hints + within(hints, self.end_offset, end_offset)),
        )

    def with_hole(self, end_offset: int) -> Manifest:
        return self.with_rows([Row(self.end_offset, end_offset, HOLE)], (), BatchId(), b"")

    def with_given_up_tail(self, end_offset: int) -> Manifest:
        """Raises the end. Readers pass the added offsets, and their objects are not deleted if they return."""
        return self.with_rows([Row(self.end_offset, end_offset, GIVEN_UP)], (), BatchId(), b"")

    def with_start(self, start_offset: int, last_batch: BatchId) -> Manifest:
        """Deletes the records below the offset. `last_batch` counts if the end has to rise too."""
        if start_offset <= self.start_offset:
            return self
        return self._within(start_offset, max(start_offset, self.end_offset), last_batch)

    def cut(self, end_offset: int) -> Manifest:
        """Forgets the records from this offset on, so that they are uploaded again."""
        assert end_offset <= self.end_offset
        return self._within(min(self.start_offset, end_offset), end_offset, BatchId())

    def closed(self) -> Manifest:
        """Deletes all records, for a writer that does not lead the partition. Its claim stops the leader's swaps."""
        return self.with_start(self.end_offset, BatchId())._replace(is_closed=True, claim=self.claim + 1, producers=b"")

    def with_given_up_head(self, start_offset: int) -> Manifest:
        """Lowers the start. Readers pass the added offsets, and their objects are not deleted if they return."""
        if start_offset >= self.start_offset:
            return self
        head = Rows([Row(start_offset, self.start_offset, GIVEN_UP)])
        return self._replace(start_offset=start_offset, rows=head + self.rows)

    def _within(self, start_offset: int, end_offset: int, last_batch: BatchId) -> Manifest:
        changed = self._replace(
            start_offset=start_offset,
            end_offset=end_offset,
            epochs=epochs_between(self.epochs, start_offset, end_offset),
            rows=self.rows.between(start_offset, end_offset),
            time_hints=encode_hints(within(self.hints, start_offset, end_offset)),
        )
        return changed if end_offset == self.end_offset else changed._replace(last_batch=last_batch, producers=b"")


def decode_manifest(content: bytes) -> Manifest:
    """Raises DamagedArchiveError."""
    header, epochs, producers, rows = ENVELOPE.unwrap(content)
    manifest = _decode_header(header)._replace(
        epochs=decode_epochs(epochs), producers=bytes(producers), rows=Rows.decode(rows)
    )
    manifest._check_rows()
    return manifest


def _decode_header(section: memoryview) -> Manifest:
    require(len(section) <= MAX_HEADER_BYTES, f"the manifest's header has {len(section)} bytes")
    try:
        stored = json.loads(bytes(section))
        manifest = Manifest(**{name: stored[name] for name in _HEADER_FIELDS})
        manifest = manifest._replace(last_batch=BatchId._make(manifest.last_batch))
    except ValueError, TypeError, KeyError, RecursionError:
        raise DamagedArchiveError("the manifest's header is not JSON with the required fields") from None
    config = manifest.config
    is_valid = {name: type(stored[name]) is int and stored[name] in valid for name, valid in _NUMBERS.items()} | {
        "topic": is_topic_name(manifest.topic),
        "config": isinstance(config, dict) and all(isinstance(value, str) for value in config.values()),
        "write_id": isinstance(manifest.write_id, str),
        "is_closed": isinstance(manifest.is_closed, bool),
        "last_batch": all(type(each) is int and -1 <= each < 2**32 for each in manifest.last_batch),
    }
    for name, condition in is_valid.items():
        require(condition, f"the manifest has an invalid {name}")
    return manifest._replace(time_hints=hints) if isinstance(hints := stored.get("time_hints"), str) else manifest
