"""Writes the saved records of a topic, exactly once. All functions raise CommandError and OSError.

The nth record of a partition gets both the offset and the sequence number n. Each run cuts the same batches, and has
the same producer id. So the end offsets show where to continue, and a leader recognizes a batch that arrives twice,
even from a run that was killed (KIP-98).
"""

from collections.abc import Iterable, Iterator
from itertools import count
from operator import attrgetter

from kstore._native.batches.record import Record
from kstore.cli.admin.changes import append_batch
from kstore.cli.clients.survey import Survey
from kstore.cli.exports.batches import by_partition, cut, encode
from kstore.cli.exports.directory import ExportDirectory
from kstore.cli.exports.plan import TopicPlan
from kstore.cli.exports.reading import read_offsets, read_records, read_stable_end
from kstore.cli.exports.session import Session
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.places import Key
from kstore.cli.terminal.progress import Progress
from kstore.model import READ_COMMITTED

DELETION_ADVICE = (
    "Stop the clients. Delete a topic only if you need none of its records, because that also deletes its archive"
)

_content_of = attrgetter("timestamp", "key", "value")


def has_other_records(session: Session, directory: ExportDirectory, topic: TopicPlan) -> bool:
    """True if a client's record has taken the place of a saved one."""
    assert topic.saved is not None
    assert topic.saved.records is not None
    bounds = session.retry(read_offsets, [topic.name], READ_COMMITTED)[topic.name]
    if not any(each.end_offset for each in bounds):
        return False
    for number, records in by_partition(directory, topic.saved.records):
        places = ((each.offset, each) for each in records) if topic.keeps_offsets else enumerate(records)
        found = read_records(session, (topic.name, number), bounds[number].first_offset, bounds[number].end_offset)
        if _differ(places, found):
            return True
    return False


def _differ(saved: Iterator[tuple[int, Record]], found: Iterable[Record]) -> bool:
    """Either side may lack offsets, because of compaction."""
    place = next(saved, None)
    for record in found:
        while place and place[0] < record.offset:
            place = next(saved, None)
        if place is None:
            break
        if place[0] == record.offset and _content_of(place[1]) != _content_of(record):
            return True
    return False


def check_replayed(session: Session, directory: ExportDirectory, topic: TopicPlan) -> None:
    if has_other_records(session, directory, topic):
        raise _foreign_records(topic.name)


def replay(session: Session, directory: ExportDirectory, topic: TopicPlan, compression: int, producer_id: int) -> None:
    assert topic.records is not None
    ends = [each.end_offset for each in session.retry(read_offsets, [topic.name], READ_COMMITTED)[topic.name]]
    check_replayed(session, directory, topic)
    with Progress("replaying", topic.records.count, has_bar=True, amount_text="{:,} records".format) as progress:
        for number, records in by_partition(directory, topic.records):
            end_offset = 0
            for batch in cut(records, topic.initial_settings | topic.settings):
                offsets = range(max(end_offset, ends[number]), end_offset := end_offset + len(batch))
                if offsets:
                    content = encode(batch[-len(offsets) :], compression, producer_id, offsets.start)
                    _append(session, (topic.name, number), content, offsets)
                progress.advance(len(batch))


def _append(session: Session, key: Key, batch: bytes, offsets: range) -> None:
    """A producer expires by the timestamps of its records, which are old here. So a retry first looks at the end."""
    attempts = count()

    def send(survey: Survey) -> int:
        if next(attempts) and read_stable_end(survey, key) == offsets.stop:
            return offsets.start
        return append_batch(survey, key, batch)

    if session.retry(send) != offsets.start:
        raise _foreign_records(key[0])


def _foreign_records(topic: str) -> CommandError:
    return CommandError(
        f"topic {topic} has records that the import did not write, so it can only begin again in a new topic."
        f" {DELETION_ADVICE}"
    )
