"""The common part of groups of both protocols: an id, committed offsets, and the steps of a deletion (Group.java)."""

from abc import ABC, abstractmethod
from collections.abc import Collection, Mapping
from typing import ClassVar, NamedTuple

from kstore.coordinator.group.offsets import GroupOffsets, PartitionKey
from kstore.coordinator.group.offsets_core import OffsetAndMetadata
from kstore.coordinator.group.results import GroupDescription, ListedGroup
from kstore.coordinator.group.topics import Topics
from kstore.coordinator.writes import Record
from kstore.coordinator.writes_core import Write
from kstore.errors import CoordinatorNotAvailableError, FencedInstanceIdError, UnknownMemberIdError


class GroupSummary(NamedTuple):
    """Summary for metrics. `committed` is a copy of the offsets, by topic and partition."""

    group_id: str
    type: str
    state: str
    member_count: int
    committed: dict[str, dict[int, OffsetAndMetadata]]


class Group(ABC):
    __slots__ = ("group_id", "is_stored", "offsets", "tombstone_write")

    TYPE: ClassVar[str]

    def __init__(self, group_id: str) -> None:
        self.group_id = group_id
        self.offsets = GroupOffsets()
        self.is_stored = False  # the log may have a record of the group
        self.tombstone_write: Write | None = None  # the last write of tombstones in flight

    # --- members ---

    @property
    @abstractmethod
    def member_ids(self) -> Collection[str]:
        """The ids that have a session."""

    @property
    @abstractmethod
    def is_empty(self) -> bool:
        """True in the state Empty."""

    @property
    def has_known_topics(self) -> bool:
        """False if the members are no consumers."""
        return True

    @abstractmethod
    def is_subscribed_to(self, topic: str) -> bool: ...

    # --- deletion ---

    @property
    def is_unused(self) -> bool:
        """True if the group can be removed from memory without a loss: it has no members, no offsets and no record in
        the log."""
        return not self.is_stored and self.is_empty and not self.member_ids and not self.offsets

    @property
    @abstractmethod
    def is_dead(self) -> bool:
        """True while the group's tombstones are written."""

    @abstractmethod
    def mark_dead(self) -> None: ...

    @abstractmethod
    def restore_state(self) -> None:
        """Makes a dead group empty again."""

    def check_not_dead(self) -> None:
        if self.is_dead:
            raise CoordinatorNotAvailableError(f"{self.group_id!r} is being deleted")

    @abstractmethod
    def tombstones(self) -> list[Record]:
        """The records that end the group, without those of its offsets."""

    @abstractmethod
    def expired_offsets(self, *, wall_ms: int, retention_ms: int) -> list[PartitionKey]: ...

    # --- descriptions ---

    @abstractmethod
    def describe(self) -> GroupDescription: ...

    @abstractmethod
    def listed(self) -> ListedGroup: ...

    @property
    @abstractmethod
    def member_count(self) -> int: ...

    def summary(self, existing: Topics) -> GroupSummary:
        committed = self.offsets.valid(existing)
        return GroupSummary(self.group_id, self.TYPE, self.listed().group_state, self.member_count, committed)


def check_instance(group_id: str, static_members: Mapping[str, str], instance_id: str, member_id: str) -> None:
    """Raises UnknownMemberIdError, or FencedInstanceIdError if the instance has another member id (KIP-345)."""
    current = static_members.get(instance_id)
    if current is None:
        raise UnknownMemberIdError(f"{group_id!r} has no instance {instance_id!r}")
    if current != member_id:
        raise FencedInstanceIdError(f"instance {instance_id!r} is member {current!r}, not {member_id!r}")
