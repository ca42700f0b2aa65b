"""The part of a manifest that a leader keeps in memory. Its size does not grow with the archive."""

from collections.abc import Mapping
from itertools import islice
from typing import NamedTuple

from kstore.log.partition.leader_epoch import EpochEndOffset, EpochEntry
from kstore.log.partition.retention import SegmentFacts
from kstore.model import LONG_MAX
from kstore.remote.expiry import Limits
from kstore.remote.manifest import Manifest
from kstore.remote.rows import Rows


def spans_of(rows: Rows, count: int) -> list[SegmentFacts]:
    """The first `count` objects as retention sees them, and all others as one. A hole expires with the next object."""
    first = list(islice((row for row in rows if row.has_object), count))
    spans = [SegmentFacts(row.first_offset, row.end_offset, row.size, row.max_timestamp) for row in first]
    offset = first[-1].end_offset if first else LONG_MAX
    if size := rows.facts("size", offset).total:
        spans.append(SegmentFacts(offset, rows[-1].end_offset, size, rows.facts("max_timestamp", offset).largest))
    return spans


class Outline(NamedTuple):
    start_offset: int
    end_offset: int
    config: Mapping[str, str]
    limits: Limits
    epochs: tuple[EpochEntry, ...]
    spans: list[SegmentFacts]
    holes: list[range]
    # The largest timestamp of the objects with released records. A search for a later time needs only the tail.
    released_timestamp: int

    @classmethod
    def of(cls, manifest: Manifest, local_start: int) -> Outline:
        rows = manifest.rows
        return cls(
            manifest.start_offset,
            manifest.end_offset,
            manifest.config,
            Limits.of_settings(manifest.config),
            manifest.epochs,
            spans_of(rows, 1),
            rows.holes(),
            rows.facts("max_timestamp", 0, local_start).largest,
        )

    @property
    def size_in_bytes(self) -> int:
        return sum(span.size for span in self.spans)

    def before_holes(self, offset: int) -> int:
        """The result of a search by time. If a hole precedes the found offset, the wanted record may be in it."""
        for hole in reversed(self.holes):
            if hole.stop == offset:
                offset = hole.start
        return offset

    def epoch_end_offset(self, epoch: int, local_start: int) -> EpochEndOffset:
        """The largest epoch not above `epoch`, and its end. The tail begins with a later epoch."""
        released = [entry for entry in self.epochs if entry.start_offset < local_start]
        floor = max((entry.epoch for entry in released if entry.epoch <= epoch), default=epoch)
        return EpochEndOffset(floor, next((each.start_offset for each in released if each.epoch > epoch), local_start))
