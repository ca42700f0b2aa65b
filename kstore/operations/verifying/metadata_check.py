"""Checks the metadata log: each record must be valid and match the previous ones.

Afterwards `image` has the topics with their ids and configurations. It shows which partitions are stray and which logs
are compacted. The log is read from its newest snapshot on (KIP-630, KIP-631).
"""

import os

from kstore._native.batches.batch import RecordBatch
from kstore._native.storage.file_records import FileRecords
from kstore.cluster.image import TOPIC_RESOURCE, ClusterImage
from kstore.cluster.metadata_log.metadata_load import check_for_damage
from kstore.cluster.metadata_log.metadata_replay import MAX_BATCH_BYTES
from kstore.cluster.metadata_log.snapshot import find_snapshots
from kstore.cluster.records import ImageBuilder
from kstore.errors import CorruptRecordError, KafkaError
from kstore.log.segment.batch_walk import walk
from kstore.model import METADATA_TOPIC
from kstore.operations.verifying.findings import Findings
from kstore.protocol.messages.control_records import decode_control_record
from kstore.protocol.messages.metadata_records import decode_record

METADATA_DIR = f"{METADATA_TOPIC}-0"


class MetadataCheck:
    """Reads the metadata log in `log_dir`. `image` is None if there is no log or if it is damaged."""

    def __init__(self, log_dir: str, findings: Findings) -> None:
        self._directory = os.path.join(log_dir, METADATA_DIR)
        self._findings = findings
        self._builder = ImageBuilder(ClusterImage())
        self._is_whole = True
        self.image: ClusterImage | None = None

    def run(self) -> None:
        """Reads and checks the newest snapshot and the segments after it. Raises OSError."""
        if not os.path.isdir(self._directory):
            return
        snapshots = find_snapshots(self._directory)
        offset = 0
        if snapshots:
            self._read(os.path.join(self._directory, snapshots[-1].name), 0)
            offset = snapshots[-1].offset
        names = sorted(name for name in os.listdir(self._directory) if name.endswith(".log") and name[:-4].isdecimal())
        if names and int(names[0][:-4]) > offset:
            self._findings.damaged(
                self._directory,
                "metadata",
                f"the log begins at offset {int(names[0][:-4])}, and no snapshot reaches that offset",
            )
            self._is_whole = False
        for name in names:
            self._read(os.path.join(self._directory, name), offset)
        if self._is_whole:
            self._check_end()
            self.image = self._builder.build(offset=0, epoch=0)

    def _check_end(self) -> None:
        try:
            check_for_damage(self._directory, needs_flushed_end=True)
        except CorruptRecordError as error:
            self._findings.damaged(self._directory, "metadata", str(error))

    def _read(self, path: str, first_offset: int) -> None:
        records = FileRecords(path, writable=False)
        try:
            for position, found in walk(records):
                # Skip an invalid batch without a finding, because the check of the partition reports it.
                if not isinstance(found, RecordBatch) or not found.is_crc_valid():
                    self._is_whole = False
                elif found.last_offset >= first_offset:
                    self._batch(path, position, found)
        finally:
            records.close()
        self._findings.end_of_file(path)

    def _batch(self, path: str, position: int, batch: RecordBatch) -> None:
        offset = batch.base_offset
        try:
            for record in batch.records(MAX_BATCH_BYTES):
                offset = record.offset
                if batch.is_control:
                    decode_control_record(bytes(record.key or b""), bytes(record.value or b""))
                    continue
                message, _ = decode_record(record.value or b"")
                self._builder.apply(message, record.value)
        except (KafkaError, KeyError) as error:
            self._is_whole = False
            self._findings.damaged(path, "metadata", f"the record at offset {offset}: {error}", position)


def is_compacted(image: ClusterImage | None, topic: str) -> bool | None:
    """True if a topic's logs are compacted; None if no metadata log has the topic."""
    if topic in ("__consumer_offsets", "__transaction_state", "__share_group_state"):
        return True
    if image is None or topic not in image.topics:
        return None
    return "compact" in image.configs.get((TOPIC_RESOURCE, topic), {}).get("cleanup.policy", "delete")


def is_tiered(image: ClusterImage, topic: str) -> bool:
    return image.configs.get((TOPIC_RESOURCE, topic), {}).get("remote.storage.enable", "").lower() == "true"
