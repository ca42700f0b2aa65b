"""Reads records with single Fetch requests, so that a reader needs no state but its offsets."""

import random
from array import array
from collections.abc import Iterator, Mapping
from functools import partial

from kstore._native.batches.batch import iter_batches
from kstore._native.batches.record import ABORT_MARKER, Record
from kstore.cli.clients.last_records import offsets_of_last
from kstore.cli.clients.refusals import DENIALS, DeniedError
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.offsets import offsets_at, read_bounds
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import ARCHIVE_HINT, Bounds, ByTopic, Key, RequestedOffset, resolve
from kstore.errors import KstoreError, OffsetOutOfRangeError
from kstore.errors.names import error_codes, error_name
from kstore.model import READ_COMMITTED
from kstore.protocol.messages.fetch import FetchRequest, FetchResponse

VERSIONS = range(4, 12)
MAX_BYTES = 2 * 1024 * 1024
MIN_PARTITION_BYTES = 32 * 1024
# A compressed batch may unpack to this size.
MAX_BATCH_BYTES = 32 * 1024 * 1024
FAILOVER = error_codes("NOT_LEADER_OR_FOLLOWER", "LEADER_NOT_AVAILABLE", "OFFSET_NOT_AVAILABLE", "KAFKA_STORAGE_ERROR")


class Chunk:
    """The response for one partition. After the last record of `records`, `next_offset` is the place to continue."""

    def __init__(self, key: Key, offset: int, result: FetchResponse.PartitionData, isolation: int) -> None:
        self.key = key
        self.next_offset = offset
        self.is_out_of_range = result.error_code == OffsetOutOfRangeError.code
        self.end_offset = result.last_stable_offset if isolation == READ_COMMITTED else result.high_watermark
        self.data = result.records or b""
        # The latest first, because they are taken from the end.
        self._aborted = sorted(
            ((each.first_offset, each.producer_id) for each in result.aborted_transactions or ()), reverse=True
        )

    @property
    def has_batches(self) -> bool:
        return bool(self.data)

    @property
    def has_aborted(self) -> bool:
        return bool(self._aborted)

    def records(self, max_batch_bytes: int | None = MAX_BATCH_BYTES) -> Iterator[Record]:
        """Skips markers and aborted transactions, as CompletedFetch.java does. Raises CommandError."""
        aborted, aborted_producers = list(self._aborted), set[int]()
        try:
            for batch in iter_batches(self.data, allow_partial_tail=True):
                batch.ensure_valid()
                while aborted and aborted[-1][0] <= batch.last_offset:
                    aborted_producers.add(aborted.pop()[1])
                if batch.is_control:
                    if (marker := batch.control_record()) is not None and marker[0] == ABORT_MARKER:
                        aborted_producers.discard(batch.producer_id)
                elif not (batch.is_transactional and batch.producer_id in aborted_producers):
                    for record in batch.records(max_batch_bytes):
                        if record.offset >= self.next_offset:
                            self.next_offset = record.offset
                            yield record
                            self.next_offset = record.offset + 1
                self.next_offset = max(self.next_offset, batch.next_offset)
        except KstoreError as error:
            raise CommandError(f"{self.key[0]}-{self.key[1]} at offset {self.next_offset}: {error}") from None


def fetch(
    survey: Survey, offsets: Mapping[Key, int], isolation: int, *, wait_ms: int = 0, max_bytes: int = MAX_BYTES
) -> list[Chunk]:
    """Leaves out partitions whose leader does not serve them at the moment. Raises CommandError."""
    partition_bytes = max(MIN_PARTITION_BYTES, max_bytes // max(1, len(offsets)))

    def request_for(topics: ByTopic) -> FetchRequest:
        part = partial(FetchRequest.FetchPartition, partition_max_bytes=partition_bytes)
        asked = [
            FetchRequest.FetchTopic(
                topic=name, partitions=[part(partition=each, fetch_offset=offsets[name, each]) for each in numbers]
            )
            for name, numbers in topics.items()
        ]
        return FetchRequest(
            max_wait_ms=wait_ms, min_bytes=1, max_bytes=max_bytes, isolation_level=isolation, topics=asked
        )

    # Only the first partition with records may exceed its limit, so each must get its turn.
    order, chunks = random.sample(list(offsets), len(offsets)), []
    for response in survey.ask_leaders(order, request_for, VERSIONS):
        for topic in response.responses:
            for result in topic.partitions:
                key = (topic.topic, result.partition_index)
                if result.error_code in (0, OffsetOutOfRangeError.code):
                    chunks.append(Chunk(key, offsets[key], result, isolation))
                elif result.error_code not in FAILOVER:
                    kind = DeniedError if result.error_code in DENIALS else CommandError
                    raise kind(f"{key[0]}-{key[1]} cannot be read: {error_name(result.error_code)}")
    return chunks


def find_place(
    survey: Survey, bounds: dict[Key, Bounds], requested: RequestedOffset, isolation: int = READ_COMMITTED
) -> dict[Key, int]:
    """As `resolve`, but -N counts records and not offsets. Raises CommandError."""
    if not requested.counts_from_end:
        return resolve(bounds, requested, partial(offsets_at, survey, bounds))
    logs = {key: range(each.first_offset, each.end_offset) for key, each in bounds.items()}
    return offsets_of_last(-requested.number, logs, partial(_record_offsets, survey, isolation))


def _record_offsets(survey: Survey, isolation: int, ranges: dict[Key, range]) -> dict[Key, array[int]]:
    found = {key: array("q") for key in ranges}
    for key, record in RangeReader(survey, ranges, isolation):
        found[key].append(record.offset)
    return found


class RangeReader:
    """Yields the records in one range of offsets of each partition. `unread` has the rest. Raises CommandError."""

    def __init__(self, survey: Survey, ranges: Mapping[Key, range], isolation: int) -> None:
        self._survey = survey
        self._isolation = isolation
        self.unread = {key: each for key, each in ranges.items() if each}

    def __iter__(self) -> Iterator[tuple[Key, Record]]:
        while self.unread:
            yield from self.fetch_once()

    def fetch_once(self) -> Iterator[tuple[Key, Record]]:
        before = dict(self.unread)
        for chunk in fetch(self._survey, {key: each.start for key, each in before.items()}, self._isolation):
            wanted = self.unread.pop(chunk.key)
            for record in chunk.records():
                if record.offset >= wanted.stop:
                    break
                yield chunk.key, record
            if rest := self._rest(chunk, wanted):
                self.unread[chunk.key] = rest
        if self.unread == before:
            raise CommandError("no leader has sent the records of {}-{}".format(*min(before)) + ARCHIVE_HINT)

    def _rest(self, chunk: Chunk, wanted: range) -> range:
        if not chunk.is_out_of_range:
            return range(chunk.next_offset, min(wanted.stop, chunk.end_offset))
        # Retention has deleted the beginning of the range, or the range lies behind the end.
        bounds = read_bounds(self._survey, [chunk.key], self._isolation).get(chunk.key)
        return wanted if bounds is None else range(bounds.within(wanted.start), bounds.within(wanted.stop))
