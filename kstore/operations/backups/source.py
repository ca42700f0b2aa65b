"""Fixes the content of a backup, while the source continues. The order lets readers repeat records, and skip none:

1. the starts of the logs
2. cursors and queues, and then the logs of groups, whose places are therefore at or above those starts
3. the other logs, which therefore end at or above those places
4. the metadata log, which therefore knows all their producers and epochs. A broker names its end too

No order keeps transactions whole. That needs the broker's snapshot offsets, or a transaction log that has not changed
meanwhile.
"""

import os
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path

from kstore.cluster import tiered
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.metadata_load import check_for_damage
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.embedded.paths.directories import has_segments
from kstore.embedded.queues.finished import first_words, readers_in
from kstore.embedded.queues.stored_queue import read_queue
from kstore.embedded.reading.cursor_file import parse_commit
from kstore.embedded.readonly.source import ReadonlySource
from kstore.errors import BackupError, CorruptRecordError, CursorError, QueueError
from kstore.log.dirs.contents import partitions_in
from kstore.log.dirs.dir_lock import is_locked_by_kafka
from kstore.log.dirs.meta_properties import read_meta_properties
from kstore.log.file_table import (
    CLEANER_NOTES_FILE,
    CLEANER_OFFSET_CHECKPOINT,
    LOG_ID_FILE,
    LOG_START_OFFSET_CHECKPOINT,
    PARTITION_METADATA,
    RECOVERY_POINT_CHECKPOINT,
    TIERED_FILE,
    Location,
    names_in_backup,
)
from kstore.log.journal.presence import has_journal
from kstore.log.journal.readers import unreplayed
from kstore.log.log_id import read_log_id
from kstore.log.partition.gaps import lost_segments
from kstore.log.partition.leader_epoch import LeaderEpochCache
from kstore.log.recoveries import Recovery, read_recoveries
from kstore.log.segment.end_verdict import Writer, flushed_offset_of
from kstore.log.storage.checkpoint_file import CorruptCheckpointError, read_file, read_offsets
from kstore.log.storage.cleaner_notes import CleanerNotes, read_notes
from kstore.log.storage.directory import (
    DELETED_SUFFIX,
    LOG_SUFFIX,
    READER_SUFFIXES,
    SNAPSHOT_SUFFIX,
    DiskDirectory,
    file_name,
    offset_of,
    parse_partition_dir_name,
    parse_partition_metadata,
)
from kstore.log.storage.reader_files import QUEUE_MAGIC
from kstore.log.stored_end import writer_of
from kstore.model import GROUPS_TOPIC, SHARE_GROUPS_TOPIC, TRANSACTIONS_TOPIC, TopicPartition
from kstore.operations.backups.broker_offsets import SnapshotClient, broker_of
from kstore.operations.backups.pins import ChangedError, Pin, Pins, list_segments

ROOT_FILES = names_in_backup(Location.LOG_DIR)
PARTITION_FILES = names_in_backup(Location.PARTITION)
METADATA_SNAPSHOT_SUFFIX = ".checkpoint"
CLUSTER_ADVICE = "back the cluster up with `kstore cluster backup`"


@dataclass
class SourceLog:
    name: TopicPartition
    root: str
    first_segment: tuple[str, int]
    start_offset: int
    clean_offset: int
    # The log is damaged if it ends before this offset.
    least_end_offset: int
    # The copy ends here. None: at the last whole batch.
    end_offset: int | None = None
    # A running broker has made the records below this offset durable.
    durable_offset: int = 0
    recoveries: Sequence[Recovery] = ()
    pins: list[Pin] = field(default_factory=list)
    small_files: dict[str, bytes] = field(default_factory=dict)

    @property
    def path(self) -> str:
        return f"{self.root}/{self.name}"


@dataclass
class Content:
    logs: list[SourceLog]
    small_files: dict[str, bytes]
    # The partitions that cannot be copied, each with the reason.
    unavailable: dict[TopicPartition, str] = field(default_factory=dict)
    # The end of the metadata log at the moment of the broker's snapshot. The later topics are left out.
    metadata_end: int | None = None

    def require_all(self) -> None:
        """Raises ChangedError, because a partition that is being created, moved or deleted looks the same."""
        for reason in self.unavailable.values():
            raise ChangedError(reason, patience_s=3)


