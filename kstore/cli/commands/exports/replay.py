"""Writes the saved records of a topic, exactly once. All functions raise CommandError and OSError.

The nth record of a partition gets both the offset and the sequence number n. Each run cuts the same batches, and has
the same producer id. So the end offsets show where to continue, and a leader recognizes a batch that arrives twice,
even from a run that was killed (KIP-98).
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import count, groupby
from operator import attrgetter, itemgetter

from kstore._native.batches.batch import HEADER_SIZE
from kstore._native.batches.builder import BatchBuilder
from kstore._native.batches.record import Record
from kstore.cli.changes import append_batch
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.exports.archives import Extent
from kstore.cli.commands.exports.directory import NO_TIMESTAMP, ExportDirectory
from kstore.cli.commands.exports.model import SavedRecords
from kstore.cli.commands.exports.plan import TopicPlan
from kstore.cli.commands.exports.reading import read_offsets, read_records, read_stable_end
from kstore.cli.commands.exports.session import Session
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key
from kstore.cli.terminal.progress import Progress
from kstore.model import READ_COMMITTED

BATCH_BYTES = 512 << 10
# Upper bounds for the lengths and deltas in a record, and in each of its headers.
RECORD_OVERHEAD, HEADER_OVERHEAD = 36, 10
SEQUENCES = 2**31

_content_of = attrgetter("timestamp", "key", "value")


def measure(directory: ExportDirectory, saved: SavedRecords) -> list[Extent]:
    """Reads the whole file, and so finds any damage."""
    extents = [Extent()] * len(saved.end_offsets)
    with Progress(f"checking {saved.file}", saved.count, amount_text="{:,} records".format) as progress:
        for number, records in _by_partition(directory, saved):
            end_offset, size, largest, oldest_ms = 0, 0, 0, NO_TIMESTAMP
            for record in records:
                end_offset, size = record.offset + 1, size + (added := _size_of(record))
                largest = max(largest, HEADER_SIZE + added)
                if oldest_ms == NO_TIMESTAMP or NO_TIMESTAMP < record.timestamp < oldest_ms:
                    oldest_ms = record.timestamp
                progress.advance(1)
            extents[number] = Extent(0, end_offset, size, oldest_ms, largest_batch=largest)
    return extents


def check_replayed(session: Session, directory: ExportDirectory, name: str, saved: SavedRecords) -> list[int]:
    """Returns the end offsets. Refuses a topic in which a client's record has taken the place of a saved one."""
    bounds = session.retry(read_offsets, [name], READ_COMMITTED)[name]
    ends = [each.end_offset for each in bounds]
    for number, records in _by_partition(directory, saved) if any(ends) else ():
        for found in read_records(session, (name, number), bounds[number].first_offset, ends[number]):
            if (record := next((each for each in records if each.offset == found.offset), None)) is None:
                break
            if _content_of(record) != _content_of(found):
                raise _foreign_records(name)
    return ends


def replay(session: Session, directory: ExportDirectory, topic: TopicPlan, producer_id: int) -> None:
    assert topic.records is not None
    ends = check_replayed(session, directory, topic.name, topic.records)
    limits = [int((topic.initial_settings | topic.settings)[key]) for key in ("max.message.bytes", "segment.bytes")]
    with Progress("replaying", topic.records.count, has_bar=True, amount_text="{:,} records".format) as progress:
        for number, records in _by_partition(directory, topic.records):
            for batch in _cut(records, min(BATCH_BYTES, *limits)):
                if missing := batch[max(0, ends[number] - batch[0].offset) :]:
                    _append(session, (topic.name, number), missing, producer_id)
                progress.advance(len(batch))


def _append(session: Session, key: Key, records: Sequence[Record], producer_id: int) -> None:
    """A producer expires by the timestamps of its records, which are old here. So a retry first looks at the end."""
    batch, attempts = _encode(records, producer_id), count()

    def send(survey: Survey) -> int:
        if next(attempts) and read_stable_end(survey, key) == records[-1].offset + 1:
            return records[0].offset
        return append_batch(survey, key, batch)

    if session.retry(send) != records[0].offset:
        raise _foreign_records(key[0])


def _foreign_records(topic: str) -> CommandError:
    return CommandError(f"topic {topic} has records that the import did not write; stop its clients, and delete it")


def _by_partition(directory: ExportDirectory, saved: SavedRecords) -> Iterator[tuple[int, Iterator[Record]]]:
    for number, pairs in groupby(directory.read_records(saved), itemgetter(0)):
        yield number, (record for _, record in pairs)


def _size_of(record: Record) -> int:
    headers = sum(HEADER_OVERHEAD + len(name.encode()) + len(value or b"") for name, value in record.headers)
    return RECORD_OVERHEAD + len(record.key or b"") + len(record.value or b"") + headers


def _cut(records: Iterable[Record], max_bytes: int) -> Iterator[list[Record]]:
    """Only a batch with a single record exceeds the limit."""
    batch: list[Record] = []
    size = HEADER_SIZE
    for record in records:
        if size + (added := _size_of(record)) > max_bytes and batch:
            yield batch
            batch, size = [], HEADER_SIZE
        batch.append(record)
        size += added
    yield batch


def _encode(records: Sequence[Record], producer_id: int) -> bytes:
    builder = BatchBuilder(producer_id=producer_id, producer_epoch=0, base_sequence=records[0].offset % SEQUENCES)
    for each in records:
        builder.append(each.timestamp, each.key, each.value, each.headers)
    return bytes(builder.build())
