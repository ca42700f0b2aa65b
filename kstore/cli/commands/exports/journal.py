"""What imports have done to a cluster. It is kept in a topic of that cluster, so it is lost exactly when their work is.

A record has the identity of an export as its key, and an `Entry` in JSON as its value. An import claims a topic or a
group here while that is still unused, and only then fills it. So it knows its own work after a kill at any point.
"""

import json
from collections import defaultdict
from dataclasses import asdict, dataclass, field

from kstore.cli.changes import NewTopic, produce
from kstore.cli.commands.exports.model import JOURNAL_TOPIC
from kstore.cli.commands.exports.reading import read_offsets, read_records
from kstore.cli.commands.exports.session import Session
from kstore.cli.commands.exports.typed_json import from_json
from kstore.cli.commands.exports.writing import create_missing
from kstore.cli.terminal.errors import CommandError

SETTINGS = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "max.message.bytes": str(64 << 20),
    "segment.bytes": str(64 << 20),
    "min.insync.replicas": "1",
}


@dataclass(frozen=True)
class Claim:
    topic_id: str
    # The topic id of the source, and its ends before the copy began. A source that still runs may have grown since.
    archive_id: str | None
    archive_ends: list[int]


@dataclass
class Entry:
    """One step of an import, or the sum of its steps."""

    topics: dict[str, Claim] = field(default_factory=dict)
    groups: list[str] = field(default_factory=list)
    # All runs replay records as the same producer.
    producer_id: int | None = None
    # The archives that others have written under this cluster's id. Exports pass them on as `ignored_archives`.
    foreign_archives: list[str] = field(default_factory=list)
    losses: list[str] | None = None
    has_store: bool = False
    is_finished: bool = False

    def add(self, later: "Entry") -> None:
        self.topics |= later.topics
        self.groups += later.groups
        self.producer_id = later.producer_id if self.producer_id is None else self.producer_id
        self.foreign_archives += later.foreign_archives
        self.losses = self.losses if later.losses is None else later.losses
        self.has_store |= later.has_store
        self.is_finished |= later.is_finished


def read_journal(session: Session) -> defaultdict[str, Entry]:
    """The sum of the entries for each export. Raises CommandError."""
    imports: defaultdict[str, Entry] = defaultdict(Entry)
    if JOURNAL_TOPIC not in session.survey.topics:
        return imports
    bounds = session.retry(read_offsets, [JOURNAL_TOPIC])[JOURNAL_TOPIC][0]
    for record in read_records(session, (JOURNAL_TOPIC, 0), bounds.first_offset, bounds.end_offset):
        try:
            imports[(record.key or b"").decode()].add(from_json(Entry, record.json()))
        except ValueError as error:
            raise CommandError(
                f"offset {record.offset} of {JOURNAL_TOPIC} is not the note of an import ({error}); delete that topic"
            ) from None
    return imports


def create_journal(session: Session, replicas: int) -> None:
    session.retry(create_missing, [NewTopic(JOURNAL_TOPIC, 1, replicas, SETTINGS)])


def append_entry(session: Session, identity: str, entry: Entry) -> None:
    """A retry may write it twice, which does no harm."""
    session.retry(produce, JOURNAL_TOPIC, 0, identity.encode(), json.dumps(asdict(entry)).encode(), ())