class Source:
    """The log directories of one log, store or standalone broker."""

    def __init__(self, roots: Sequence[str]) -> None:
        """Raises BackupError, OSError."""
        self.roots = roots
        for root in filter(has_segments, roots):
            raise BackupError(f"{root} is one partition: back up its log directory, {os.path.dirname(root)}")
        for shortfall in filter(None, map(unreplayed, roots)):
            raise BackupError(shortfall.reason)
        owners = [read_meta_properties(root) for root in roots]
        self.owner = owners[0]
        if len({owner and (owner.cluster_id, owner.node_id) for owner in owners}) > 1 or (roots[1:] and not self.owner):
            raise BackupError(f"{', '.join(roots)} are not the directories of one broker")
        homes = [root for root in roots if self.owner and os.path.isdir(f"{root}/{METADATA_PARTITION}")]
        self._metadata_root = homes[0] if homes else None
        if self.owner is not None and not homes:
            raise BackupError(
                f"{roots[0]} has no metadata log. For a standalone broker, name all directories in log.dirs and"
                " metadata.log.dir. A broker in a cluster has only part of the data, so"
                f" {CLUSTER_ADVICE}"
            )
        if not homes and not partitions_in(roots[0]):
            raise BackupError(f"{roots[0]} has no log")

    def pin(self, pins: Pins) -> Content:
        """Raises ChangedError, BackupError, OSError."""
        with broker_of(self._metadata_root) as broker:
            content = self._pin_alone(pins) if broker is None else self._pin_snapshot(pins, broker)
        if (root := self._metadata_root) is not None:
            (metadata := _find_logs(root, [METADATA_PARTITION])).require_all()
            if (end := content.metadata_end) is not None:
                log = metadata.logs[0]
                log.end_offset = log.least_end_offset = log.durable_offset = end
            content.logs[:0] = _pin_logs(metadata.logs, pins)
            content.small_files |= _read_files(root, ROOT_FILES)
        return content

    def check_complete(self, content: Content, cluster: ClusterImage, behind: Mapping[str, str] = {}) -> None:
        """Raises BackupError, or ChangedError if a partition or the end of the metadata log is missing.

        A missing partition that is already `behind`, for example on a failed disk, is noted as unavailable instead.
        """
        assert self.owner is not None
        try:
            check_for_damage(content.logs[0].path, needs_flushed_end=True)
        except (CorruptRecordError, FileNotFoundError) as error:  # The broker may be changing the log.
            raise ChangedError(str(error), patience_s=1) from error
        names = {log.name for log in content.logs} | content.unavailable.keys()
        for topic, image in cluster.topics.items():
            if tiered.is_tiered(cluster, topic) and tiered.has_kafkas_archives(cluster):
                raise BackupError(
                    f"topic {topic} has {tiered.KEY}=true, so a backup would lack Kafka's remote records. While Kafka"
                    " serves the topic, copy its records to a topic without tiered storage, and delete the original"
                )
            for number, partition in image.partitions.items():
                name = TopicPartition(topic, number)
                if tuple(partition.replicas) != (self.owner.node_id,):
                    raise BackupError(f"{name} has replicas on other brokers: {CLUSTER_ADVICE}")
                if name not in names and content.metadata_end is None:
                    if str(name) not in behind:
                        raise self._missing(name)
                    content.unavailable[name] = behind[str(name)]

    def _missing(self, name: TopicPartition) -> ChangedError:
        """The partition may also be one that is being created or deleted."""
        return ChangedError(f"{name} is not in {', '.join(self.roots)}: name all directories in log.dirs", patience_s=3)

    def _topic_ids(self) -> dict[tuple[str, TopicPartition], bytes | None]:
        found = ((root, name) for root in self.roots for name in partitions_in(root))
        return {(root, name): read_file(f"{root}/{name}/{PARTITION_METADATA}") for root, name in found}

    def _find_readers(self, is_wanted: Callable[[TopicPartition], bool] = lambda _: True) -> Content:
        content, names = Content([], {}), list[TopicPartition]()
        for root in self.roots:
            names += (own := list(filter(is_wanted, partitions_in(root))))
            found = _find_logs(root, own)
            content.logs += found.logs
            content.unavailable |= found.unavailable
        if len(set(names)) < len(names):
            raise ChangedError("a partition is in two directories", patience_s=1)
        content.logs.sort(key=lambda log: log.name.topic not in (GROUPS_TOPIC, SHARE_GROUPS_TOPIC))
        for root in self.roots:
            content.small_files |= _read_readers(root)
        for log in content.logs:
            log.small_files = _read_readers(log.path)
        return content

    def _pin_snapshot(self, pins: Pins, broker: SnapshotClient) -> Content:
        first = offsets = broker.take()
        content = self._find_readers(lambda name: str(name) in first.end_offsets)
        if content.small_files or any(log.small_files for log in content.logs):
            offsets = broker.take()  # The readers may have passed the ends of the first snapshot.
            if any(offsets.topic_ids.get(topic, each) != each for topic, each in first.topic_ids.items()):
                raise ChangedError("topics keep being deleted and created again")
            added = offsets.end_offsets.keys() - first.end_offsets.keys()
            new = self._find_readers(lambda name: str(name) in added)
            content.logs += (replace(log, small_files={}) for log in new.logs)
            content.logs = [log for log in content.logs if str(log.name) in offsets.end_offsets]
            content.unavailable |= new.unavailable
        found = {str(name) for name in (*(log.name for log in content.logs), *content.unavailable)}
        for name in filter(None, map(parse_partition_dir_name, offsets.end_offsets.keys() - found)):
            raise self._missing(name)
        for name in filter(None, map(parse_partition_dir_name, offsets.offline)):
            content.unavailable[name] = f"the partition {name} is offline"
        content.metadata_end = offsets.metadata_end
        for log in content.logs:
            text = str(log.name)
            log.start_offset = first.start_offsets.get(text, offsets.start_offsets[text])
            log.end_offset = log.least_end_offset = offsets.end_offsets[text]
            log.durable_offset = offsets.durable_offsets.get(text, 0)
        for log in _pin_logs(content.logs, pins):
            topic_id = parse_partition_metadata(log.small_files.get(PARTITION_METADATA, b""))
            if topic_id and offsets.topic_ids.get(log.name.topic, topic_id.hex()) != topic_id.hex():
                raise ChangedError("topics keep being deleted and created again")
        broker.confirm(offsets)
        return content

    def _pin_alone(self, pins: Pins) -> Content:
        topic_ids, ends = self._topic_ids(), self._transaction_log_ends()
        if any(ends.values()) and any(map(is_locked_by_kafka, self.roots)):
            raise BackupError(
                f"Kafka is running on {self.roots[0]} and has written transactions. Its partitions cannot be copied at"
                " one common moment, so a copy could contain only part of a transaction: stop Kafka, or take a"
                " snapshot of the file system"
            )
        content = self._find_readers()
        _pin_logs(content.logs, pins)
        starts = {root: _read_checkpoint(f"{root}/{LOG_START_OFFSET_CHECKPOINT}") for root in self.roots}
        for log in content.logs:
            has_moved = starts[log.root].get(log.name, 0) > log.start_offset
            if has_moved and log.first_segment not in list_segments(log.path):
                raise ChangedError(f"the first records of {log.path} keep being deleted")
        if self._transaction_log_ends() != ends:
            text = (
                f"the broker on {self.roots[0]} is writing transactions, but does not provide offsets for a backup:"
                " upgrade it, or stop it"
            )
            raise ChangedError(text, patience_s=1)
        if self._topic_ids() != topic_ids:
            raise ChangedError("partitions keep being created, moved or deleted")
        return content

    def _transaction_log_ends(self) -> dict[TopicPartition, int]:
        found = ((root, name) for root in self.roots for name in partitions_in(root))
        return {
            name: ReadonlySource(root, name).bounds()[1] for root, name in found if name.topic == TRANSACTIONS_TOPIC
        }


