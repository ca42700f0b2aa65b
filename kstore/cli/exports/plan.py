"""Decides what a cluster has after an import. Nothing here sends a request or reads a file."""

from collections.abc import Iterator, Mapping
from dataclasses import astuple, dataclass, replace
from enum import Enum
from statistics import median_high

from kstore.cli.admin.changes import NewTopic
from kstore.cli.archives.restore import CLOSED_TO_PRODUCERS
from kstore.cli.exports import settings
from kstore.cli.exports.archives import Archive, Archives, Extent, Skip
from kstore.cli.exports.batches import Measured
from kstore.cli.exports.history import Claim, ImportHistory, part
from kstore.cli.exports.model import (
    Commit,
    Export,
    SavedAcl,
    SavedGroup,
    SavedQuota,
    SavedRecords,
    SavedTopic,
    Settings,
    has_shrunk,
)
from kstore.cli.exports.target import Target
from kstore.cluster.quotas.entity import Entity

# Release 0.7 wrote these words into the losses in its history.
NO_AUTHORIZER = "because this cluster has no authorizer"


@dataclass(frozen=True)
class Facts:
    export: Export
    # The saved records by topic.
    records: Mapping[str, Measured]
    # None without --store.
    archives: Archives | None
    target: Target
    # The work of earlier runs.
    history: ImportHistory
    # The option --replicas.
    replicas: int | None

    def skip_of(self, topic: str) -> Skip | None:
        """Why the archive with the saved id is not restored."""
        saved = self.export.topics.get(topic)
        return self.archives.skipped.get(f"{topic}.{saved.id}") if saved and self.archives else None

    def claim_of(self, topic: str) -> Claim | None:
        """A claim ends with the deletion of its topic, or when a run has finished it."""
        claim, existing = self.history.topics.get(topic), self.target.topics.get(topic)
        is_open = part("topic", topic) not in self.history.done
        return claim if is_open and claim and existing and claim.topic_id == existing.id else None

    @property
    def is_in_use(self) -> bool:
        """True if the application may have changed the cluster since the export. The import then only adds to it."""
        return self.target.is_source or self.history.has_ever_finished


class Left(Enum):
    """Why an import does not change a topic."""

    KEPT = "keep as it is"
    IMPORTED = "already imported"
    DELETED = "already imported, and deleted since"


@dataclass(frozen=True)
class TopicPlan:
    name: str
    # None for a topic that was created after the export.
    saved: SavedTopic | None
    # At most one of the two fills the topic.
    archive: Archive | None
    records: SavedRecords | None
    partitions: list[Extent]
    replicas: int
    # The topic has the initial settings until it is filled.
    initial_settings: Settings
    settings: Settings
    unknown_keys: list[str]
    # True if a saved offset still means the same record.
    keeps_offsets: bool
    left: Left | None = None

    @property
    def new_topic(self) -> NewTopic:
        return NewTopic(self.name, len(self.partitions), self.replicas, self.initial_settings)

    @property
    def has_deleted_saved_records(self) -> bool:
        """True for a kept topic that retention or `topics empty` has emptied. A replay needs one that begins at 0."""
        return self.left is Left.KEPT and self.saved is not None and self.saved.has_records and self.is_empty

    @property
    def is_empty(self) -> bool:
        return all(each.first_offset == each.end_offset for each in self.partitions)

    @property
    def has_lost_all_records(self) -> bool:
        if self.saved is None or self.left is Left.DELETED or not self.is_empty:
            return False
        return self.saved.has_records if self.saved.records else self.saved.first_offsets != self.saved.end_offsets

    @property
    def archive_id(self) -> str | None:
        return self.archive.id if self.archive else None


@dataclass(frozen=True)
class Plan:
    facts: Facts
    topics: dict[str, TopicPlan]
    # This run sets only these groups, quotas and ACLs.
    groups: dict[str, SavedGroup]
    quotas: list[SavedQuota]
    acls: list[SavedAcl]
    # The parts that no earlier run has finished, for the history.
    parts: set[str]

    @property
    def open_topics(self) -> list[TopicPlan]:
        return [each for each in self.topics.values() if not each.left]

    @property
    def is_done(self) -> bool:
        return self.facts.history.is_finished and not self.parts


class _Parts:
    """Collects the parts that no earlier run has finished."""

    def __init__(self, history: ImportHistory) -> None:
        self._done = history.done
        self.open: set[str] = set()

    def take(self, *description: object, is_unlisted: bool = False) -> bool:
        """False if the part is done. `is_unlisted` says that a run of release 0.7 has done it."""
        if is_unlisted or (name := part(*description)) in self._done:
            return False
        self.open.add(name)
        return True


