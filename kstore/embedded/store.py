"""Many logs in one directory: topics with partitions, with the files and the metadata of a broker.

A LogStore is a broker without a network. `kstore-server`, `kstore.Broker` and Apache Kafka can use the same directory,
one at a time.
"""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import logging
import os
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import ExitStack, suppress
from itertools import chain
from typing import TYPE_CHECKING, Any, Literal, NoReturn, cast, overload

from kstore._native.system_clock import SystemClock
from kstore.clock import Clock
from kstore.cluster import tiered
from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION, MetadataLog, SnapshotWrite
from kstore.cluster.topic_changes import TopicSize, config_records, delete_topics, grow_topic
from kstore.common.late_imports import load
from kstore.common.times import Time
from kstore.embedded.host import LocalHost
from kstore.embedded.log import Log, OpenLogs
from kstore.embedded.metadata_creation import create_metadata, partitions_without_metadata
from kstore.embedded.options import (
    OptionValue,
    codec,
    compaction_limit,
    require_options,
    topic_configs,
    warn_of_large_segments,
)
from kstore.embedded.partition_source import PartitionSource
from kstore.embedded.partitioner import partition_of
from kstore.embedded.paths.directories import refuse_archives
from kstore.embedded.paths.home import MEMORY, check_path, expand_home, is_store_address
from kstore.embedded.paths.memory_directory import discard, memory_directory, remove_with
from kstore.embedded.process.closing import Closable, close_all, open_or_undo, take
from kstore.embedded.process.descriptors import limit_read_files
from kstore.embedded.reading.isolation import READ_COMMITTED, Isolation
from kstore.embedded.reading.views.scan import Offsets, Scan, topic_ranges
from kstore.embedded.standalone import find_topic
from kstore.embedded.store_config import own_config, with_broker_defaults
from kstore.embedded.topic_truncation import TopicTruncation
from kstore.embedded.truncating import Truncation
from kstore.errors import ConfigError, InvalidConfigError, InvalidPartitionsError, KstoreError
from kstore.log.dirs.background_work import Work
from kstore.log.dirs.contents import has_partition, partitions_in
from kstore.log.dirs.manager import LogManager
from kstore.log.storage.log_dir import LIBRARY_POLICY
from kstore.model import TopicPartition
from kstore.protocol.schema import Message
from kstore.replica.manager import ReplicaManager
from kstore.replica.partition import Partition
from kstore.server.backends.standalone.lost_partitions import LostPartitions
from kstore.server.backends.standalone.metadata_dir import open_metadata, stray_check
from kstore.server.backends.standalone.one_directory import leave_other_directories
from kstore.server.backends.standalone.topics import Topics
from kstore.server.config.server_config import ServerConfig
from kstore.server.metadata.catalog import Decision, log_config, reconfigured_partitions
from kstore.server.metadata.lost_logs import log_lost, lost_logs
from kstore.server.waiting.effects import Effects
from kstore.server.waiting.purgatory import DeletePurgatory, ProducePurgatory
from kstore.server.waiting.purgatory_core import FetchPurgatory

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.options import LogOptions
    from kstore.embedded.readonly.store import ReadonlyStore

logger = logging.getLogger(__name__)


