"""What imports have done to a cluster. It is kept in a topic of that cluster, so it is lost exactly when their work is.

A record has the identity of an export as its key, and an `Entry` in JSON as its value. An import claims a topic or a
group here while that is still unused, and only then fills it. So it knows its own work after a kill at any point.

Each run also lists the parts of the export that it sets up, such as a topic or an ACL. When it has finished, they
belong to the application, and no later run touches them. The list is in a header, because 0.7 refuses unknown fields.
"""

import json
from collections import defaultdict
from collections.abc import Collection
from dataclasses import asdict, dataclass, field
from hashlib import sha256

from kstore.cli.admin.changes import NewTopic, produce
from kstore.cli.exports.model import HISTORY_TOPIC
from kstore.cli.exports.reading import read_offsets, read_records
from kstore.cli.exports.session import Session
from kstore.cli.exports.typed_json import from_json
from kstore.cli.exports.writing import create_missing
from kstore.cli.terminal.errors import CommandError

PARTS_HEADER = "parts"
SETTINGS = {
    "cleanup.policy": "delete",
    "retention.ms": "-1",
    "retention.bytes": "-1",
    "max.message.bytes": str(64 << 20),
    "segment.bytes": str(64 << 20),
}


@dataclass(frozen=True)
class Claim:
    topic_id: str
    # The topic id of the source, and its ends before the copy began. A source that still runs may have grown since.
    archive_id: str | None
    archive_ends: list[int]


@dataclass
class Entry:
    """One step of an import."""

    topics: dict[str, Claim] = field(default_factory=dict)
    groups: list[str] = field(default_factory=list)
    # All runs replay records as the same producer.
    producer_id: int | None = None
    # The archives that others have written under this cluster's id. Exports pass them on as `ignored_archives`.
    foreign_archives: list[str] = field(default_factory=list)
    losses: list[str] | None = None
    has_store: bool = False
    is_finished: bool = False


@dataclass
class ImportHistory(Entry):
    """The sum of the steps. `is_finished` is that of the latest run."""

    has_ever_finished: bool = False
    # The parts of the latest run, and those of all runs that have finished.
    begun: Collection[str] | None = None
    done: set[str] = field(default_factory=set)
    # The claims and losses of a finished run of release 0.7, which did not list its parts.
    unlisted: Entry | None = None

    def add(self, later: Entry, parts: Collection[str] | None = None) -> None:
        self.topics |= later.topics
        self.groups += later.groups
        self.producer_id = later.producer_id if self.producer_id is None else self.producer_id
        self.foreign_archives += later.foreign_archives
        self.losses = self.losses if later.losses is None else later.losses
        self.has_store |= later.has_store
        self.is_finished = later.is_finished
        self.begun = self.begun if parts is None else parts
        self.done -= {part("topic", name) for name in later.topics}
        if later.is_finished:
            self.has_ever_finished = True
            if self.begun is None:
                self.unlisted = Entry(dict(self.topics), list(self.groups), losses=self.losses)
            self.done.update((part("topic", name) for name in self.topics) if self.begun is None else self.begun)


def part(*description: object) -> str:
    """The short name under which the history lists a part of an export."""
    return sha256(json.dumps(description, sort_keys=True).encode()).hexdigest()[:16]


def read_history(session: Session) -> defaultdict[str, ImportHistory]:
    """By the identity of the export. Raises CommandError."""
    imports: defaultdict[str, ImportHistory] = defaultdict(ImportHistory)
    if HISTORY_TOPIC not in session.survey.topics:
        return imports
    bounds = session.retry(read_offsets, [HISTORY_TOPIC])[HISTORY_TOPIC][0]
    for record in read_records(session, (HISTORY_TOPIC, 0), bounds.first_offset, bounds.end_offset):
        try:
            listed = dict(record.headers).get(PARTS_HEADER)
            parts = None if listed is None else listed.decode().split()
            imports[(record.key or b"").decode()].add(from_json(Entry, record.json()), parts)
        except ValueError as error:
            raise CommandError(
                f"offset {record.offset} of {HISTORY_TOPIC} is not the note of an import ({error}). If a newer kstore"
                " has written it, use that one. Otherwise delete that topic, and repeat no earlier import afterwards"
            ) from None
    return imports


def create_history(session: Session, replicas: int) -> None:
    session.retry(create_missing, [NewTopic(HISTORY_TOPIC, 1, replicas, SETTINGS)])


def append_entry(session: Session, identity: str, entry: Entry, parts: Collection[str] | None = None) -> None:
    """A retry may write it twice, which does no harm."""
    headers = [] if parts is None else [(PARTS_HEADER, " ".join(sorted(parts)).encode())]
    session.retry(produce, HISTORY_TOPIC, 0, identity.encode(), json.dumps(asdict(entry)).encode(), headers)
