"""Loads a partition of an internal topic into a shard without blocking the event loop.

A thread reads and checks the log. The event loop reduces it to the last records of its keys (`LastRecords`), and
replays those. It does both in slices.
"""

import logging
from collections.abc import Callable
from concurrent.futures import Executor
from contextlib import suppress
from typing import Protocol

from kstore.coordinator.last_records import KeptRecord, LastRecords
from kstore.errors import CorruptRecordError
from kstore.errors.frames import drop_frames
from kstore.protocol.messages.group_records import OffsetCommitValue
from kstore.replica.partition import Partition
from kstore.server.coordinators.sound_reads import sound_reads
from kstore.server.time_slices import TimeSlices

log = logging.getLogger(__name__)

RECORDS_PER_STEP = 2000


class Replayable(Protocol):
    def replay(self, key: bytes, value: bytes | None, *, offset: int, producer_id: int | None = None) -> None: ...


def new_last_records() -> LastRecords:
    """Offsets are the only records that a coordinator writes in transactions."""
    return LastRecords(map(OffsetCommitValue.program, range(OffsetCommitValue.max_version + 1)))


async def load(
    shard: Replayable, partition: Partition, threads: Executor, *, max_bytes: int, is_given_up: Callable[[], bool]
) -> int:
    """Replays the records below the log end offset, reading about `max_bytes` at once, until `is_given_up`. Returns the
    number of records. The partition may be moved to another log meanwhile. Raises KafkaError, OSError."""
    last, slices = new_last_records(), TimeSlices()
    offset, end_offset = partition.log.log_start_offset, partition.log.log_end_offset
    async for batches in sound_reads(
        threads, lambda: None if is_given_up() else partition.log, offset, end_offset, max_bytes
    ):
        position = 0
        while position < len(batches):
            position = last.take(batches, position, RECORDS_PER_STEP)
            await slices.give_way()
    for record in last.drain():
        await slices.give_way()
        if is_given_up():
            break
        if record is not None and (error := replay(shard, record)):
            log.error("%r: a record of the batch at %d is passed over: %s", partition.log, record.base_offset, error)
    return last.count


def replay(shard: Replayable, record: KeptRecord) -> CorruptRecordError | None:
    """Returns the error of a damaged record. The previous one of its key then counts, so that, for example, an open
    transaction times out."""
    if record.key is None:
        return CorruptRecordError("a record without a key")
    try:
        shard.replay(record.key, record.value, offset=record.base_offset, producer_id=record.producer_id)
    except CorruptRecordError as error:
        if record.previous is not None:
            base_offset, value = record.previous
            with suppress(CorruptRecordError):
                shard.replay(record.key, value, offset=base_offset, producer_id=record.producer_id)
        return drop_frames(error)
    return None
