"""Turns saved records into batches. All functions raise CommandError and OSError."""

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter

from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore._native.compression_types import GZIP, NONE, ZSTD
from kstore.cli.exports.archives import Extent
from kstore.cli.exports.directory import NO_TIMESTAMP, ExportDirectory
from kstore.cli.exports.model import Export, SavedRecords, Settings
from kstore.cli.terminal.progress import Progress

BATCH_BYTES = 512 << 10
# Upper bounds for the lengths and deltas in a record, and in each of its headers.
RECORD_OVERHEAD, HEADER_OVERHEAD = 36, 10
SEQUENCES = 2**31
# Every client reads gzip, while some need a library for zstd. So zstd is only for a topic that would not fit otherwise.
LEVELS = {NONE: None, GZIP: 6, ZSTD: 12}


@dataclass(frozen=True)
class Measured:
    """What a replay makes of the saved records of a topic."""

    partitions: list[Extent]
    # By partition, the new offset for each old one that a group has committed.
    new_offsets: list[dict[int, int]]
    compression: int


def measure(directory: ExportDirectory, export: Export, name: str) -> Measured:
    """Reads the whole file, and so finds any damage. The sizes are compressed ones if the topic needs that to fit."""
    topic = export.topics[name]
    limit = (topic.inherited | topic.settings).get("retention.bytes", "").strip()
    found = [Measured(*_measure(directory, export, name, NONE), GZIP)]
    if not limit.isdecimal() or _largest_size(found[0]) <= int(limit):
        return found[0]
    for compression in (GZIP, ZSTD):
        found.append(Measured(*_measure(directory, export, name, compression), compression))
        if _largest_size(found[-1]) <= int(limit):
            break
    return min(found, key=_largest_size)


def _largest_size(measured: Measured) -> int:
    return max(each.size for each in measured.partitions)


def _measure(
    directory: ExportDirectory, export: Export, name: str, compression: int
) -> tuple[list[Extent], list[dict[int, int]]]:
    topic = export.topics[name]
    assert topic.records is not None
    extents = [Extent()] * len(topic.end_offsets)
    commits = [commit for each in export.groups.values() for commit in each.offsets.get(name, ())]
    new_offsets: list[dict[int, int]] = [{} for _ in extents]
    for commit in commits:
        if commit.partition < len(extents):
            new_offsets[commit.partition][commit.offset] = 0
    with Progress(f"checking {name}", topic.records.count, amount_text="{:,} records".format) as progress:
        for number, records in by_partition(directory, topic.records):
            end_offset, size, largest, oldest_ms = 0, 0, 0, NO_TIMESTAMP
            for batch in cut(_translating(records, new_offsets[number]), topic.inherited | topic.settings):
                sizes = list(map(_size_of, batch))
                size += len(encode(batch, compression)) if compression else sum(sizes)
                end_offset, largest = end_offset + len(batch), max(largest, HEADER_SIZE + max(sizes))
                timestamps = (oldest_ms, *(each.timestamp for each in batch))
                oldest_ms = min((each for each in timestamps if each != NO_TIMESTAMP), default=NO_TIMESTAMP)
                progress.advance(len(batch))
            extents[number] = Extent(0, end_offset, size, oldest_ms, largest_batch=largest)
    return extents, new_offsets


def _translating(records: Iterable[Record], new_offsets: dict[int, int]) -> Iterator[Record]:
    """Maps each key of `new_offsets` to the number of records before the first one that is at or after that offset."""
    waiting, count = sorted(new_offsets, reverse=True), 0
    for record in records:
        while waiting and waiting[-1] <= record.offset:
            new_offsets[waiting.pop()] = count
        count += 1
        yield record
    new_offsets.update(dict.fromkeys(waiting, count))


def by_partition(directory: ExportDirectory, saved: SavedRecords) -> Iterator[tuple[int, Iterator[Record]]]:
    for number, pairs in groupby(directory.read_records(saved), itemgetter(0)):
        yield number, (record for _, record in pairs)


def _size_of(record: Record) -> int:
    headers = sum(HEADER_OVERHEAD + len(name.encode()) + len(value or b"") for name, value in record.headers)
    return RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"") + headers


def cut(records: Iterable[Record], settings: Settings) -> Iterator[list[Record]]:
    """Only a batch with a single record exceeds the limits of the topic, even without compression."""
    limits = (settings.get(key, "").strip() for key in ("max.message.bytes", "segment.bytes"))
    max_bytes = min([BATCH_BYTES, *(int(each) for each in limits if each.isdecimal())])
    batch: list[Record] = []
    size = HEADER_SIZE
    for record in records:
        if size + (added := _size_of(record)) > max_bytes and batch:
            yield batch
            batch, size = [], HEADER_SIZE
        batch.append(record)
        size += added
    yield batch


def encode(records: Sequence[Record], compression: int, producer_id: int = 0, offset: int = 0) -> bytes:
    """Leaves the records uncompressed if that is smaller."""

    def build(codec: int) -> bytes:
        builder = BatchBuilder(
            compression=codec,
            level=LEVELS[codec],
            producer_id=producer_id,
            producer_epoch=0,
            base_sequence=offset % SEQUENCES,
        )
        for each in records:
            builder.append(each.timestamp, each.key, each.value, each.headers)
        return bytes(builder.build())

    return min(build(NONE), build(compression), key=len)
