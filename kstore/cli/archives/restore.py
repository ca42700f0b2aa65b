"""`kstore remote restore`: creates a topic from an archive, which it leaves unchanged.

1. Create an ordinary topic with `max.message.bytes=0`, so that no producer can write first.
2. Note the source in the new topic's folder, and copy the archives there.
3. Turn tiering on, together with the retention. The leaders move their logs to the ends (rule compare-first).
4. When all replicas are there, apply the other settings, which admits producers.

The note and the topic's settings show how far an interrupted run has come, so the next one continues there.
"""

import os
import time
from collections.abc import Callable, Mapping, Sequence
from typing import NamedTuple

from kstore.cli.admin.alter_configs import alter_topics
from kstore.cli.admin.changes import create_topic
from kstore.cli.archives.copying import choose_saved, copy_archives
from kstore.cli.archives.init import find_other_store
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.pool import RETRY_S
from kstore.cli.clients.survey import Survey
from kstore.cli.inspection.configs import read_topic_configs
from kstore.cli.inspection.offsets import replica_offsets
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, offsets_texts, some_of, warn
from kstore.client.stores.catalog import ArchivedTopic, list_topics, only_one, topics_named
from kstore.client.stores.initializing import is_initialized
from kstore.client.stores.later_objects import with_later_objects
from kstore.client.stores.store import ObjectStore
from kstore.cluster import tiered
from kstore.common.units import size_text
from kstore.log.storage.directory import shell_word
from kstore.model import LATEST_TIMESTAMP
from kstore.remote.manifest import Manifest
from kstore.remote.names import RESTORE_NOTE, RESTORED
from kstore.remote.recovery import longest_retention
from kstore.remote.restore_notes import RestoreNote

SIZE_KEY = "max.message.bytes"
CLOSED_TO_PRODUCERS = {SIZE_KEY: "0"}
REPEAT_ADVICE = "Repeat the command to continue the restore"


class Wanted(NamedTuple):
    new_name: str | None = None
    replicas: int | None = None
    settings: Mapping[str, str] = {}
    saved_manifests: Sequence[str] = ()


def restore_topic(store: ObjectStore, client: ClusterClient, topic: str, wanted: Wanted, *, wait_s: float) -> None:
    """Raises CommandError and KstoreError."""
    if tiered.KEY in wanted.settings or _refuses_producers(wanted.settings):
        raise UsageError(f"a restore sets {tiered.KEY} and {SIZE_KEY}=0 itself, so --config cannot")
    survey = Survey(client)
    namesakes = topics_named(store, list_topics(store), topic)
    name = namesakes[0].name if wanted.new_name is None else wanted.new_name
    source = _choose_source(namesakes, survey.topic_ids.get(name))
    restore = Restore(source, client, wanted._replace(new_name=name), wait_s=wait_s)
    check_cluster(store, survey)
    manifests = restore.read_manifests(source.partition_count)
    archived = settings_of(manifests)
    if name not in survey.topics:
        size = len(manifests), wanted.replicas or -1
        create_topic(client, name, *size, {**archived, **wanted.settings}, validate_only=True)
        create_topic(client, name, *size, CLOSED_TO_PRODUCERS)
    restore.fill(manifests, archived)


def check_cluster(store: ObjectStore, survey: Survey) -> None:
    address, cluster_id = store.address, survey.cluster_id
    if mismatch := find_other_store(store, survey):
        raise CommandError(f"a restore copies only within the cluster's own store; {mismatch}")
    if not is_initialized(store, cluster_id):
        raise CommandError(
            f"{address} is not initialized for cluster {cluster_id}. If all its brokers have this address in"
            f" rsm.config.url, run `kstore remote init {shell_word(address)}` first"
        )
    if address.startswith("file://") and os.geteuid() == 0:
        folder = f"{address.removeprefix('file://')}/{cluster_id}"
        if owner := os.stat(folder).st_uid:
            raise CommandError(
                f"{folder} belongs to user {owner}, who could not change a copy that root has made;"
                " run the command as the brokers' user"
            )


