"""Finds the archived topics of all clusters in a store. Everything here raises StoreError."""

from collections.abc import Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from functools import cached_property, partial
from itertools import compress
from operator import attrgetter

from kstore.client.stores.archive_files import ArchiveFiles
from kstore.client.stores.background import Call, map_ahead
from kstore.client.stores.initializing import is_initialized
from kstore.client.stores.manifest_cache import ManifestCache, StoredManifest
from kstore.client.stores.mark_files import read_marks
from kstore.client.stores.store import ObjectStore, StoreError
from kstore.errors import ConfigError, UnknownTopicOrPartitionError
from kstore.model import TopicPartition, uuid_to_text
from kstore.remote.envelope import DamagedArchiveError
from kstore.remote.manifest import Manifest
from kstore.remote.names import (
    MANIFEST,
    MAX_TOPIC_LENGTH,
    RESTORE_NOTE,
    STORE_FILE,
    parse_partition,
    parse_topic_id,
    topic_folder,
)
from kstore.remote.restore_notes import MAX_NOTE_BYTES, RestoreNote, decode_note

SHOWN_NAMES = 20
# A leader writes a manifest even for an empty partition.
NO_MANIFEST = "the partition has no files; they were lost, or its leader has not reached the store yet"


@dataclass(frozen=True)
class ArchivedTopic:
    store: ObjectStore
    cluster_id: str
    name: str
    id: bytes
    deleted_ms: int | None = None
    manifests: ManifestCache = field(default_factory=ManifestCache, compare=False, repr=False)

    @property
    def full_name(self) -> str:
        """It tells the topic from others with the same name."""
        return f"{self.name}.{uuid_to_text(self.id)}"

    @property
    def folder(self) -> str:
        return topic_folder(self.cluster_id, self.name, self.id)

    def files(self, partition: int) -> ArchiveFiles:
        return ArchiveFiles(self.store, self.cluster_id, TopicPartition(self.name, partition), self.id, self.manifests)

    @cached_property
    def stored_partitions(self) -> list[int]:
        return sorted(each for each in map(parse_partition, self.store.list_folders(self.folder)) if each is not None)

    def readable_manifests(self) -> Iterator[Manifest]:
        """The last partition comes first, because it knows the highest partition count."""
        for partition in reversed(self.stored_partitions):
            with suppress(DamagedArchiveError):
                if (stored := self.files(partition).read_manifest()) is not None:
                    yield stored.manifest

    @cached_property
    def stated_partition_count(self) -> int | None:
        """None if no manifest can be read."""
        return next((each.partition_count for each in self.readable_manifests()), None)

    @cached_property
    def partition_count(self) -> int:
        return max(self.stated_partition_count or 1, max(self.stored_partitions, default=0) + 1)

    @cached_property
    def has_files(self) -> bool:
        """With versioning, some stores still list the folder of a removed topic."""
        return next(self.store.list_files(self.folder), None) is not None

    def manifest(self, partition: int) -> Manifest:
        """An empty one for a partition that has never been archived. Raises DamagedArchiveError."""
        return self.stored_manifest(partition).manifest

    def stored_manifest(self, partition: int, known: StoredManifest | None = None) -> StoredManifest:
        """As `manifest`, with its version. It does not download the known one again."""
        files = self.files(partition)
        if known is not None:
            self.manifests.add(files.key_of(MANIFEST), known)
        if (stored := files.read_manifest()) is not None:
            return stored
        if next(files.list_objects(), None) is None:
            return StoredManifest(Manifest(self.name), "")
        raise DamagedArchiveError(f"{files.address_of(MANIFEST)}: the manifest is missing, but there are objects")

    @cached_property
    def restore_note(self) -> RestoreNote | None:
        stored = self.store.read(f"{self.folder}/{RESTORE_NOTE}", MAX_NOTE_BYTES)
        return None if stored is None else decode_note(stored.content)

    @property
    def is_unfinished_copy(self) -> bool:
        return self.restore_note is not None and not self.restore_note.is_copied

    @property
    def copied_from(self) -> str | None:
        """The folder of the archive from which a restore has made this one."""
        return None if self.restore_note is None else self.restore_note.source

    def describe(self) -> str:
        """Helps a person to choose among topics with the same name."""
        facts = [f"cluster {self.cluster_id}"]
        if self.deleted_ms is not None:
            facts.append("deleted")
        if self.copied_from is not None:
            state = "unfinished" if self.is_unfinished_copy else "restored"
            facts.append(f"{state} copy of {self.copied_from.rpartition('/')[2]}")
        return f"{self.full_name} ({', '.join(facts)})"

    def is_removed(self) -> bool:
        """Asks the store again. The removal of a deleted topic begins with its manifests, and ends with its mark."""
        if self.id in read_marks(self.store, self.cluster_id):
            return all(self.files(each).read_version() is None for each in self.stored_partitions)
        return next(self.store.list_files(self.folder), None) is None

    def check_partition(self, partition: int) -> None:
        if type(partition) is not int or not 0 <= partition < self.partition_count:
            last = self.partition_count - 1
            raise UnknownTopicOrPartitionError(f"{self.name} has the partitions 0 to {last}, but not {partition!r}")


