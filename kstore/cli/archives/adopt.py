"""`kstore remote adopt`: hands the archives of a standalone broker to its restored backup.

All logs are compared first (rule compare-first). The metadata changes next, then the logs and the manifests. The file
that makes a broker wait for this command is removed last, so an interrupted run can be repeated.
"""

import os
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, suppress
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch
from kstore._native.system_clock import SystemClock
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, some_of, warn
from kstore.client.stores.archive_files import with_new_write_id
from kstore.client.stores.catalog import ArchivedTopic, topics_of
from kstore.client.stores.initializing import require_initialized
from kstore.client.stores.opening import open_store
from kstore.client.stores.store import ObjectStore
from kstore.cluster import tiered
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.cluster.standalone_election import LoadedLog, claim_leadership, raise_epoch_above
from kstore.cluster.topic_changes import DIRECTORY_UNASSIGNED, Placement, config_records, grow_topic
from kstore.embedded.reading.reader import content
from kstore.errors import DirectoryInUseError
from kstore.log.checks.epochs import epoch_at
from kstore.log.config import LogConfig
from kstore.log.file_table import ADOPT_FILE
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage.checkpoint_file import fsync_directory, replace_file
from kstore.model import TopicPartition
from kstore.protocol.schema import Message
from kstore.remote.claims import Fit, Tail, compare
from kstore.remote.expiry import Limits, total_limits
from kstore.remote.manifest import Manifest
from kstore.remote.names import mark_key
from kstore.remote.objects import BatchId, identify
from kstore.remote.recovery import adopted, longer_retention
from kstore.server.app import open_logs
from kstore.server.backends.standalone.metadata_dir import open_metadata, stray_check
from kstore.server.config.dynamic_config import effective_config
from kstore.server.config.server_config import ServerConfig
from kstore.server.descriptors import raise_descriptor_limit
from kstore.server.metadata.catalog import log_config
from kstore.server.remote.local_log import DAMAGE


class Step(NamedTuple):
    topic: ArchivedTopic
    key: TopicPartition
    manifest: Manifest
    version: str | None
    tail: Tail
    fit: Fit
    # True if the log has records that were deleted from the archive, but not by the retention that now applies.
    has_deleted_records: bool


def adopt(config: ServerConfig, *, keep: str | None, allows_missing: bool = False) -> None:
    """`keep` is "log" or "archive", for the partitions where they differ. Raises CommandError, KstoreError, OSError."""
    if config.zookeeper_connect or config.controllers is not None:
        raise UsageError("only a standalone broker adopts archives; the leaders of a cluster take them over themselves")
    if (remote := config.remote_store) is None:
        raise UsageError("the configuration needs remote.log.storage.system.enable=true and rsm.config.url")
    if not os.path.isdir(os.path.join(config.metadata_dir, str(METADATA_PARTITION))):
        raise UsageError(f"{config.metadata_dir} has no metadata log; restore the backup there first")
    store = open_store(remote.address, endpoint=remote.endpoint, region=remote.region, is_patient=True)
    raise_descriptor_limit()
    try:
        with ExitStack() as opened:
            count = Adoption(config, store, opened).run(keep, allows_missing=allows_missing)
    except DirectoryInUseError as error:
        raise CommandError(f"{error}; stop the broker first") from None
    print(f"adopted {count_text(count, 'archive')}; start the broker now")


