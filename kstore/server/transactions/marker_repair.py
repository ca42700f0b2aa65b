"""Writes the markers that partitions of a single broker lack, before their coordinator accepts requests.

Otherwise consumers would wait at these records, and the producer's next abort would abort committed ones. A load reads
only the last state of each transactional id. So the log is read again, but only if a partition has open records that
this state does not explain. `coordinator/transaction/lost_markers.py` has the rule.
"""

import logging
from asyncio.tasks import sleep
from collections.abc import AsyncIterator, Callable, Iterator
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.record import COMMIT_MARKER
from kstore.coordinator.transaction.lost_markers import Decisions, StoredMarker
from kstore.coordinator.transaction.metadata import PREPARE_COMMIT, PREPARED, TransactionMetadata
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.records import read_value, transaction_key
from kstore.coordinator.transaction.shard import TransactionShard
from kstore.coordinator.writes import Marker
from kstore.errors import CorruptRecordError, KafkaError, KafkaStorageError, RetriableError
from kstore.log.partition.log_reader import offset_for_timestamp
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_snapshots import SNAPSHOT_SUFFIX
from kstore.log.storage.directory import file_name
from kstore.model import TopicPartition
from kstore.server.coordinators.coordinator_append import TIMEOUT_MS
from kstore.server.coordinators.shard_runner import ShardRunner
from kstore.server.coordinators.sound_reads import sound_reads
from kstore.server.time_slices import TimeSlices
from kstore.server.transactions.marker_appends import MarkerAppends

if TYPE_CHECKING:
    from asyncio import Future

    from kstore.server.core_context import CoreContext
    from kstore.server.groups.group_coordinator import GroupCoordinator

log = logging.getLogger(__name__)

READ_BYTES = 256 * 1024
RETRY_MS = 100


class OpenRecords(NamedTuple):
    """The open transaction of a producer in one partition."""

    key: TopicPartition
    producer_id: int
    epoch: int
    first_offset: int
    last_offset: int


# File systems round the time of a file down.
FILE_TIME_SLACK_MS = 1000


class StoredMarkers:
    """The `EarlierMarkers` of open records. The methods raise KafkaError and OSError."""

    def __init__(self, context: CoreContext, records: OpenRecords) -> None:
        self._context = context
        self._records = records

    async def has(self, since_ms: int, is_wanted: Callable[[StoredMarker], bool]) -> bool:
        records = self._records
        first = offset_for_timestamp(_log_of(self._context, records.key), max(0, since_ms))
        if first is None:
            return False
        async for batch in _batches(self._context, records.key, first.offset, records.first_offset):
            if batch.is_control and batch.producer_id == records.producer_id and batch.max_timestamp >= since_ms:
                control = batch.control_record()
                if control is not None and is_wanted(StoredMarker(batch.max_timestamp, control[0] == COMMIT_MARKER)):
                    return True
        return False

    async def are_complete(self, since_ms: int) -> bool:
        """No offset may be missing between the open records and an older marker of any producer, or offset 0."""
        stored, end_offset = _log_of(self._context, self._records.key), self._records.first_offset
        starts = {max(each.base_offset, stored.log_start_offset) for each in stored.segments}
        for start_offset in sorted((each for each in starts if each < end_offset), reverse=True):
            if (verdict := await self._judge(start_offset, end_offset, since_ms)) is not None:
                return verdict
            end_offset = start_offset
        return end_offset == 0 or (stored.config.remote_storage_enable and self._was_released_before(since_ms))

    def _was_released_before(self, since_ms: int) -> bool:
        """True if the producer snapshot at the local start, and so each released marker, is older than that time."""
        stored = _log_of(self._context, self._records.key)
        try:
            written_ms = stored.directory.modified_ms(file_name(stored.log_start_offset, SNAPSHOT_SUFFIX))
        except FileNotFoundError:
            return False
        return written_ms + FILE_TIME_SLACK_MS < since_ms

    async def _judge(self, offset: int, end_offset: int, since_ms: int) -> bool | None:
        """True if an older marker follows the last gap of this range. None if the range has neither."""
        verdict = None
        async for batch in _batches(self._context, self._records.key, offset, end_offset):
            if batch.is_control and batch.max_timestamp < since_ms:
                verdict = True
            elif batch.base_offset > offset or (batch.is_control and batch.control_record() is None):
                verdict = False
            offset = batch.next_offset
        return verdict if offset >= end_offset else False