def _read_checkpoint(path: str) -> Mapping[TopicPartition, int]:
    try:
        return read_offsets(path)
    except CorruptCheckpointError as error:
        advice = "A broker ignores such a file: delete it, and repeat the backup"
        if path.endswith(LOG_START_OFFSET_CHECKPOINT):
            advice += ". Records that DeleteRecords has deleted may then come back"
        raise BackupError(f"{error}. {advice}") from error


def _find_logs(root: str, names: Sequence[TopicPartition]) -> Content:
    checkpoints = LOG_START_OFFSET_CHECKPOINT, CLEANER_OFFSET_CHECKPOINT, RECOVERY_POINT_CHECKPOINT
    starts, cleaned, flushed = (_read_checkpoint(f"{root}/{name}") for name in checkpoints)
    writer, found = writer_of(root), Content([], {})
    has_stored_starts = writer is Writer.CLOSED or has_journal(root)
    for name in names:
        if not (segments := list_segments(f"{root}/{name}")):
            found.unavailable[name] = f"{root}/{name} has no segment"
            continue
        directory = DiskDirectory(f"{root}/{name}")
        files, stored_start = directory.names(), starts.get(name, 0)
        lost = lost_segments(directory, files, stored_start)
        if has_stored_starts and name != METADATA_PARTITION:
            lost += _lost_head(directory, files, stored_start, offset_of(segments[0][0]))
        if lost:
            found.unavailable[name] = f"{root}/{name} has lost the segment at offset {lost[0]}"
            continue
        start = max(starts.get(name, 0), offset_of(segments[0][0]))
        least_end = flushed_offset_of(directory.path, flushed.get(name, 0), writer)
        found.logs.append(SourceLog(name, root, segments[0], start, cleaned.get(name, -1), least_end))
    return found


