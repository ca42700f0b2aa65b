"""Damage that a check has found in a segment. Reads end before a damaged range, fail in it, and go on behind it."""

from collections.abc import Sequence
from typing import NamedTuple

from kstore.errors import CorruptRecordError, KafkaError, KafkaStorageError


class DamagedRange(NamedTuple):
    """The bytes from `position` to `end`. The offsets are those between the intact batches around them.

    `is_final` is true if no other replica has these records.
    """

    position: int
    end: int
    first_offset: int
    end_offset: int
    is_final: bool = False

    @property
    def size(self) -> int:
        return self.end - self.position

    def has_records_from(self, log_start_offset: int) -> bool:
        return max(self.first_offset, log_start_offset) < self.end_offset

    def read_error(self, path: str) -> KafkaError:
        """Clients retry KAFKA_STORAGE_ERROR without a word, and pass CORRUPT_MESSAGE on to the program."""
        if self.is_final:
            return LostRecordsError(path, self)
        return AwaitsRepairError(f"{path}: {self} are waiting to be repaired")

    def __str__(self) -> str:
        return f"offsets {self.first_offset} to {self.end_offset - 1}"


class LostRecordsError(CorruptRecordError):
    """A read in a final damaged range."""

    def __init__(self, path: str, damaged: DamagedRange) -> None:
        super().__init__(f"{path}: {damaged} are damaged, position={damaged.position}")
        self.damaged = damaged


class AwaitsRepairError(KafkaStorageError):
    """A read has met damage that another replica may repair."""


class UnjudgedGapError(AwaitsRepairError):
    """A read has met missing offsets at the end of a segment, and the other replicas have yet to judge them."""


def sound_parts(damaged_ranges: Sequence[DamagedRange], start: int, end: int) -> list[range]:
    """The positions from `start` to `end` that lie in no damaged range."""
    starts, ends = (
        [0, *(damaged.end for damaged in damaged_ranges)],
        [*(damaged.position for damaged in damaged_ranges), end],
    )
    return [part for first, stop in zip(starts, ends, strict=True) if (part := range(max(first, start), stop))]
