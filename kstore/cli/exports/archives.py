"""Finds the archives that an import restores."""

from collections import defaultdict
from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field
from enum import Enum
from functools import partial
from typing import NamedTuple

from kstore.cli.archives.restore import settings_of
from kstore.cli.exports.directory import MAIN_FILE, NO_TIMESTAMP
from kstore.cli.exports.model import EDIT_HINT, Export, SavedTopic, Settings
from kstore.cli.terminal.errors import CommandError
from kstore.client.stores.background import map_ahead
from kstore.client.stores.catalog import ArchivedTopic, topics_of
from kstore.client.stores.later_objects import with_later_objects
from kstore.client.stores.store import ObjectStore
from kstore.cluster import tiered
from kstore.log.storage.directory import shell_word
from kstore.model import uuid_to_text
from kstore.remote.manifest import Manifest
from kstore.remote.names import RESTORED

# An import has this among the settings in the notes of its copies. `kstore remote restore` refuses that key.
IMPORT_MARK = {tiered.KEY: "true"}
# S3 cuts the time of a change to whole seconds.
TIME_STEP_MS = 1000


class Extent(NamedTuple):
    """The records that an import gives a partition."""

    first_offset: int = 0
    end_offset: int = 0
    size: int = 0
    # The timestamp from which retention counts for the first of them.
    oldest_ms: int = NO_TIMESTAMP
    holes: Sequence[range] = ()
    lacks_archive: bool = False
    # The size of a batch with the largest saved record.
    largest_batch: int = 0
    # True if the partition has kept its topic id, but has lost its records and begun again at offset 0.
    was_emptied: bool = False


class Skip(Enum):
    DELETED = "its topic was deleted"
    CLOSED = "it is closed, because tiering was turned off"
    UNFINISHED = "it is an unfinished copy"
    COPY = "it is a copy that another import has made"
    GROWN_COPY = "it is a copy that another import has made, and has grown since"
    EMPTY = "it has never had a record, so the saved ones are replayed"
    IGNORED = "the export ignores it, as it does the archives of earlier clusters"
    ANCESTOR = "a saved topic was restored from it"
    EARLIER = "the export does not have its topic, and its files are older than the export, unless a clock was wrong"
    NAMESAKE = "another archive of that name is restored"


@dataclass(frozen=True)
class Archive:
    source: ArchivedTopic
    partitions: list[Extent]
    settings: Settings
    # True if only the times of its files connect it with the saved cluster. A copy of the store has new times.
    is_doubtful: bool

    @property
    def id(self) -> str:
        return uuid_to_text(self.source.id)


@dataclass
class Archives:
    chosen: dict[str, Archive] = field(default_factory=dict)
    # By NAME.ID.
    skipped: dict[str, Skip] = field(default_factory=dict)


def find_archives(
    store: ObjectStore,
    export: Export,
    live_ids: Collection[bytes],
    settled: Collection[str],
    *,
    is_source: bool,
    has_same_id: bool,
) -> Archives:
    """Raises CommandError and KstoreError.

    The new cluster may have the saved cluster's id. So its topics, `live_ids`, may have archives in the same folder.
    The topics with the names in `settled` need no archive any more. An import into the exported cluster itself,
    `is_source`, is how a user undoes a deletion, so it also takes a deleted archive that is still whole. If all saved
    topics were deleted, only the cluster id can show that: `has_same_id`.
    """
    topics = [each for each in topics_of(store, export.cluster_id) if each.id not in live_ids]
    saved_ids = {each.id for each in export.topics.values()}
    is_source |= has_same_id and all(each.deleted_ms is not None for each in topics if _saved_as(each, export))
    ancestors = _sources_of(saved_ids, topics)
    namesakes: defaultdict[str, list[Archive]] = defaultdict(list)
    skipped = {}
    for topic in (each for each in topics if each.name not in settled):
        skip = _reason_to_skip(topic, export, ancestors)
        if skip is Skip.DELETED and is_source and _saved_as(topic, export) and not topic.is_removed():
            skip = None
        if isinstance(found := skip or _read_archive(topic, export), Skip):
            skipped[topic.full_name] = found
        else:
            namesakes[topic.name].append(found)
    chosen = {name: _choose(candidates, saved_ids) for name, candidates in namesakes.items()}
    for name, candidates in namesakes.items():
        skipped |= {each.source.full_name: Skip.NAMESAKE for each in candidates if each is not chosen[name]}
        _check_displacement(chosen[name], export, skipped)
    return Archives(chosen, skipped)


