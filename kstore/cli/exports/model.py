"""The content of an export. `cluster.json` has the fields of `Export`, with a version and a checksum."""

import json
import re
from dataclasses import asdict, dataclass
from hashlib import sha256
from typing import Self

from kstore.cli.exports.typed_json import from_json
from kstore.cli.terminal.output import without_terminal_controls
from kstore.cli.terminal.places import parse_time_ms
from kstore.cluster import tiered
from kstore.cluster.access.acl import WILDCARD, Acl, Operation, Pattern, PatternType, Permission, ResourceType
from kstore.cluster.quotas.entity import Entity
from kstore.cluster.topic_names import validate_topic_name
from kstore.errors import KafkaError
from kstore.model import INTERNAL_TOPICS
from kstore.remote.names import parse_topic_id

VERSION = 1
HISTORY_TOPIC = "__kstore_imports"
UNSAVED_TOPICS = INTERNAL_TOPICS | {tiered.KAFKAS_TOPIC, HISTORY_TOPIC}
RECORDS_FILE = re.compile(r"records-[A-Za-z0-9._-]+-[0-9a-f]{16}\.jsonl")
EDIT_HINT = 'after a deliberate edit, set "checksum" to null'
# The ".0" at the end of a number in JSON.
ZERO_FRACTION = re.compile(r"(?<=\d)\.0(?=[,}])")

Settings = dict[str, str]


@dataclass(frozen=True)
class SavedRecords:
    file: str
    count: int
    checksum: str | None
    # For each partition, the offset up to which the records were saved. The export stops at an open transaction, so
    # this may be below the partition's end offset.
    end_offsets: list[int]


@dataclass(frozen=True)
class SavedTopic:
    id: str
    replicas: int
    first_offsets: list[int]
    end_offsets: list[int]
    settings: Settings
    # The defaults of the brokers that decide which records the topic accepts and keeps.
    inherited: Settings
    records: SavedRecords | None = None

    @property
    def is_tiered(self) -> bool:
        return tiered.is_true(self.settings, tiered.KEY)

    @property
    def has_records(self) -> bool:
        return self.records is not None and self.records.count > 0


@dataclass(frozen=True, slots=True)
class Commit:
    partition: int
    offset: int
    metadata: str = ""


@dataclass(frozen=True)
class SavedGroup:
    is_share_group: bool
    # By topic. The list is empty if the members had not committed there yet.
    offsets: dict[str, list[Commit]]
    settings: Settings


@dataclass(frozen=True)
class SavedAcl:
    """A row of `kstore acls list --json`."""

    resource: str
    pattern: str
    name: str
    principal: str
    host: str
    operation: str
    permission: str

    def parse(self) -> Acl:
        """Raises ValueError."""
        pattern = Pattern(ResourceType.named(self.resource), self.name, PatternType.named(self.pattern))
        return Acl(
            pattern, self.principal, self.host, Operation.named(self.operation), Permission.named(self.permission)
        )


@dataclass(frozen=True)
class SavedQuota:
    # None stands for the default of all names.
    entity: dict[str, str | None]
    limits: dict[str, float]


@dataclass(frozen=True)
class Export:
    cluster_id: str
    exported_at: str
    topics: dict[str, SavedTopic]
    groups: dict[str, SavedGroup]
    acls: list[SavedAcl]
    quotas: list[SavedQuota]
    # The SCRAM mechanisms for which each user had a password.
    users: dict[str, list[str]]
    # The topic ids of archives that an earlier cluster with the same id has left in the store.
    ignored_archives: list[str]

    @property
    def identity(self) -> str:
        """It survives a copy and an edit, so that an import can continue with either."""
        return f"{self.cluster_id} {self.exported_at}"

    @property
    def exported_ms(self) -> int:
        return _time_ms(self.exported_at)

    def encode(self) -> bytes:
        content = asdict(self)
        document = {"version": VERSION, "checksum": _checksum_of(content), **content}
        return f"{without_terminal_controls(json.dumps(document, indent=2, ensure_ascii=False))}\n".encode()

    @classmethod
    def decode(cls, text: str) -> Self:
        """Raises ValueError."""
        content = json.loads(text)
        if not isinstance(content, dict) or "version" not in content:
            raise ValueError("it is not an export, because it has no version")
        if (version := content.pop("version")) != VERSION:
            raise ValueError(f"it has version {version!r}, but this kstore reads only version {VERSION}")
        if content.pop("checksum", "") not in (None, _checksum_of(content)):
            raise ValueError(f"the content does not match its checksum; {EDIT_HINT}")
        export = from_json(cls, content)
        try:
            export._check()
        except KafkaError as error:
            raise ValueError(str(error)) from None
        return export

    def _check(self) -> None:
        _time_ms(self.exported_at)
        for name, topic in self.topics.items():
            _check_topic(name, topic)
        for quota in self.quotas:
            Entity.of(quota.entity)
        for acl in map(SavedAcl.parse, self.acls):
            # Kafka can have ACLs with this operation, and with any text as their host.
            if acl.operation is not Operation.TWO_PHASE_COMMIT:
                acl._replace(host=WILDCARD).check()


def has_shrunk(saved_end: int, end_offset: int) -> bool:
    """True if a log has lost more than an unclean election usually does."""
    return 2 * end_offset < saved_end


def _check_topic(name: str, topic: SavedTopic) -> None:
    validate_topic_name(name)
    if name in UNSAVED_TOPICS:
        raise ValueError(f"{name} is an internal topic")
    if parse_topic_id(topic.id) is None or not 0 < topic.replicas < 2**15:
        raise ValueError(f"{name} has an invalid id or number of replicas")
    if not 0 < len(topic.end_offsets) == len(topic.first_offsets) == len((topic.records or topic).end_offsets):
        raise ValueError(f"{name} needs a first and an end offset for each partition")
    if topic.records and not RECORDS_FILE.fullmatch(topic.records.file):
        raise ValueError(f"{topic.records.file!r} is not the name of a file with records")


def _time_ms(text: str) -> int:
    if (timestamp_ms := parse_time_ms(text)) is None:
        raise ValueError(f"{text!r:.60} is not a time")
    return timestamp_ms


def _checksum_of(content: object) -> str:
    """Returns the SHA-256 of the content in a canonical form, so that a tool such as jq may reformat the file.

    The form is JSON with sorted keys. A whole number has no fraction in it, because such tools write 5.0 as 5. Stored
    exports contain this checksum, so the form must not change.
    """
    canonical = ZERO_FRACTION.sub("", json.dumps(content, sort_keys=True))
    return sha256(canonical.encode()).hexdigest()