class StoreHost(LocalHost):
    """The partitions of a directory and the metadata of its cluster, in which it is the only node."""

    def __init__(
        self, name: str, directory: str, clock: Clock, undo: ExitStack, *, background: bool, durable: bool
    ) -> None:
        """Opens or creates the store. `undo` gets the calls that release the directory again."""
        now_ms = clock.now_ms()
        self.config = own_config(directory, durable=durable)
        limit_read_files()
        # Resolve the path once, because the program may change a link in it while the store is open.
        paths = [os.path.realpath(directory)]
        logs = take(undo, lambda: LogManager(paths, log_config(self.config, {})), LogManager.close_handles)
        self.metadata = open_or_create_metadata(directory, self.config, logs, now_ms)
        undo.callback(self.metadata.close_handles)
        image = self.metadata.image
        self.config = with_broker_defaults(self.config, image, logs.node_id)
        logs.reconfigure(log_config(self.config, {}), producer_id_expiration_ms=self.config.producer_id_expiration_ms)
        elsewhere = leave_other_directories(logs, image)
        for log_dir in logs.dirs:
            log_dir.policy = LIBRARY_POLICY
        with logs.refusing_losses():
            logs.load(now_ms, lambda topic: log_config(self.config, image.topic_config(topic)), stray_check(image))
        lost = LostPartitions(logs, image)
        lost.take_offline()
        logs.delete_strays(self.metadata.deleted_topic_ids, now_ms=now_ms)
        logs.set_aside_strays()
        log_lost(lost_logs(logs, image.topics.values()))
        self.replicas = ReplicaManager(logs, broker_id=logs.node_id)
        self._effects = Effects(
            ProducePurgatory(_NoTimers()),
            FetchPurgatory(_NoTimers()),
            DeletePurgatory(_NoTimers(), lambda key: self.replicas.get(*key).low_watermark),
            coordinators={},  # groups and transactions in its files are kept for the next broker
        )
        self.topics = Topics(
            metadata=self.metadata,
            replicas=self.replicas,
            effects=self._effects,
            config=lambda: self.config,
            reconfigure_broker=lambda image: None,
            on_topics_deleted=lambda names: None,
            clock=clock,
            broker_id=logs.node_id,
            elsewhere=elsewhere,
        )
        self.topics.change_now(self.topics.first_records, starting=True)
        lost.forget_found()
        super().__init__(name, logs, clock, background=background, is_store=True)
        undo.callback(self.abandon)
        self.partitions = self.replicas.partitions
        self.check_space()
        self.run_due_work()  # starts the intervals of the background work
        self.watch_time_limits()
        for topic, config in {key.topic: log.config for key, log in logs.logs.items()}.items():
            warn_of_large_segments(f"topic {topic}", config)

    def change(self, decide: Decision) -> None:
        """Changes the metadata, and wakes the threads that wait for records of deleted partitions."""
        changed: list[TopicPartition] = []

        def change() -> Exception | None:
            try:
                records = decide(self.metadata.image)
            except Exception as refusal:
                return refusal  # Nothing has changed, whatever its type is.
            watched = [self.partitions[key] for key in self._watchers if key in self.partitions]
            before = self.metadata.image
            changed.extend(reconfigured_partitions(before, self.topics.change_now(lambda _: records)))
            self._unflushed_marks = {each: mark for each, mark in self._unflushed_marks.items() if each.leader}
            self.notify_all()
            for partition in watched:
                if partition.topic_partition not in self.partitions:
                    self.wake(partition)
            return None

        if (refusal := self.call_change(change)) is not None:
            raise refusal
        self.watch_time_limits(changed)
        self.check_space()
        if any(log_dir.space.is_full for log_dir in self.logs.dirs):
            # Free the space now, because the background thread may not run.
            self.call_change(self.logs.free_space_soon)
            self.run_due_work()

    def truncate(self, truncation: Truncation) -> None:
        def truncate() -> None:
            with TopicTruncation(truncation, self.replicas, self._effects) as steps:
                self.topics.change_now(steps.raise_epoch, on_written=steps.truncate)

        self.call_change(truncate)

    def _check_space(self) -> None:
        """Finds out whether the disk is full, and fills its reserve."""
        for check in self.logs.space_checks():
            check.run()
            if check.complete():
                self.topics.create_missing_logs()

    def due(self) -> list[Work]:
        return [*super().due(), *self._snapshot()]

    def _snapshot(self) -> list[Work]:
        if not self.metadata.is_snapshot_due(now_ms=self.clock.now_ms()):
            return []
        snapshot = self.metadata.begin_snapshot(now_ms=self.clock.now_ms())
        return [] if snapshot is None else [_SnapshotWork(self.metadata, snapshot)]

    def finish(self) -> None:
        close_all([lambda: self.metadata.close(now_ms=self.clock.now_ms()), super().finish])

    def close_handles(self) -> None:
        self.metadata.close_handles()
        super().close_handles()


