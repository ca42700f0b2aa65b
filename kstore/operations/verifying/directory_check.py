"""Checks whole log directories of one broker: all partitions, and the files in the root directory."""

import os
from typing import TYPE_CHECKING

from kstore.cluster.image import ClusterImage
from kstore.errors import ConfigError, CorruptRecordError
from kstore.log.dirs.lost_list import read_lost
from kstore.log.dirs.meta_properties import MetaProperties, read_meta_properties
from kstore.log.file_table import (
    CLEANER_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    JOURNAL_DIR,
    LOG_START_OFFSET_CHECKPOINT,
    LOST_FILE,
    META_PROPERTIES,
    PARTITION_METADATA,
    RECOVERY_POINT_CHECKPOINT,
    Location,
    names_in,
)
from kstore.log.journal.readers import unreplayed, unreplayed_partition
from kstore.log.segment.end_verdict import Writer
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.checkpoint_file import read_offsets
from kstore.log.storage.directory import (
    DELETE_DIR_SUFFIX,
    FUTURE_DIR_SUFFIX,
    STRAY_DIR_SUFFIX,
    parse_partition_dir_name,
)
from kstore.log.stored_end import writer_of
from kstore.model import TopicPartition, uuid_to_text
from kstore.operations.verifying.files import OFFSETS, describe_file, directory_names, file_names
from kstore.operations.verifying.findings import Findings
from kstore.operations.verifying.metadata_check import METADATA_DIR, MetadataCheck, is_compacted, is_tiered
from kstore.operations.verifying.partition_check import PartitionCheck, check_partition
from kstore.operations.verifying.progress import Progress
from kstore.operations.verifying.segment_check import Situation

if TYPE_CHECKING:
    from kstore.log.journal.waiting import Shortfall

SIDE_DIRS = {
    DELETE_DIR_SUFFIX: "a partition that is being deleted",
    FUTURE_DIR_SUFFIX: "a copy of a partition that is being moved into this directory",
    STRAY_DIR_SUFFIX: "a partition that had no topic at the last start; not checked",
}


