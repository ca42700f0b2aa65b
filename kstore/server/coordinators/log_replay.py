"""Loads a partition of an internal topic into a shard without blocking the event loop.

A thread reads and decompresses the log, and keeps only the last record of each key, because a busy group commits the
same few keys again and again. The event loop replays the remaining records in short turns. All records of transactions
are kept, because only the marker at their end tells whether they count (GroupMetadataManager.doLoadGroupsAndOffsets).
"""

import asyncio
import logging
import time
from asyncio.tasks import sleep
from collections.abc import Callable, Iterable
from contextlib import suppress
from typing import Protocol

from kstore._native.batches.batch import RecordBatch
from kstore.errors import CorruptRecordError
from kstore.replica.partition import Partition
from kstore.server.coordinators.sound_reads import sound_reads

log = logging.getLogger(__name__)

# A replay yields to other requests after this time.
LONGEST_TURN_S = 0.005

# Types of control records (ControlRecordType.java).
ABORT, COMMIT = 0, 1


# Key and value of a record, or a marker: True for commit, False for abort.
Content = tuple[bytes | None, bytes | None] | bool
# (number in the log, base offset of the batch, producer id of a transaction or None, content)
LogEntry = tuple[int, int, int | None, Content]


class Replayable(Protocol):
    def replay(self, key: bytes, value: bytes | None, *, offset: int, producer_id: int | None = None) -> None: ...
    def replay_marker(self, producer_id: int, *, commit: bool) -> None: ...


class LastRecords:
    """The last record of each key. `take` may run in any thread, one call at a time."""

    def __init__(self) -> None:
        self.read = 0
        # Key -> (number in the log, base offset of its batch, value).
        self._last: dict[bytes | None, tuple[int, int, bytes | None]] = {}
        # The record before the last one, in case that the last one is damaged.
        self._previous: dict[bytes | None, tuple[int, int, bytes | None]] = {}
        self._transactional: list[LogEntry] = []
        self._open: set[int] = set()  # producers with an open transaction

    def take(self, batches: Iterable[RecordBatch]) -> None:
        for batch in batches:
            if batch.is_control:
                self._take_marker(batch)
            else:
                self._take_records(batch)

    def _take_records(self, batch: RecordBatch) -> None:
        base_offset, producer_id = batch.base_offset, batch.producer_id
        last, transactional = self._last, self._transactional
        number = self.read
        for record in batch.records():
            number += 1
            if batch.is_transactional:
                self._open.add(producer_id)
                transactional.append((number, base_offset, producer_id, (record.key, record.value)))
            else:
                key = record.key
                if record.value is None and self._open:
                    # Keep this tombstone, because it also removes the offset of an open transaction.
                    transactional.append((number, base_offset, None, (key, None)))
                if key in last:
                    self._previous[key] = last[key]
                last[key] = (number, base_offset, record.value)
        self.read = number

    def _take_marker(self, batch: RecordBatch) -> None:
        self.read += 1
        control = batch.control_record()
        if control is not None and control[0] in (ABORT, COMMIT) and batch.producer_id in self._open:
            self._open.discard(batch.producer_id)
            self._transactional.append((self.read, batch.base_offset, batch.producer_id, control[0] == COMMIT))

    def replay_previous(self, shard: Replayable, key: bytes | None) -> None:
        """Replays the previous record of a key whose last one is damaged, so that an open transaction times out."""
        if key is not None and key in self._previous:
            _, base_offset, value = self._previous[key]
            with suppress(CorruptRecordError):
                shard.replay(key, value, offset=base_offset)

    def in_order(self) -> list[LogEntry]:
        """The remaining records and markers in the order of the log."""
        kept: list[LogEntry] = [
            (number, base_offset, None, (key, value)) for key, (number, base_offset, value) in self._last.items()
        ]
        kept += self._transactional
        kept.sort(key=lambda entry: entry[0])
        return kept


async def load(shard: Replayable, partition: Partition, *, max_bytes: int, is_given_up: Callable[[], bool]) -> int:
    """Replays the records below the log end offset, reading about `max_bytes` at once, until `is_given_up`. Returns the
    number of records. The partition may be moved to another log meanwhile. Raises KafkaError, OSError."""
    loop = asyncio.get_running_loop()
    last = LastRecords()
    offset, end_offset = partition.log.log_start_offset, partition.log.log_end_offset
    async for batches in sound_reads(lambda: None if is_given_up() else partition.log, offset, end_offset, max_bytes):
        await loop.run_in_executor(None, last.take, batches)
    entries = await loop.run_in_executor(None, last.in_order)
    began = time.monotonic()
    for _, base_offset, producer_id, content in entries:
        if time.monotonic() - began > LONGEST_TURN_S:
            await sleep(0)
            began = time.monotonic()
        if is_given_up():
            break
        try:
            replay_entry(shard, base_offset, producer_id, content)
        except CorruptRecordError as error:
            log.error("%r: a record of the batch at %d is passed over: %s", partition.log, base_offset, error)
            if producer_id is None and not isinstance(content, bool):
                key, _value = content
                last.replay_previous(shard, key)
    return last.read


def replay_entry(shard: Replayable, base_offset: int, producer_id: int | None, content: Content) -> None:
    if isinstance(content, bool):
        assert producer_id is not None
        shard.replay_marker(producer_id, commit=content)
        return
    key, value = content
    if key is None:
        raise CorruptRecordError("a record without a key")
    shard.replay(key, value, offset=base_offset, producer_id=producer_id)