class Adoption:
    def __init__(self, config: ServerConfig, store: ObjectStore, opened: ExitStack) -> None:
        self._store, self._now_ms = store, SystemClock().now_ms()
        self._logs = open_logs(config)
        opened.callback(self._logs.close_handles)
        self._metadata = open_metadata(config, self._logs, now_ms=self._now_ms)
        opened.callback(self._metadata.close_handles)
        self._config = effective_config(config, self._metadata.image, self._logs.node_id, None)
        self._cluster_id = self._logs.cluster_id or ""

    def run(self, keep: str | None, *, allows_missing: bool) -> int:
        """Returns the number of archives."""
        require_initialized(self._store, self._cluster_id)
        self._load_logs()
        image = self._metadata.image
        names = [name for name in tiered.tiered_topics(image) if name in image.topics]
        topics = [ArchivedTopic(self._store, self._cluster_id, name, image.topics[name].id) for name in names]
        if not allows_missing:
            self._require_manifests(topics)
        steps = _decide([step for topic in topics for step in self._compare(topic)], keep)
        replace_file(os.path.join(self._config.log_dirs[0], ADOPT_FILE), b"")
        self._spare_other_archives(topics)
        for topic in topics:
            self._add_later_partitions(topic)
        self._write([record for topic in topics for record in self._retention_records(topic, steps)])
        self._write([record for step in steps for record in self._epoch_records(step)])
        for step in steps:
            self._carry_out(step)
        self._store.delete([mark_key(self._cluster_id, topic.id) for topic in topics])
        self._finish()
        return len(steps)

    def _log_config(self, topic: str) -> LogConfig:
        return log_config(self._config, self._metadata.image.topic_config(topic))

    def _load_logs(self) -> None:
        """Recovered logs get their new epochs here, because the broker will find them closed cleanly."""
        logs, image = self._logs, self._metadata.image
        logs.load_all(self._now_ms, self._log_config, stray_check(image))
        for log_dir in logs.dirs:
            log_dir.check()
        loaded = {key: LoadedLog(log.latest_epoch, log.recovered_from_crash) for key, log in logs.logs.items()}
        self._write(claim_leadership(image, broker_id=logs.node_id, logs=loaded))

    def _write(self, records: Sequence[Message]) -> None:
        if records:
            written = self._metadata.append(records, now_ms=self._now_ms)
            written.run()
            self._metadata.complete(written, now_ms=self._now_ms)

    def _require_manifests(self, topics: Sequence[ArchivedTopic]) -> None:
        """If an archive arrived after the adoption, the backup's older retention and offsets would apply to it."""
        missing = [
            str(TopicPartition(topic.name, number))
            for topic in topics
            for number in self._metadata.image.topics[topic.name].partitions
            if topic.files(number).read_manifest() is None
        ]
        if missing:
            raise CommandError(
                f"the store has no manifest of {some_of(missing)}, so nothing was adopted. If the store is being"
                " copied, finish that first. If only manifests are lost, run `kstore remote rebuild`. If these"
                " archives are gone for good, add --allow-missing"
            )

    def _compare(self, topic: ArchivedTopic) -> Iterator[Step]:
        count = len(self._metadata.image.topics[topic.name].partitions)
        for number in range(max(count, topic.partition_count)):
            key = TopicPartition(topic.name, number)
            manifest, version = topic.files(number).read_manifest() or (topic.manifest(number), None)
            tail = _tail_of(self._logs.get(key), manifest.end_offset)
            if version is not None and not manifest.is_closed:
                has_deleted = self._has_deleted_records(key, manifest)
                yield Step(topic, key, manifest, version, tail, compare(manifest, tail), has_deleted)
            elif tail.start_offset:
                warn(
                    f"{key} has no archive of the offsets below {tail.start_offset};"
                    " `kstore cluster status` shows if its leader waits for one"
                )

    def _has_deleted_records(self, key: TopicPartition, manifest: Manifest) -> bool:
        log = self._logs.get(key)
        if log is None or log.log_start_offset >= min(manifest.start_offset, log.log_end_offset):
            return False
        limits = total_limits(log.config).at_least(Limits.of_settings(manifest.config))
        # The original's last segment has counted for its size too.
        if manifest.rows and 0 <= limits.max_bytes <= manifest.rows.size_in_bytes + log.config.segment_bytes:
            return False
        if limits.max_age_ms < 0:
            return True
        unexpired = log.offset_for_timestamp(max(0, self._now_ms - limits.max_age_ms))
        return unexpired is not None and unexpired.offset < manifest.start_offset

    def _add_later_partitions(self, topic: ArchivedTopic) -> None:
        known, count = self._metadata.image.topics[topic.name], topic.partition_count
        if added := range(len(known.partitions), count):
            placement = Placement([self._logs.node_id], lambda _broker: DIRECTORY_UNASSIGNED)
            self._write(grow_topic(known, count=count, assignments=None, placement=placement))
            for number in added:
                self._log_of(topic, TopicPartition(topic.name, number))
            print(f"{topic.name}: it now has {count} partitions, as in the archive; the backup had {added.start}")

    def _log_of(self, topic: ArchivedTopic, key: TopicPartition) -> PartitionLog:
        return self._logs.get_or_create(key, topic_id=topic.id, config=self._log_config(key.topic), now_ms=self._now_ms)

    def _spare_other_archives(self, topics: Sequence[ArchivedTopic]) -> None:
        image, known = self._metadata.image, {topic.id for topic in topics}
        turned_off = {image.topics[name].id for name in tiered.turned_off_topics(image)}
        for topic in topics_of(self._store, self._cluster_id):
            is_other = topic.id not in known and topic.deleted_ms is None
            if is_other and any(each.rows for each in topic.readable_manifests()):
                is_tail = any(log.tiered_note and log.topic_id == topic.id for log in self._logs.logs.values())
                advice = f"set {tiered.KEY}=true again" if is_tail else "use `kstore remote restore` for it"
                warn(f"{topic.full_name} is not a tiered topic in this backup; {advice}")
                if topic.id in turned_off:
                    self._write(config_records(TOPIC_RESOURCE, topic.name, {tiered.DELETE_KEY: None}))
                    print(f"{topic.name}: {tiered.DELETE_KEY} is removed, because it would delete that archive")

    def _retention_records(self, topic: ArchivedTopic, steps: Sequence[Step]) -> Sequence[Message]:
        """The backup may have an older and shorter retention, which would delete the archive."""
        manifests, changes = [step.manifest for step in steps if step.topic is topic], dict[str, str | None]()
        for key, own, archived in longer_retention(self._log_config(topic.name), manifests):
            print(f"{topic.name}: {key} becomes {archived}, as in the archive; the backup had {own}")
            changes[key] = archived
        return config_records(TOPIC_RESOURCE, topic.name, changes)

    def _leader_epoch(self, key: TopicPartition) -> int:
        return self._metadata.image.topics[key.topic].partitions[key.partition].leader_epoch

    def _epoch_records(self, step: Step) -> list[Message]:
        epoch = max(self._leader_epoch(step.key), step.manifest.leader_epoch)
        return raise_epoch_above(self._metadata.image, step.topic.id, step.key.partition, epoch)

    def _carry_out(self, step: Step) -> None:
        key, manifest, local_start = step.key, step.manifest, step.tail.start_offset
        files = step.topic.files(key.partition)
        if step.fit is Fit.BEHIND:
            self._restart_log(step)
            print(f"{key}: the log ended at offset {step.tail.end_offset}, and continues at {manifest.end_offset}")
        elif step.fit is Fit.DIVERGED:
            print(f"{key}: the archive is cut at offset {local_start}; {files.save(manifest)} lists its old records")
        elif step.fit is Fit.HOLE:
            warn(f"{key} lacks the offsets {manifest.end_offset} to {local_start - 1}; see `kstore remote rebuild`")
        elif (log := self._logs.get(key)) and (open_transaction := log.producer_state.first_unstable_txn()):
            # The original has ended this transaction, and the backup may end it in the other way.
            offset = max(open_transaction.first_offset, local_start, manifest.start_offset)
            manifest = manifest.cut(min(offset, manifest.end_offset))
        new = adopted(manifest, step.fit, local_start=local_start, leader_epoch=self._leader_epoch(key))
        files.swap(with_new_write_id(new), step.version)

    def _restart_log(self, step: Step) -> None:
        key, now_ms = step.key, self._now_ms
        if step.tail.end_offset > step.tail.start_offset:
            self._logs.set_aside(key, "its archive replaces it", now_ms=now_ms)
        self._log_of(step.topic, key).truncate_fully_and_start_at(step.manifest.end_offset, now_ms=now_ms)

    def _finish(self) -> None:
        self._metadata.close(now_ms=self._now_ms)
        if failures := self._logs.close(self._now_ms):
            raise CommandError(f"the logs could not be closed: {some_of(failures)}")
        for directory in self._config.log_dirs:
            with suppress(FileNotFoundError):
                os.unlink(os.path.join(directory, ADOPT_FILE))
            fsync_directory(directory)