def list_topics(store: ObjectStore) -> list[ArchivedTopic]:
    """Includes the deleted topics whose objects still exist."""
    return with_files(list_topic_folders(store))


def with_files(topics: Sequence[ArchivedTopic]) -> list[ArchivedTopic]:
    return list(compress(topics, map_ahead(attrgetter("has_files"), topics)))


def list_topic_folders(store: ObjectStore) -> list[ArchivedTopic]:
    """Includes empty folders, which are not topics. It takes a request for each folder to tell them apart."""
    folders = [each for each in store.list_folders("") if each != "lost+found"]  # Only root may read that one.
    # A single folder is almost certainly that of a cluster, so its listing need not wait for the check.
    only = Call(lambda: list(_folders_of(store, folders[0]))) if len(folders) == 1 else None
    clusters = list(compress(folders, map_ahead(partial(is_initialized, store), folders)))
    if not clusters:
        raise StoreError(
            f"{store.address} is not the store of any cluster, because none of its folders contains {STORE_FILE}; use"
            " the address in the brokers' rsm.config.url"
        )
    topics = only.result() if only else [topic for each in clusters for topic in _folders_of(store, each)]
    return sorted(topics, key=lambda topic: topic.name)


def topics_of(store: ObjectStore, cluster_id: str) -> list[ArchivedTopic]:
    return with_files(list(_folders_of(store, cluster_id)))


def _folders_of(store: ObjectStore, cluster_id: str) -> Iterator[ArchivedTopic]:
    folders, manifests = Call(partial(store.list_folders, cluster_id)), ManifestCache()
    deleted = {topic_id: mark.deleted_ms for topic_id, mark in read_marks(store, cluster_id).items()}
    for folder in folders.result():
        if (name := folder.rpartition(".")[0]) and (topic_id := parse_topic_id(folder)):
            topic = ArchivedTopic(store, cluster_id, name, topic_id, deleted.get(topic_id), manifests)
            if len(name) == MAX_TOPIC_LENGTH:
                topic = replace(topic, name=next((each.topic for each in topic.readable_manifests()), name))
            yield topic


def topics_named(store: ObjectStore, topics: Sequence[ArchivedTopic], name: str) -> list[ArchivedTopic]:
    """`name` may also be an id, or a full name. Raises UnknownTopicOrPartitionError if there is no such topic."""
    found = [each for each in topics if name in (each.name, each.full_name, uuid_to_text(each.id))]
    # A manifest shows that the folder is not empty, and the caller needs its partition count anyway.
    if (len(found) == 1 and found[0].stated_partition_count) or (found := with_files(found)):
        return found
    names = sorted({each.name for each in with_files(topics)})
    shown = ", ".join(names[:SHOWN_NAMES]) + (" and others" if names[SHOWN_NAMES:] else "")
    raise UnknownTopicOrPartitionError(f"{store.address} contains no topic {name!r}; it has {shown or 'none'}")


def only_one(namesakes: Sequence[ArchivedTopic]) -> ArchivedTopic:
    """Raises ConfigError if there are several."""
    first, *others = namesakes
    if not others:
        return first
    choices = ", ".join(each.describe() for each in namesakes)
    raise ConfigError(f"{first.store.address} contains several topics {first.name!r}; name one with its id: {choices}")


def find_topic(store: ObjectStore, name: str) -> ArchivedTopic:
    return only_one(topics_named(store, list_topic_folders(store), name))