class Restore:
    """The steps after the creation of the topic. The methods raise CommandError and KstoreError."""

    def __init__(self, source: ArchivedTopic, client: ClusterClient, wanted: Wanted, *, wait_s: float) -> None:
        self._source, self._client, self._wanted, self._wait_s = source, client, wanted, wait_s
        self._store, self._name = source.store, wanted.new_name or source.name
        self._saved = choose_saved(source, wanted.saved_manifests)

    def read_manifests(self, partition_count: int) -> list[Manifest]:
        manifests = list(map(self._manifest_of, range(partition_count)))
        if not any(each.is_open for each in manifests):
            raise CommandError(f"{self._source.full_name} has no archive, as after tiering was turned off")
        return manifests

    def fill(self, manifests: Sequence[Manifest], archived: Mapping[str, str], *, should_warn: bool = True) -> None:
        target, own = self._retry(self._find_target)
        note, is_tiered = self._note_for(target, own), tiered.is_true(own, tiered.KEY)
        if note.is_copied and is_tiered and not _refuses_producers(own):
            print(f"{self._name} was already restored from {note.source}, so nothing was changed")
            return
        self._check_unused(own, len(manifests))
        settings = {**archived, **note.settings}
        if should_warn:
            _warn_of_missing_records(self._source.name, manifests, settings)
        self._copy(manifests, target, note)
        if not is_tiered:
            first = (tiered.KEY, "cleanup.policy", "retention.", "local.retention.")
            self._alter({key: value for key, value in settings.items() if key.startswith(first)})
        claimed = [self._retry(_claimed_size, target, number) for number in range(len(manifests))]
        self._retry(self._check_replicas, [end_offset for end_offset, _ in claimed])
        self._alter({SIZE_KEY: None, **settings})
        self._retry(self._check_open)
        total = size_text(sum(size for _, size in claimed))
        print(f"restored {self._name} from {note.source}: {count_text(len(claimed), 'partition')}, {total}")

    def _copy(self, manifests: Sequence[Manifest], target: ArchivedTopic, note: RestoreNote) -> None:
        key = f"{target.folder}/{RESTORE_NOTE}"
        if target.restore_note is None:
            self._store.swap(key, note.encode(), None)
        elif note != target.restore_note:
            self._store.write(key, note.encode())
        if not note.is_copied:
            copy_archives(self._source, manifests, target)
            self._store.write(key, note._replace(is_copied=True).encode())

    def _manifest_of(self, partition: int) -> Manifest:
        if partition in self._saved:
            return self._source.files(partition).require_manifest(self._saved[partition])
        stored = self._source.manifest(partition)
        if (whole := with_later_objects(self._source.files(partition), stored)) is not stored:
            (offsets,) = offsets_texts([range(max(stored.end_offset, whole.start_offset), whole.end_offset)])
            print(f"{self._source.name}-{partition}: including the offsets {offsets}, which its manifest does not list")
        return whole

    def _find_target(self) -> tuple[ArchivedTopic, dict[str, str]]:
        """The new topic, and its own settings."""
        self._survey = survey = Survey(self._client, [self._name])
        if (rows := read_topic_configs(survey, [self._name]).get(self._name)) is None:
            raise CommandError(f"the settings of {self._name} cannot be read, which needs DescribeConfigs")
        own = {row["key"]: row["value"] for row in rows if row["source"] == "topic"}
        return ArchivedTopic(self._store, survey.cluster_id, self._name, survey.topic_ids[self._name]), own

    def _note_for(self, target: ArchivedTopic, own: Mapping[str, str]) -> RestoreNote:
        """It keeps the settings of earlier runs. Refuses a topic that this restore has not created."""
        saved = {str(partition): name for partition, name in self._saved.items()}
        note, is_own_source = target.restore_note, target.id == self._source.id
        if note is None and own == CLOSED_TO_PRODUCERS:
            return RestoreNote(self._source.folder, saved, self._wanted.settings)
        if is_own_source and (note is None or saved):
            raise CommandError(f"the topic {self._name} already exists, with this archive; use --as to make a copy")
        if note is None or not (is_own_source or (note.source, note.manifests) == (self._source.folder, saved)):
            raise self._name_is_taken()
        return note._replace(settings={**note.settings, **self._wanted.settings})

    def _check_unused(self, own: Mapping[str, str], partition_count: int) -> None:
        partitions = self._survey.topics[self._name]
        if not _refuses_producers(own) or len(partitions) != partition_count:
            raise self._name_is_taken()
        if not tiered.is_true(own, tiered.KEY) and any(self._retry(self._log_ends).values()):
            raise self._name_is_taken()
        if self._wanted.replicas not in (None, count := len(partitions[0].replicas)):
            raise CommandError(f"the restore of {self._name} has begun with --replicas {count}; continue with that")

    def _name_is_taken(self) -> CommandError:
        return CommandError(f"the topic {self._name} already exists; choose another name with --as")

    def _log_ends(self) -> dict[tuple[int, int], int]:
        """The end offset of each replica, by broker and partition."""
        survey = Survey(self._client, [self._name])
        ends = replica_offsets(survey, self._name, LATEST_TIMESTAMP)
        for partition in survey.topics[self._name]:
            for broker in partition.replicas:
                if (broker, partition.number) not in ends:
                    raise CommandError(f"broker {broker} does not report its log of {self._name}-{partition.number}")
        return ends

    def _check_replicas(self, ends: Sequence[int]) -> None:
        """A replica that became the leader with an empty log would give the restored offsets to new records."""
        for (broker, number), offset in self._log_ends().items():
            if offset < ends[number]:
                raise CommandError(f"{self._name}-{number} has not reached offset {ends[number]} on broker {broker}")

    def _check_open(self) -> None:
        if _refuses_producers(self._find_target()[1]):
            raise CommandError(f"{self._name} still has {SIZE_KEY}=0")

    def _alter(self, values: Mapping[str, str | None]) -> None:
        alter_topics(self._client, {self._name: values})

    def _retry[Result](self, attempt: Callable[..., Result], *arguments: object) -> Result:
        deadline = time.monotonic() + self._wait_s
        while True:
            try:
                return attempt(*arguments)
            except CommandError as error:
                if time.monotonic() > deadline:
                    raise CommandError(f"{error}. {REPEAT_ADVICE}") from None
            time.sleep(RETRY_S)