def _lost_head(directory: DiskDirectory, files: list[str], stored_start: int, first_base_offset: int) -> list[int]:
    """The former start of a log whose oldest segments were removed by hand (rule start-before-unlink), or nothing."""
    is_explained = TIERED_FILE in files or any(name.endswith(LOG_SUFFIX + DELETED_SUFFIX) for name in files)
    if is_explained or stored_start >= first_base_offset:
        return []
    epochs = LeaderEpochCache(directory)
    with suppress(CorruptCheckpointError):
        epochs.load()
    return [each.start_offset for each in epochs.entries[:1] if each.start_offset < first_base_offset]


def _pin_logs(logs: list[SourceLog], pins: Pins) -> list[SourceLog]:
    for log in logs:
        if log.name == METADATA_PARTITION:  # Its snapshots come first, so that none is ahead of the records.
            snapshots = [name for name in os.listdir(log.path) if name.endswith(METADATA_SNAPSHOT_SUFFIX)]
            snapshots = [name for name in snapshots if log.end_offset is None or _offset_in(name) <= log.end_offset]
            log.small_files |= {name: Path(log.path, name).read_bytes() for name in snapshots}
        found = pins.pin(log.path)
        if (base_offset := found[0].base_offset) > min(log.start_offset, log.end_offset or log.start_offset):
            raise ChangedError(f"the first records of {log.path} keep being deleted")
        log.pins = [pin for pin in found if log.end_offset is None or pin.base_offset <= log.end_offset]
        log.recoveries = read_recoveries(log.path)
        # The first producer snapshot knows the producers whose records are deleted.
        log.small_files |= _read_files(log.path, [*PARTITION_FILES, file_name(base_offset, SNAPSHOT_SUFFIX)])
        if PARTITION_METADATA not in log.small_files and (log_id := read_log_id(log.path)):
            log.small_files[LOG_ID_FILE] = f"{log_id}\n".encode()
        # The times in the cleaner's notes may be newer than the pinned files, so only its offset is kept.
        clean_offset = read_notes(DiskDirectory(log.path)).clean_offset
        if clean_offset >= 0:
            log.small_files[CLEANER_NOTES_FILE] = CleanerNotes(clean_offset=clean_offset).encode()
    return logs


def _offset_in(snapshot_name: str) -> int:
    return int(digits) if (digits := snapshot_name.partition("-")[0]).isdecimal() else 0


def _read_files(directory: str, names: Sequence[str]) -> Mapping[str, bytes]:
    return {name: content for name in names if (content := read_file(f"{directory}/{name}")) is not None}


def _read_readers(directory: str) -> dict[str, bytes]:
    try:
        found = {os.path.basename(path): _read_reader(path) for path in readers_in(directory)}
    except (QueueError, CursorError) as error:  # A read may have met a write.
        raise ChangedError(str(error), patience_s=1) from error
    second_files = [name for name in os.listdir(directory) if name.endswith(READER_SUFFIXES) and name not in found]
    return {**found, **_read_files(directory, second_files)}


def _read_reader(path: str) -> bytes:
    words = first_words(path)
    name = parse_partition_dir_name(os.fsdecode(words[-1])) or TopicPartition("", 0)
    if words[0] == QUEUE_MAGIC:
        return read_queue(path, ReadonlySource(os.path.dirname(path), name)).content
    if content := Path(path).read_bytes():
        parse_commit(content, path, str(name))
    return content