class _SnapshotWork:
    """Writes a metadata snapshot (background_work.Work)."""

    def __init__(self, metadata: MetadataLog, snapshot: SnapshotWrite) -> None:
        self._metadata = metadata
        self._snapshot = snapshot

    def run(self) -> None:
        self._snapshot.run()

    def complete(self, now_ms: int) -> None:
        self._metadata.complete_snapshot(self._snapshot, now_ms=now_ms)


class LogStore(Closable):
    """Topics and their logs in one directory. Created by `LogStore.open`. Threads may share it."""

    def __init__(self, host: StoreHost, path: str) -> None:
        self._host = host
        self.path = path
        """The directory of the store."""
        self._logs = OpenLogs()

    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[False] = False,
        durable: bool = True,
        clock: Clock | None = None,
        background: bool = True,
    ) -> LogStore: ...
    @overload
    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: Literal[True],
        endpoint: str | None = None,
        region: str | None = None,
    ) -> ReadonlyStore: ...

    @classmethod
    def open(
        cls,
        path: str | os.PathLike[str],
        *,
        readonly: bool = False,
        durable: bool = True,
        clock: Clock | None = None,
        background: bool = True,
        endpoint: str | None = None,
        region: str | None = None,
    ) -> LogStore | ReadonlyStore:
        """Opens the store in the directory `path`, and creates it if it does not exist. With the path ":memory:", the
        store is kept in memory.

        With `readonly=True`, the store writes nothing, so you can open a directory that Kafka or kstore is using.
        `durable` and `background` have the same meaning as in `Log.open`.

        With `readonly=True`, `path` can also be the address of the brokers' tiered storage, `s3://bucket/prefix` or
        `file:///path`. The store then contains the archived topics. `endpoint` and `region` say where a bucket is.

        Raises DirectoryInUseError if another writer is using the directory, ConfigError if it belongs to a cluster with
        several nodes, and CorruptRecordError if its metadata is damaged. It can also raise OSError.
        """
        check_path(path)
        if (endpoint or region) and not str(path).startswith("s3://"):
            raise ValueError("endpoint= and region= apply only to an address that begins with s3://")
        if readonly and is_store_address(path):
            load("kstore.embedded.archives.store")
            from kstore.embedded.archives.store import ArchiveStore

            return ArchiveStore(str(path), endpoint=endpoint, region=region)
        if path != MEMORY:
            refuse_archives(os.path.expanduser(path))
        if readonly:
            load("kstore.embedded.readonly.store")
            from kstore.embedded.readonly.store import ReadonlyStore

            if path == MEMORY:
                raise ValueError("there is nothing to read in a new store in memory")
            return ReadonlyStore(expand_home(path))

        def open_store(undo: ExitStack) -> LogStore:
            directory = take(undo, memory_directory, discard) if path == MEMORY else expand_home(path)
            name = f"the store in {directory}"
            is_durable = durable and path != MEMORY
            host = StoreHost(name, directory, clock or SystemClock(), undo, background=background, durable=is_durable)
            if path == MEMORY:
                host.on_closed = remove_with(host, directory)
            return cls(host, directory)

        return open_or_undo(open_store)

    # --- topics ---

    @property
    def topics(self) -> dict[str, int]:
        """The number of partitions of each topic."""
        image = self._host.call_locked(lambda: self._host.metadata.image)
        return {name: len(topic.partitions) for name, topic in sorted(image.topics.items())}

    def __contains__(self, topic: object) -> bool:
        return self._host.call_locked(lambda: topic in self._host.metadata.image.topics)

    def __iter__(self) -> Iterator[str]:
        return iter(self.topics)

    def create(
        self, topic: str, *, partitions: int | None = None, exist_ok: bool = False, **options: Unpack[LogOptions]
    ) -> None:
        """Creates a topic, by default with one partition, and makes the change durable.

        `options` are Kafka's topic keys, with `_` in place of `.`. By default, records are never deleted.

        Raises TopicAlreadyExistsError if the topic exists, unless you pass `exist_ok=True` and the topic has the
        partitions and options that you name. An invalid name, partition count or option raises InvalidTopicError,
        InvalidPartitionsError or InvalidConfigError.
        """
        configs = topic_configs(cast("dict[str, OptionValue]", options))

        def decide(image: ClusterImage) -> list[Message]:
            if exist_ok and topic in image.topics:
                defaults = self._host.config.topic_defaults
                require_options(image, topic, partitions, cast("dict[str, OptionValue]", options), defaults)
                return []
            creation = self._host.topics.creation(image)
            creation.check_name(topic)
            creation.add(topic, TopicSize(1 if partitions is None else partitions, 1), assignments={}, configs=configs)
            return creation.records

        self._host.change(decide)
        self._check_retention(topic, options)

    def configure(self, topic: str, **options: Unpack[LogOptions]) -> None:
        """Changes the given options of a topic, and leaves its other options as they are.

        Raises UnknownTopicOrPartitionError if the topic does not exist, and InvalidConfigError for an invalid option.
        """
        configs = topic_configs(cast("dict[str, OptionValue]", options), keep=False)

        def decide(image: ClusterImage) -> Sequence[Message]:
            find_topic(image, topic)
            has_limit = any(configs.get(key, "-1") != "-1" for key in ("retention.bytes", "retention.ms"))
            if has_limit and "cleanup.policy" not in {*configs, *image.topic_config(topic)}:
                raise InvalidConfigError(
                    f"topic {topic} has no cleanup.policy of its own, so a store would not apply this limit: also pass"
                    ' cleanup_policy="delete", or "compact,delete" if the broker compacts the topic'
                )
            limit = compaction_limit({**image.topic_config(topic), **configs}) if "cleanup.policy" in configs else {}
            return config_records(TOPIC_RESOURCE, topic, {**configs, **limit})

        self._host.change(decide)
        self._check_retention(topic, options)

    def _check_retention(self, topic: str, options: LogOptions) -> None:
        if any(name.startswith(("retention", "segment", "cleanup")) for name in options):
            with suppress(KstoreError):  # The change has been made, even if the partition is offline.
                warn_of_large_segments(f"topic {topic}", self.log(topic)._source.config)

    def grow(self, topic: str, partitions: int, *, force: bool = False) -> None:
        """Adds partitions to a topic, so that it has `partitions` in total.

        Raises UnknownTopicOrPartitionError if the topic does not exist, and InvalidPartitionsError for an invalid
        count, such as one that adds no partition.

        A compacted topic with records needs `force=True`. Most keys move to other partitions, so their old values
        would never be replaced or deleted.
        """
        if not force and partitions > (count := self.topics.get(topic, partitions)):
            logs = (self.log(topic, number) for number in range(count))
            if any(log._source.config.compact and log.end_offset > log.start_offset for log in logs):
                raise InvalidPartitionsError(
                    f"{topic} is compacted and has records, whose keys would move to other partitions; copy the"
                    " records into a new topic, or pass force=True"
                )
        self._host.change(
            lambda image: grow_topic(
                find_topic(image, topic), count=partitions, assignments=None, placement=self._host.topics.placement()
            )
        )

    def delete(self, topic: str) -> None:
        """Deletes a topic. Its files are removed after `file.delete.delay.ms`.

        Raises UnknownTopicOrPartitionError if the topic does not exist, and KafkaStorageError if one of its partitions
        is on another disk of a broker.
        """
        self._host.change(lambda image: delete_topics([find_topic(image, topic)]))

    # --- logs ---

    def log(
        self, topic: str, partition: int = 0, *, compression: str = "none", compression_level: int | None = None
    ) -> Log:
        """Returns the log of one partition. If the topic sets a codec in `compression_type`, that overrides
        `compression`.

        Raises UnknownTopicOrPartitionError if the partition does not exist, and KafkaStorageError if its disk has
        failed, or if it is on another disk of a broker.
        """
        own_codec = codec(compression)
        found = self._host.call_locked(lambda: self._host.replicas.get(topic, partition))
        if (stable_end := found.log.last_stable_offset) < found.log.high_watermark:
            logger.warning(
                "%s: a broker has left a transaction open at offset %d, so readers get no later record. A store cannot"
                " end it: run a broker on this directory until the transaction has timed out",
                found.topic_partition,
                stable_end,
            )
        return Log(self._host, found, compression=own_codec, level=compression_level, siblings=self._logs)

    def scan(
        self,
        topic: str,
        *,
        partitions: Iterable[int] | None = None,
        offset: Offsets = None,
        until: Offsets = None,
        since: Time | None = None,
        before: Time | None = None,
        isolation: Isolation = READ_COMMITTED,
    ) -> Scan:
        """Returns the records of a topic for a data frame, one partition after another. See `Log.scan`.

        `offset` and `until` each take one offset for all partitions, or a mapping from some partitions to their
        offsets.
        """
        known = range(len(find_topic(self._host.call_locked(lambda: self._host.metadata.image), topic).partitions))

        def source_of(number: int) -> PartitionSource:
            return PartitionSource(self._host, self._host.call_locked(lambda: self._host.replicas.get(topic, number)))

        return Scan(topic_ranges(source_of, known, partitions, offset, until), since, before, isolation)

    def partition_for(self, topic: str, key: bytes | str) -> int:
        """Returns the partition to which Kafka's producers send a record with this key."""
        image = self._host.call_locked(lambda: self._host.metadata.image)
        return partition_of(key, len(find_topic(image, topic).partitions))

    def flush(self) -> None:
        """Makes all earlier appends to all logs durable. Raises KafkaStorageError if an fsync fails."""
        partitions: list[Partition] = self._host.call_locked(lambda: list(self._host.partitions.values()))
        for partition in partitions:
            self._host.flush(partition)

    def tend(self) -> None:
        """Runs the background work that is due for all logs, like `Log.tend`."""
        self._host.tend()

    # --- the end ---

    def close(self) -> None:
        """Flushes all logs and unlocks the directory, even if one step fails. It is safe to call `close` twice.
        It waits for a compaction if deleted records are overdue for removal.

        Raises KstoreError if a batch could not be written, and KafkaStorageError if records could not be made durable.
        """
        try:
            self._host.prepare_close()
        finally:
            self._host.run_to_end(lambda: close_all(chain(self._logs.closes(), [self._host.close])))

    def _check(self) -> None:
        self._host.check()

    def __repr__(self) -> str:
        return f"<LogStore in {self.path!r}>"