def _choose_source(namesakes: Sequence[ArchivedTopic], target_id: bytes | None) -> ArchivedTopic:
    """Once its source is gone, a whole copy finishes its restore from its own manifests."""
    if not (whole := [each for each in namesakes if not each.is_unfinished_copy]):
        raise CommandError(f"{namesakes[0].full_name} is only a partial copy, from a restore that has not finished")
    return only_one([each for each in whole if each.id != target_id] or whole)


def _refuses_producers(settings: Mapping[str, str]) -> bool:
    return CLOSED_TO_PRODUCERS.items() <= settings.items()


def settings_of(manifests: Sequence[Manifest]) -> dict[str, str]:
    configs = [each.config for each in manifests if each.is_open]
    own = {key: value for config in configs for key, value in config.items() if not _refuses_producers({key: value})}
    return {"cleanup.policy": "delete", **own, **longest_retention(configs), tiered.KEY: "true"}


def _claimed_size(target: ArchivedTopic, partition: int) -> tuple[int, int]:
    """The end offset and the bytes of the copy."""
    if (manifest := target.manifest(partition)).claim == RESTORED:
        raise CommandError(
            f"the leader of {target.name}-{partition} has not taken over its archive. Check that it has"
            f" rsm.config.url={target.store.address}, and look for errors in its output"
        )
    return manifest.end_offset, manifest.rows.size_in_bytes


def _warn_of_missing_records(name: str, manifests: Sequence[Manifest], settings: Mapping[str, str]) -> None:
    for number, manifest in enumerate(manifests):
        if not manifest.is_open:
            warn(f"{name}-{number} has no archive, so it will be empty")
        if holes := offsets_texts(manifest.rows.holes()):
            warn(
                f"{name}-{number} lacks the offsets {some_of(holes)}, where consumers stop; see `kstore remote rebuild`"
            )
    limit = settings["retention.ms"]
    times = [each.rows[0].max_timestamp for each in manifests if each.rows and each.rows[0].has_object]
    if times and limit.isdecimal() and min(times) + int(limit) < 1000 * time.time():
        warn(f"retention.ms={limit} will delete old records from the copy; a restore with -c retention.ms=-1 keeps all")
