"""Finds the archives that an import restores."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import NamedTuple

from kstore.cli.commands.exports.directory import MAIN_FILE, NO_TIMESTAMP
from kstore.cli.commands.exports.model import EDIT_HINT, Export, Settings
from kstore.cli.commands.remote.restore import settings_of
from kstore.cli.terminal.errors import CommandError
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import ArchivedTopic, topics_of
from kstore.client.stores.later_objects import with_later_objects
from kstore.client.stores.store import Store
from kstore.model import uuid_to_text
from kstore.remote.manifest import Manifest


class Extent(NamedTuple):
    """The records that an import gives a partition."""

    first_offset: int = 0
    end_offset: int = 0
    size: int = 0
    # The timestamp from which retention counts for the first of them.
    oldest_ms: int = NO_TIMESTAMP
    holes: Sequence[range] = ()


class Skip(Enum):
    DELETED = "its topic was deleted"
    CLOSED = "it is closed, because tiering was turned off"
    UNFINISHED = "it is an unfinished copy"
    EARLIER = "it is older than the export, which does not have its topic"
    NAMESAKE = "another archive of that name is restored"


@dataclass(frozen=True)
class Archive:
    source: ArchivedTopic
    partitions: list[Extent]
    settings: Settings

    @property
    def id(self) -> str:
        return uuid_to_text(self.source.id)


@dataclass
class Archives:
    chosen: dict[str, Archive] = field(default_factory=dict)
    # By NAME.ID.
    skipped: dict[str, Skip] = field(default_factory=dict)


def find_archives(store: Store, export: Export, live_ids: Collection[bytes]) -> Archives:
    """Raises CommandError and KstoreError.

    The new cluster may have the saved cluster's id. So its topics, `live_ids`, may have archives in the same folder.
    """
    topics = [each for each in topics_of(store, export.cluster_id) if each.id not in live_ids]
    saved_ids = {each.id for each in export.topics.values()}
    earlier = {*export.ignored_archives, *(_sources_of(saved_ids, topics) - saved_ids)}
    namesakes: defaultdict[str, list[ArchivedTopic]] = defaultdict(list)
    archives = Archives()
    for topic in topics:
        if skip := _reason_to_skip(topic, earlier):
            archives.skipped[topic.full_name] = skip
        else:
            namesakes[topic.name].append(topic)
    for name, candidates in namesakes.items():
        topic = _choose(candidates, saved_ids)
        archives.skipped |= {each.full_name: Skip.NAMESAKE for each in candidates if each is not topic}
        manifests = list(map_ahead(partial(_read_manifest, topic), range(topic.partition_count)))
        # While tiering is being turned off, only some manifests are closed. It is safer to restore the others.
        if any(each.is_open for each in manifests):
            archives.chosen[name] = Archive(topic, list(map(_extent_of, manifests)), settings_of(manifests))
        else:
            archives.skipped[topic.full_name] = Skip.CLOSED
    return archives


def _read_manifest(topic: ArchivedTopic, partition: int) -> Manifest:
    return with_later_objects(topic.files(partition), topic.manifest(partition))


def _source_id(topic: ArchivedTopic) -> str | None:
    return topic.copied_from and topic.copied_from.rpartition(".")[2]


def _sources_of(ids: Iterable[str], topics: Sequence[ArchivedTopic]) -> set[str]:
    """The archives from which these were copied, directly or through others."""
    sources = dict(zip((uuid_to_text(each.id) for each in topics), map_ahead(_source_id, topics), strict=True))
    found: set[str] = set()
    for source in map(sources.get, ids):
        while source and source not in found:
            found.add(source)
            source = sources.get(source)
    return found


def _reason_to_skip(topic: ArchivedTopic, earlier: Collection[str]) -> Skip | None:
    if topic.deleted_ms is not None:
        return Skip.DELETED
    if topic.is_unfinished_copy:
        return Skip.UNFINISHED
    return Skip.EARLIER if uuid_to_text(topic.id) in earlier else None


def _choose(namesakes: Sequence[ArchivedTopic], saved_ids: Collection[str]) -> ArchivedTopic:
    """The saved one, or else the original. An import into another cluster with the same id may have made copies."""
    by_id = {uuid_to_text(each.id): each for each in namesakes}
    saved = [each for id, each in by_id.items() if id in saved_ids]
    if len(best := saved or [each for each in namesakes if _source_id(each) not in by_id]) != 1:
        raise CommandError(
            f"the store has several archives of {namesakes[0].name} that the export does not know: {', '.join(by_id)}."
            f' Add the unwanted ids to "ignored_archives" in {MAIN_FILE}; {EDIT_HINT}'
        )
    return best[0]


def _extent_of(manifest: Manifest) -> Extent:
    rows = manifest.rows
    oldest_ms = next((each.max_timestamp for each in rows if each.has_object), NO_TIMESTAMP)
    holes = [range(each.first_offset, each.end_offset) for each in rows if not each.has_object]
    return Extent(manifest.start_offset, manifest.end_offset, rows.size_in_bytes, oldest_ms, holes)