def _decide(steps: list[Step], keep: str | None) -> list[Step]:
    diverged = [str(step.key) for step in steps if step.fit is Fit.DIVERGED]
    revived = [str(step.key) for step in steps if step.has_deleted_records]
    if diverged and keep is None:
        also = f", which also brings back deleted records of {some_of(revived)}, and cuts later ones" if revived else ""
        raise CommandError(
            f"the log and the archive of {some_of(diverged)} have different records at the same offsets, so nothing"
            f" was adopted; choose with --keep archive or --keep log{also}"
        )
    if revived and keep is None:
        raise CommandError(
            f"the backup of {some_of(revived)} has records that were deleted later, so nothing was adopted. With --keep"
            " archive they stay deleted. With --keep log they return, and the records after the backup are cut"
        )
    if revived and keep == "log":
        warn(f"the deleted records of {some_of(revived)} return, and the records after the backup are cut")
        return [step._replace(fit=Fit.DIVERGED) if step.has_deleted_records else step for step in steps]
    return [step._replace(fit=Fit.BEHIND) if step.fit is Fit.DIVERGED and keep == "archive" else step for step in steps]


def _tail_of(log: PartitionLog | None, end_offset: int) -> Tail:
    if log is None:
        return Tail(0, 0, BatchId(), last_record_epoch=-1, has_appended=False)
    epochs, batch_id = log.leader_epoch_cache.entries, BatchId()
    if log.log_start_offset < end_offset <= log.log_end_offset:
        batch_id = BatchId(epoch_at(epochs, end_offset - 1))
        with suppress(*DAMAGE):
            batch = RecordBatch(content(log.read(end_offset - 1, 1).records))
            batch_id = identify(batch, batch_id.epoch) if batch.base_offset < end_offset else BatchId()
    last_epoch = epoch_at(epochs, log.log_end_offset - 1)
    return Tail(log.log_start_offset, log.log_end_offset, batch_id, last_epoch, has_appended=False)