class DirectoriesCheck:
    """Checks the log directories of one broker, one after the other."""

    def __init__(self, findings: Findings, progress: Progress) -> None:
        self._findings = findings
        self._progress = progress
        self._owners: dict[str, MetaProperties] = {}
        self._places: dict[TopicPartition, str] = {}
        self._topic_ids: dict[str, tuple[bytes, str]] = {}
        self.images: list[ClusterImage] = []

    def read_metadata(self, path: str) -> None:
        """Reads the metadata log. All directories are read first, because the log may be in another directory than its
        partitions."""
        metadata = MetadataCheck(path, self._findings)
        metadata.run()
        if metadata.image is not None:
            self.images.append(metadata.image)

    @property
    def image(self) -> ClusterImage | None:
        return self.images[0] if self.images else None

    def run(self, path: str) -> None:
        """Checks one log directory. Raises OSError."""
        self._findings.checked["directories"] += 1
        self._check_owner(path)
        report_journal(path, unreplayed(path), self._findings)
        writer = writer_of(path)
        is_live, is_clean = writer is Writer.LIVE, writer is Writer.CLOSED
        checks: dict[TopicPartition, PartitionCheck] = {}
        deleted: set[TopicPartition] = set()
        for name in directory_names(path):
            partition = parse_partition_dir_name(name)
            assert partition is not None
            label = os.path.join(path, name)
            side = next((suffix for suffix in SIDE_DIRS if name.endswith(suffix)), None)
            if side is not None:
                if side == DELETE_DIR_SUFFIX:
                    deleted.add(partition)
                if not (side == DELETE_DIR_SUFFIX and (is_live or is_clean)):  # That takes file.delete.delay.ms.
                    self._findings.note(label, "side-directory", SIDE_DIRS[side])
                continue
            situation = _situation_of(label, writer, is_compacted(self.image, partition.topic))
            try:
                check = check_partition(label, label, self._findings, self._progress, situation)
            except FileNotFoundError, NotADirectoryError:
                if not is_live:
                    raise
                continue  # the topic was deleted in the meantime
            checks[partition] = check
            self._check_place(partition, label)
            self._check_topic(partition, check)
            self._check_start(partition, check)
        for partition in sorted(read_lost(path).keys() - checks.keys()):
            text = f"the broker has found no directory of {partition}: records are lost"
            self._findings.damaged(os.path.join(path, LOST_FILE), "checkpoint", text)
        self._check_checkpoints(path, checks, deleted, is_live=is_live, is_clean=is_clean)
        self.read_offsets(path, CLEANER_OFFSET_CHECKPOINT)  # reports damage
        self._check_root_files(path)

    # --- owner of the directory ---

    def _check_owner(self, path: str) -> None:
        label = os.path.join(path, META_PROPERTIES)
        try:
            owner = read_meta_properties(path)
        except ConfigError as error:
            self._findings.damaged(label, "owner", str(error))
            return
        if owner is None:
            if not _is_single_log(path):
                self._findings.note(label, "owner", "does not exist: no broker has used this directory")
            return
        for other, known in self._owners.items():
            if (owner.cluster_id, owner.node_id) != (known.cluster_id, known.node_id):
                self._findings.damaged(
                    label,
                    "owner",
                    f"belongs to node {owner.node_id} of cluster {owner.cluster_id}, {other} to node {known.node_id}"
                    f" of cluster {known.cluster_id}",
                )
            elif owner.directory_id is not None and owner.directory_id == known.directory_id:
                self._findings.damaged(label, "owner", f"has the directory id of {other}: one is a copy of the other")
        self._owners[path] = owner

    # --- partitions ---

    def _check_place(self, partition: TopicPartition, label: str) -> None:
        other = self._places.setdefault(partition, label)
        if other != label:
            self._findings.damaged(
                label, "duplicate", f"the partition is also in {other}; a broker refuses to start with both copies"
            )

    def _check_topic(self, partition: TopicPartition, check: PartitionCheck) -> None:
        topic, topic_id = partition.topic, check.topic_id
        if topic_id is not None:
            known_id, other = self._topic_ids.setdefault(topic, (topic_id, check.label))
            if known_id != topic_id:
                self._findings.damaged(
                    check.label,
                    "topic-id",
                    f"has the topic id {check.topic_id_text}, {other} has {uuid_to_text(known_id)}",
                )
        if self.image is None or os.path.basename(check.path) == METADATA_DIR:
            return
        known = self.image.topics.get(topic)
        if known is None or partition.partition not in known.partitions:
            self._findings.note(
                check.label, "stray", "the metadata log has no such partition; the next start renames it"
            )
        elif topic_id is not None and topic_id != known.id:
            self._findings.note(
                check.label,
                "stray",
                f"belongs to another topic with this name: its id is {check.topic_id_text}, the metadata log has"
                f" {uuid_to_text(known.id)}; the next start renames it",
            )

    def _check_start(self, partition: TopicPartition, check: PartitionCheck) -> None:
        """A clean stop stores the start of the log. Only the archive of a tiered topic lies before the segments."""
        image = self.image
        if image is None or partition.topic not in image.topics or is_tiered(image, partition.topic):
            return
        start_offset = max(check.first_epoch_offset, check.situation.log_start_offset)
        if check.situation.is_clean and check.first_epoch_offset >= 0 and start_offset < check.first_base_offset:
            text = f"offsets {start_offset} to {check.first_base_offset - 1} before the first segment are missing"
            self._findings.damaged(check.label, "hole", text)

    # --- checkpoints ---

    def read_offsets(self, path: str, name: str) -> dict[TopicPartition, int]:
        label = os.path.join(path, name)
        try:
            return read_offsets(label)
        except CorruptRecordError as error:
            self._findings.damaged(label, "checkpoint", f"{error}; delete it while no broker is running")
            return {}

    def _check_checkpoints(
        self,
        path: str,
        checks: dict[TopicPartition, PartitionCheck],
        deleted: set[TopicPartition],
        *,
        is_live: bool,
        is_clean: bool,
    ) -> None:
        """A kill may have left entries of the partitions that are `deleted` here, for example after their move."""
        for name in (RECOVERY_POINT_CHECKPOINT, LOG_START_OFFSET_CHECKPOINT, HIGH_WATERMARK_CHECKPOINT):
            label = os.path.join(path, name)
            for partition, offset in self.read_offsets(path, name).items():
                check = checks.get(partition)
                if check is None:
                    if partition not in deleted:
                        self._missing_partition(label, partition, offset, is_live=is_live)
                elif offset > check.log.end_offset >= 0 and not is_live:
                    # Report damage after a clean shutdown, because only this file shows that records are missing.
                    # Otherwise report a note.
                    report = self._findings.damaged if is_clean else self._findings.note
                    report(
                        label,
                        "checkpoint",
                        f"has offset {offset} of {partition}, whose log ends at {check.log.end_offset}:"
                        " records are lost",
                    )
            self._findings.end_of_file(label)

    def _missing_partition(self, label: str, partition: TopicPartition, offset: int, *, is_live: bool) -> None:
        image = self.image
        topic = image.topics.get(partition.topic) if image is not None else None
        if is_live or offset == 0:
            return
        root = os.path.dirname(label)
        is_only_log = root not in self._owners and not directory_names(root)
        if is_only_log or (topic is not None and partition.partition in topic.partitions):
            text = f"has offset {offset} of {partition}, which has no directory here"
            self._findings.damaged(label, "checkpoint", text)
        else:
            self._findings.note(label, "checkpoint", f"has {partition}, which is not in this directory")

    def _check_root_files(self, path: str) -> None:
        for name in file_names(path):
            file = describe_file(os.path.join(path, name), os.path.join(path, name))
            if name.endswith((".tmp", ".part")):
                self._findings.note(file.label, "left-over", "is an unfinished file that has no effect")
            elif name.startswith(JOURNAL_DIR):
                self._findings.note(file.label, "journal", "was not replayed in full, and may have lost records")
            elif file.kind not in (OFFSETS, "properties") and name not in names_in(Location.LOG_DIR):
                self._findings.note(file.label, "unknown", "not a file that a broker uses")
        with os.scandir(path) as entries:
            unknown = [e.name for e in entries if e.is_dir() and parse_partition_dir_name(e.name) is None]
        for name in sorted(set(unknown) - {JOURNAL_DIR}):
            text = "not a partition directory; Kafka does not start with it"
            self._findings.note(os.path.join(path, name), "unknown", text)