def _check_displacement(archive: Archive, export: Export, skipped: Mapping[str, Skip]) -> None:
    saved = export.topics.get(name := archive.source.name)
    if archive.is_doubtful and saved and saved.records and skipped.get(f"{name}.{saved.id}") is not Skip.DELETED:
        raise CommandError(
            f"{name} has saved records, and an archive with another id, which may belong to an earlier cluster. To"
            f' replay the records, add "{archive.id}" to "ignored_archives" in {MAIN_FILE}. If the topic was recreated'
            f' after the export, set its "records" to null instead; {EDIT_HINT}'
        )


def _saved_as(topic: ArchivedTopic, export: Export) -> SavedTopic | None:
    saved = export.topics.get(topic.name)
    return saved if saved and saved.id == uuid_to_text(topic.id) else None


def _read_archive(topic: ArchivedTopic, export: Export) -> Archive | Skip:
    """While tiering is being turned on or off, only some manifests are closed. The export may show the direction."""
    manifests = list(map_ahead(partial(_read_manifest, topic), range(topic.partition_count)))
    is_turned_off = (saved := _saved_as(topic, export)) and tiered.is_turned_off(saved.settings)
    if not any(each.is_open for each in manifests) or (is_turned_off and any(each.is_closed for each in manifests)):
        return Skip.CLOSED
    if saved and saved.has_records and not any(each.end_offset for each in manifests):
        return Skip.EMPTY
    timestamps = (row.max_timestamp for each in manifests for row in each.rows)
    is_doubtful = saved is None and max(timestamps, default=NO_TIMESTAMP) < export.exported_ms
    return Archive(topic, list(map(_extent_of, manifests)), settings_of(manifests), is_doubtful)


def _read_manifest(topic: ArchivedTopic, partition: int) -> Manifest:
    files = topic.files(partition)
    manifest, present = with_later_objects(files, topic.manifest(partition)), files.object_sizes()
    missing = [row for row in manifest.rows if row.has_object and row.name not in present]
    # The retention of a running source may just have deleted them.
    if missing and missing[-1].end_offset > topic.manifest(partition).start_offset:
        raise CommandError(
            f"{files.key_of(missing[-1].name)} is missing in the store. Put it back. If it is lost for good, run"
            f" `kstore remote rebuild {shell_word(topic.store.address)} {topic.full_name} --partition {partition}"
            " --give-up`"
        )
    return manifest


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


def _reason_to_skip(topic: ArchivedTopic, export: Export, ancestors: Collection[str]) -> Skip | None:
    if topic.deleted_ms is not None:
        return Skip.DELETED
    if topic.is_unfinished_copy:
        return Skip.UNFINISHED
    if (topic_id := uuid_to_text(topic.id)) in export.ignored_archives:
        return Skip.IGNORED
    if _saved_as(topic, export):
        return None
    if topic.restore_note and IMPORT_MARK.items() <= topic.restore_note.settings.items():
        has_grown = any(row.claim > RESTORED for each in topic.readable_manifests() for row in each.rows)
        return Skip.GROWN_COPY if has_grown else Skip.COPY
    if topic_id in ancestors:
        return Skip.ANCESTOR
    return None if _has_changed_since(topic, export.exported_ms) else Skip.EARLIER


def _has_changed_since(topic: ArchivedTopic, time_ms: int) -> bool:
    files = topic.store.list_files(topic.folder)
    return any(each.modified_ms is None or each.modified_ms + TIME_STEP_MS > time_ms for each in files)


def _choose(namesakes: Sequence[Archive], saved_ids: Collection[str]) -> Archive:
    """The saved one, or else the original. A restore on another cluster with the same id may have made copies."""
    ids = [each.id for each in namesakes]
    saved = [each for each in namesakes if each.id in saved_ids]
    if len(best := saved or [each for each in namesakes if _source_id(each.source) not in ids]) != 1:
        raise CommandError(
            f"the store has several later archives of {namesakes[0].source.name}: {', '.join(ids)}."
            f' Add the unwanted ids to "ignored_archives" in {MAIN_FILE}; {EDIT_HINT}'
        )
    return best[0]


def _extent_of(manifest: Manifest) -> Extent:
    rows = manifest.rows
    oldest_ms = next((each.max_timestamp for each in rows if each.has_object), NO_TIMESTAMP)
    holes = [each.offsets for each in rows if not each.has_object]
    return Extent(
        manifest.start_offset, manifest.end_offset, rows.size_in_bytes, oldest_ms, holes, not manifest.is_open
    )