def open_or_create_metadata(directory: str, config: ServerConfig, logs: LogManager, now_ms: int) -> MetadataLog:
    """Opens or creates the metadata log. Raises ConfigError, CorruptRecordError, KstoreError, OSError."""
    partitions = partitions_without_metadata(directory)
    if len(partitions) == 1:
        load("kstore.embedded.waiting_jobs")
        from kstore.embedded.waiting_jobs import refuse_delayed_jobs

        refuse_delayed_jobs(directory, partitions[0], now_ms)
    if partitions:
        return create_metadata(directory, logs, partitions, now_ms=now_ms)
    _refuse_further_disk(directory, logs)
    return open_metadata(config, logs, now_ms=now_ms, check_tiered=_refuse_tiered)


def _refuse_further_disk(directory: str, logs: LogManager) -> None:
    """Refuses a disk that a broker has used, but that is empty. The broker would ignore a new metadata log on it."""
    was_used = logs.cluster_id is not None and logs.has_clean_dir
    if was_used and not has_partition(directory, METADATA_PARTITION) and not partitions_in(directory):
        raise ConfigError(
            f"{directory} belongs to a broker whose metadata is elsewhere: open the directory that contains"
            f" {METADATA_PARTITION}, or give the store a new one"
        )


def _refuse_tiered(config: ServerConfig, image: ClusterImage, _node_id: int) -> None:
    if names := [name for name in tiered.tiered_topics(image) if name in image.topics]:
        raise ConfigError(
            f"topic {', '.join(names)} has {tiered.KEY}=true, so only a broker with its remote storage can write to"
            f" {config.metadata_dir}. With readonly=True, LogStore.open reads the local records from this directory,"
            " and those that kstore has archived from the address in rsm.config.url"
        )


class _NoTimers:
    def start(self, delay_ms: int, callback: Callable[[Any], object], argument: object) -> NoReturn:
        raise KstoreError("a store has no delayed requests")