def report_journal(root: str, shortfall: Shortfall | None, findings: Findings) -> None:
    if shortfall is not None:
        report = findings.note if shortfall.is_harmless else findings.damaged
        report(os.path.join(root, JOURNAL_DIR), "journal", shortfall.reason.removeprefix(f"{root}: "))


def check_one_partition(path: str, findings: Findings, progress: Progress) -> None:
    """Checks a single partition. Only the log directory above it has some of the information. Raises OSError."""
    root, name = os.path.split(os.path.realpath(path))
    partition = parse_partition_dir_name(name)
    assert partition is not None
    report_journal(root, unreplayed_partition(path), findings)
    # Discard findings about the log directory itself, because only the partition was requested.
    above = DirectoriesCheck(Findings(), progress)
    above.read_metadata(root)
    situation = _situation_of(f"{root}/{name}", writer_of(root), is_compacted(above.image, partition.topic))
    check_partition(f"{root}/{name}", path, findings, progress, situation)


def _situation_of(directory: str, writer: Writer, is_compacted: bool | None) -> Situation:
    """A damaged checkpoint has no entries here, and is reported with the other checkpoints."""
    names = LOG_START_OFFSET_CHECKPOINT, RECOVERY_POINT_CHECKPOINT
    return Situation(writer, is_compacted, *(max(stored_offset(directory, name), 0) for name in names))


def _is_single_log(path: str) -> bool:
    """True for a directory of `Log.open`, which has no owner. Its one partition has no topic id, unlike a broker's."""
    names = [name for name in directory_names(path) if not name.endswith(tuple(SIDE_DIRS))]
    return len(names) == 1 and not os.path.exists(os.path.join(path, names[0], PARTITION_METADATA))
