"""Decides what a cluster has after an import. Nothing here sends a request or reads a file."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, replace
from statistics import median_high

from kstore.cli.changes import NewTopic
from kstore.cli.commands.exports import settings
from kstore.cli.commands.exports.archives import Archive, Archives, Extent, Skip
from kstore.cli.commands.exports.journal import Claim, Entry
from kstore.cli.commands.exports.model import Commit, Export, SavedAcl, SavedGroup, SavedRecords, SavedTopic, Settings
from kstore.cli.commands.exports.target import Target
from kstore.cli.commands.remote.restore import CLOSED_TO_PRODUCERS


@dataclass(frozen=True)
class Facts:
    export: Export
    # The saved records by topic.
    records: Mapping[str, list[Extent]]
    # None without --store.
    archives: Archives | None
    target: Target
    # The work of earlier runs.
    journal: Entry
    # The option --replicas.
    replicas: int | None

    def skip_of(self, topic: str) -> Skip | None:
        """Why the archive with the saved id is not restored."""
        saved = self.export.topics.get(topic)
        return self.archives.skipped.get(f"{topic}.{saved.id}") if saved and self.archives else None

    def claim_of(self, topic: str) -> Claim | None:
        """A claim ends with the deletion of its topic."""
        claim, existing = self.journal.topics.get(topic), self.target.topics.get(topic)
        return claim if claim and existing and claim.topic_id == existing.id else None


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

    @property
    def new_topic(self) -> NewTopic:
        return NewTopic(self.name, len(self.partitions), self.replicas, self.initial_settings)

    @property
    def archive_id(self) -> str | None:
        return self.archive.id if self.archive else None

    @property
    def keeps_offsets(self) -> bool:
        """True if a saved offset still means the same record."""
        return self.saved is not None and self.saved.id == self.archive_id


@dataclass(frozen=True)
class Plan:
    facts: Facts
    topics: dict[str, TopicPlan]
    groups: dict[str, SavedGroup]
    acls: list[SavedAcl]


def make_plan(facts: Facts) -> Plan:
    export, target = facts.export, facts.target
    names = sorted({*export.topics, *(facts.archives.chosen if facts.archives else ())})
    usual_replicas = median_high([each.replicas for each in export.topics.values()] or [min(3, target.brokers)])
    topics = {name: _plan_topic(facts, name, usual_replicas) for name in names}
    groups = {
        name: _plan_group(group, topics, target)
        for name, group in export.groups.items()
        if target.has_share_groups or not group.is_share_group
    }
    return Plan(facts, topics, groups, export.acls if target.has_authorizer else [])


def _plan_topic(facts: Facts, name: str, usual_replicas: int) -> TopicPlan:
    saved, defaults = facts.export.topics.get(name), facts.target.topic_defaults
    archive = facts.archives.chosen.get(name) if facts.archives else None
    records = saved.records if saved and not archive and facts.skip_of(name) is not Skip.DELETED else None
    existing = facts.target.topics.get(name)
    replicas = existing.replicas if existing else facts.replicas or (saved.replicas if saved else usual_replicas)
    if archive:
        partitions, wanted = _restored(facts, name, archive)
    else:
        partitions, wanted = _created(facts, name, records)
    final = settings.fitted(wanted, replicas, defaults)
    initial = CLOSED_TO_PRODUCERS if archive else final
    if records:
        initial = settings.for_replay(final, defaults, max(each.largest_batch for each in partitions))
    return TopicPlan(
        name, saved, archive, records, partitions, replicas, initial, final, sorted(wanted.keys() - defaults)
    )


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
    return facts.records[name] if records else [Extent()] * len(saved.end_offsets), wanted


def _plan_group(saved: SavedGroup, topics: Mapping[str, TopicPlan], target: Target) -> SavedGroup:
    offsets = {name: list(_place(commits, topics[name])) for name, commits in saved.offsets.items() if name in topics}
    known = {key: text for key, text in saved.settings.items() if key in target.group_keys}
    return replace(saved, offsets=offsets, settings=known)


def _place(commits: list[Commit], topic: TopicPlan) -> Iterator[Commit]:
    """Each partition gets an offset within its records, because a consumer without one may reset to the end."""
    valid = {each.partition: each for each in commits} if topic.keeps_offsets else {}
    for number, extent in enumerate(topic.partitions):
        commit = valid.get(number) or Commit(number, extent.first_offset)
        offset = max(extent.first_offset, min(commit.offset, extent.end_offset))
        yield commit if offset == commit.offset else Commit(number, offset)