class MarkerRepair:
    """One for all shards of a broker."""

    def __init__(self, context: CoreContext, groups: GroupCoordinator) -> None:
        self._context = context
        self._groups = groups
        # Producer id -> partitions. One search serves all shards, because only records from before the start count.
        self._open: dict[int, list[TopicPartition]] | None = None

    async def run(self, runner: ShardRunner[TransactionShard]) -> None:
        """Raises KafkaError or OSError if the coordinator's own log cannot be read."""
        unexplained = {
            transaction_key(name): {records: Decisions() for records in found}
            for name, metadata in runner.shard.replayed()
            if (found := list(self._unexplained(metadata)))
        }
        if not unexplained:
            return
        await self._read_decisions(runner.topic_partition, unexplained)
        for of_one_id in unexplained.values():
            for records, decisions in of_one_id.items():
                try:
                    decision = await decisions.without_marker(records.epoch, StoredMarkers(self._context, records))
                    if decision is not None:
                        await self._write(runner, records, decision)
                except (KafkaError, OSError) as error:
                    log.error("%s: missing marker not written, producer_id=%d: %s", *records[:2], error)

    def _unexplained(self, metadata: TransactionMetadata) -> Iterator[OpenRecords]:
        if self._open is None:
            self._open = {}
            for key, stored in self._context.replicas.logs.logs.items():
                for producer_id, entry in stored.producer_state.producers.items():
                    if entry.current_txn_first_offset >= 0:
                        self._open.setdefault(producer_id, []).append(key)
        for producer_id in {metadata.producer_id, metadata.previous_producer_id}:
            for key in self._open.get(producer_id, ()):
                records = self._open_records(key, producer_id)
                if records is None:
                    continue
                is_current = metadata.state in PREPARED or metadata.producer == (producer_id, records.epoch)
                if not (is_current and key in metadata.partitions):
                    yield records

    def _open_records(self, key: TopicPartition, producer_id: int) -> OpenRecords | None:
        stored = self._context.replicas.logs.logs.get(key)
        entry = None if stored is None else stored.producer_state.producers.get(producer_id)
        if entry is None or entry.current_txn_first_offset < 0:
            return None
        return OpenRecords(key, producer_id, entry.epoch, entry.current_txn_first_offset, entry.last_offset)

    # --- reading ---

    async def _read_decisions(self, own: TopicPartition, wanted: dict[bytes, dict[OpenRecords, Decisions]]) -> None:
        stored = _log_of(self._context, own)
        async for batch in _batches(self._context, own, stored.log_start_offset, stored.log_end_offset):
            for record in batch.records():
                if record.key not in wanted or record.value is None:
                    continue
                with suppress(CorruptRecordError):
                    metadata = read_value(record.value)
                    for records, decisions in wanted[record.key].items():
                        is_about = metadata.producer_id == records.producer_id and records.key in metadata.partitions
                        if is_about and metadata.state in PREPARED:
                            decisions.add(metadata)

    # --- writing ---

    async def _write(
        self, runner: ShardRunner[TransactionShard], records: OpenRecords, decision: TransactionMetadata
    ) -> None:
        """Tries again for some time, because the partition or its group coordinator may still be starting."""
        is_commit = decision.state is PREPARE_COMMIT
        marker = Marker(decision.producer, runner.leader_epoch, is_commit, decision.version)
        for retries_left in reversed(range(TIMEOUT_MS // RETRY_MS)):
            if runner.is_gone or self._open_records(records.key, records.producer_id) != records:
                return
            if (error := await self._append(records.key, marker)) is None:
                message = "%s: missing marker written, producer_id=%d first_offset=%d is_commit=%s"
                log.warning(message, records.key, records.producer_id, records.first_offset, is_commit)
                return
            if not (retries_left and isinstance(error, RetriableError)):
                raise error
            await sleep(RETRY_MS / 1000)

    async def _append(self, key: TopicPartition, marker: Marker) -> KafkaError | None:
        done: Future[KafkaError | None] = self._context.loop.create_future()
        MarkerAppends(
            self._context, self._groups, marker, PartitionSet([key]), lambda _, errors: done.set_result(errors.get(key))
        ).start()
        return await done


async def _batches(
    context: CoreContext, key: TopicPartition, offset: int, end_offset: int
) -> AsyncIterator[RecordBatch]:
    """The intact batches from `offset` on that begin before `end_offset`.

    Lost records of one partition must not stop the coordinator. `are_complete` notices the gap that they leave.
    """
    slices = TimeSlices()
    async for batches in sound_reads(
        context.cold_reads, lambda: _log_of(context, key), offset, end_offset, READ_BYTES, on_lost=lambda: None
    ):
        for batch in iter_batches(batches):
            yield batch
            await slices.give_way()


def _log_of(context: CoreContext, key: TopicPartition) -> PartitionLog:
    stored = context.replicas.logs.logs.get(key)
    if stored is None:
        raise KafkaStorageError(f"{key} is deleted or offline")
    return stored