def make_plan(facts: Facts) -> Plan:
    export, target, parts = facts.export, facts.target, _Parts(facts.history)
    names = sorted({*export.topics, *(facts.archives.chosen if facts.archives else ())})
    saved_replicas = [settings.replicas_of(each, target.default_replicas) for each in export.topics.values()]
    usual_replicas = median_high(saved_replicas or [min(3, target.brokers)])
    topics = {name: _plan_topic(facts, name, usual_replicas) for name in names}
    for name, topic in topics.items():
        if not topic.has_deleted_saved_records and (parts.take("topic", name) or not topic.left):
            parts.open |= {part("topic", name), *([_records_part(facts, name)] if topic.records else [])}
    groups = {
        name: _plan_group(facts, name, topics, parts)
        for name, group in export.groups.items()
        if target.has_share_groups or not group.is_share_group
    }
    if facts.is_in_use:
        groups = {name: each for name, each in groups.items() if each.offsets or each.settings}
    return Plan(facts, topics, groups, list(_plan_quotas(facts, parts)), _plan_acls(facts, parts), parts.open)


def _records_part(facts: Facts, name: str) -> str:
    measured = facts.records.get(name)
    return part("records", name, measured and [each.end_offset for each in measured.partitions])


def _plan_topic(facts: Facts, name: str, usual_replicas: int) -> TopicPlan:
    saved, defaults = facts.export.topics.get(name), facts.target.topic_defaults
    archive = facts.archives.chosen.get(name) if facts.archives else None
    records = saved.records if saved and not archive and facts.skip_of(name) is not Skip.DELETED else None
    if left := _reason_to_leave(facts, name, archive, records):
        return _left(facts, name, left, records)
    existing = facts.target.topics.get(name)
    replicas = settings.replicas_of(saved, facts.target.default_replicas) if saved else usual_replicas
    replicas = existing.replicas if existing else facts.replicas or replicas
    if archive:
        partitions, wanted = _restored(facts, name, archive)
    else:
        partitions, wanted = _created(facts, name, records)
    final = settings.fitted(wanted, defaults)
    initial = CLOSED_TO_PRODUCERS if archive else final
    if records:
        initial = settings.for_replay(final, defaults, max(each.largest_batch for each in partitions))
    keeps_offsets = saved is not None and archive is not None and saved.id == archive.id
    unknown_keys = sorted(wanted.keys() - defaults)
    return TopicPlan(name, saved, archive, records, partitions, replicas, initial, final, unknown_keys, keeps_offsets)


def _reason_to_leave(facts: Facts, name: str, archive: Archive | None, records: SavedRecords | None) -> Left | None:
    claim, existing = facts.history.topics.get(name), facts.target.topics.get(name)
    has_records = records is not None and any(each.end_offset for each in facts.records[name].partitions)
    if part("topic", name) in facts.history.done:
        if claim and claim.archive_id is None and (archive or (has_records and not _was_replayed(facts, name))):
            return None
        if existing is None or (claim and claim.topic_id != existing.id):
            return Left.DELETED
        if claim:
            return Left.IMPORTED
    saved = facts.export.topics.get(name)
    if not (facts.target.is_source and saved and existing) or facts.claim_of(name):
        return None
    if existing.id != saved.id:
        return Left.KEPT if existing.may_have_archive and any(existing.end_offsets) else None
    return Left.KEPT if existing.may_have_archive or any(existing.end_offsets) or not has_records else None


def _was_replayed(facts: Facts, name: str) -> bool:
    """False if the finished run had an edited export with other records, or none."""
    if _records_part(facts, name) in facts.history.done:
        return True
    unlisted, existing = facts.history.unlisted, facts.target.topics.get(name)
    count = sum(each.end_offset for each in facts.records[name].partitions)
    if unlisted is None or (claim := unlisted.topics.get(name)) is None:
        return False
    return existing is None or existing.id != claim.topic_id or sum(existing.end_offsets) >= count


def _left(facts: Facts, name: str, left: Left, records: SavedRecords | None) -> TopicPlan:
    """Its partitions are those that the import has found or made, without the records that came later."""
    saved, existing = facts.export.topics.get(name), facts.target.topics.get(name)
    if saved is None or existing is None or left is Left.DELETED:
        return TopicPlan(name, saved, None, None, [], 0, {}, {}, [], keeps_offsets=False, left=left)
    source_id, ends = existing.id, existing.end_offsets
    if left is Left.IMPORTED:
        source_id, ends = facts.history.topics[name].archive_id or "", facts.history.topics[name].archive_ends
    if left is Left.KEPT or source_id:
        records, saved_ends = None, dict(enumerate(saved.end_offsets))
        is_local = left is Left.KEPT and not existing.may_have_archive
        partitions = [
            Extent(first, end, was_emptied=is_local and has_shrunk(saved_ends.get(number, 0), end))
            for number, (first, end) in enumerate(zip(existing.first_offsets, ends, strict=False))
        ]
    else:
        partitions, _ = _created(facts, name, records)
    return TopicPlan(name, saved, None, records, partitions, existing.replicas, {}, {}, [], source_id == saved.id, left)


