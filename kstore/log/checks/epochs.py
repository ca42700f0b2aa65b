"""Compares the leader epochs of batches with those of the epoch file.

Either side may be wrong, and the logs of old Kafka releases may even have falling epochs. So a difference is only a
doubt, unless the neighbours of a single batch contradict it too.
"""

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from operator import attrgetter
from typing import NamedTuple

from kstore._native.checks.batch_check import Stretch
from kstore.log.partition.leader_epoch import UNDEFINED_EPOCH, EpochEntry

START_OFFSET = attrgetter("start_offset")


class WrongEpoch(NamedTuple):
    run: Stretch
    is_certain: bool


def epoch_at(entries: Sequence[EpochEntry], offset: int) -> int:
    count = bisect_right(entries, offset, key=START_OFFSET)
    return entries[count - 1].epoch if count else UNDEFINED_EPOCH


def agrees(entries: Sequence[EpochEntry], epoch: int, last_offset: int) -> bool:
    """The epochs of deleted records leave the file before their segment does."""
    return epoch_at(entries, last_offset) in (epoch, UNDEFINED_EPOCH)


def wrong_epochs(runs: Sequence[Stretch], entries: Sequence[EpochEntry]) -> Iterator[WrongEpoch]:
    """The runs must end at the start offsets of the entries."""
    for number, run in enumerate(runs):
        if agrees(entries, run.epoch, run.end_offset - 1):
            continue
        expected = epoch_at(entries, run.end_offset - 1)
        witnesses = sum(each.epoch == expected for each in runs[max(number - 1, 0) : number + 2])
        is_in_order = epoch_at(entries, run.first_offset - 1) <= run.epoch <= epoch_at(entries, run.end_offset)
        needed = 2 if is_in_order else 1
        yield WrongEpoch(run, run.batches == 1 and witnesses >= needed)