def _restored(facts: Facts, name: str, archive: Archive) -> tuple[list[Extent], Settings]:
    saved, claim, defaults = facts.export.topics.get(name), facts.claim_of(name), facts.target.topic_defaults
    claimed_ends = dict(enumerate(claim.archive_ends)) if claim else {}
    partitions = [
        each._replace(end_offset=min(each.end_offset, claimed_ends.get(number, each.end_offset)))
        for number, each in enumerate(archive.partitions)
    ]
    if saved is None or saved.id != archive.id:
        return partitions, settings.of_later_archive(archive.settings, facts.export.topics.values(), defaults)
    unarchived = [Extent()] * (len(saved.end_offsets) - len(partitions))
    return partitions + unarchived, settings.of_both(saved, archive.settings, defaults)


def _created(facts: Facts, name: str, records: SavedRecords | None) -> tuple[list[Extent], Settings]:
    saved = facts.export.topics[name]
    wanted = settings.of_export(saved, facts.target.topic_defaults)
    if facts.archives is None or facts.skip_of(name) is Skip.CLOSED:
        wanted = settings.without_tiering(wanted)
    return facts.records[name].partitions if records else [Extent()] * len(saved.end_offsets), wanted


def _plan_group(facts: Facts, name: str, topics: Mapping[str, TopicPlan], parts: _Parts) -> SavedGroup:
    saved, unlisted = facts.export.groups[name], facts.history.unlisted
    was_claimed = unlisted is not None and name in unlisted.groups
    has_lost_state = any(each.has_lost_all_records for each in changelogs_of(facts.export, name, topics))
    offsets = {}
    for topic in (topics[each] for each in saved.offsets if each in topics and topics[each].left is not Left.DELETED):
        is_unlisted = was_claimed and unlisted is not None and topic.name in unlisted.topics
        is_open = parts.take("offsets", name, topic.name, is_unlisted=is_unlisted)
        if not topic.left or (is_open and not facts.target.has_offsets(name, topic.name)):
            offsets[topic.name] = list(_place(facts, [] if has_lost_state else saved.offsets[topic.name], topic))
    present = facts.target.group_settings.get(name, {}) if facts.is_in_use else {}
    known = {
        key: text
        for key, text in saved.settings.items()
        if key in facts.target.group_keys
        if parts.take("setting", name, key, is_unlisted=was_claimed) and key not in present
    }
    return replace(saved, offsets=offsets, settings=known)


def changelogs_of(export: Export, group: str, topics: Mapping[str, TopicPlan]) -> list[TopicPlan]:
    """Kafka Streams keeps its state in GROUP-STORE-changelog. Its offsets are valid only together with that state."""
    saved = export.groups[group]
    return [
        topic
        for name, topic in topics.items()
        if name.endswith("-changelog") and name.removesuffix("-changelog").startswith(f"{group}-")
        if name not in saved.offsets and not saved.is_share_group
        if group == max((each for each in export.groups if name.startswith(f"{each}-")), key=len)
    ]


def _place(facts: Facts, commits: list[Commit], topic: TopicPlan) -> Iterator[Commit]:
    """Each partition gets an offset within its records, because a consumer without one may reset to the end."""
    saved = {each.partition: each for each in commits}
    for number, extent in enumerate(topic.partitions):
        commit = saved.get(number)
        if commit and topic.records:
            offset = facts.records[topic.name].new_offsets[number][commit.offset]
            is_same_place = commit.offset <= topic.records.end_offsets[number]
        elif commit and topic.keeps_offsets and not extent.was_emptied:
            # After a loss, new records may have got the offsets that the group had already passed.
            later = facts.target.later_offsets.get((topic.name, number), extent.end_offset)
            offset = max(extent.first_offset, min(commit.offset, extent.end_offset, later))
            is_same_place = offset == commit.offset
        else:
            offset, is_same_place = extent.first_offset, False
        yield Commit(number, offset, commit.metadata if commit and is_same_place else "")


def _plan_quotas(facts: Facts, parts: _Parts) -> Iterator[SavedQuota]:
    present = {Entity.of(each.entity): each.limits for each in facts.target.quotas if facts.is_in_use}
    for quota in facts.export.quotas:
        limits = {
            key: value
            for key, value in quota.limits.items()
            if parts.take("quota", quota.entity, key, is_unlisted=facts.history.unlisted is not None)
            if key not in present.get(Entity.of(quota.entity), ())
        }
        if limits:
            yield replace(quota, limits=limits)


def _plan_acls(facts: Facts, parts: _Parts) -> list[SavedAcl]:
    if facts.target.acls is None:
        return []
    unlisted, present = facts.history.unlisted, set(facts.target.acls if facts.is_in_use else ())
    were_set = unlisted is not None and not any(NO_AUTHORIZER in each for each in unlisted.losses or ())
    taken = [each for each in facts.export.acls if parts.take("acl", astuple(each), is_unlisted=were_set)]
    return [each for each in taken if each not in present]
