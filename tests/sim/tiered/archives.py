"""Reads the archives in the simulated store for the checks, without the broker's reader."""

from typing import NamedTuple

from kstore.model import TopicPartition, uuid_to_text
from kstore.remote.manifest import Manifest, decode_manifest
from kstore.remote.names import MANIFEST
from kstore.remote.rows import Row
from tests.sim.invariants import Batch, Violation, batches
from tests.sim.tiered.store import Bucket


class StoredArchive(NamedTuple):
    bucket: Bucket
    folder: str

    @classmethod
    def of(cls, bucket: Bucket, cluster_id: str, key: TopicPartition, topic_id: bytes) -> StoredArchive:
        return cls(bucket, f"{cluster_id}/{key.topic}.{uuid_to_text(topic_id)}/{key.partition}")

    @property
    def key(self) -> TopicPartition:
        _, topic, index = self.folder.split("/")
        return TopicPartition(topic.rpartition(".")[0], int(index))

    @property
    def topic_id(self) -> str:
        return self.folder.split("/")[1].rpartition(".")[2]

    @property
    def manifest(self) -> Manifest:
        """A missing manifest counts as a closed one."""
        content = self.bucket.files.get(f"{self.folder}/{MANIFEST}")
        return Manifest(self.key.topic, is_closed=True) if content is None else decode_manifest(content)

    @property
    def objects(self) -> list[str]:
        return [name for name in self.bucket.names_in(self.folder) if name != MANIFEST]

    @property
    def was_damaged(self) -> bool:
        return any(path.startswith(f"{self.folder}/") for path in self.bucket.damaged)

    def is_intact(self, row: Row) -> bool:
        content = self.bucket.files.get(path := f"{self.folder}/{row.name}")
        return content is not None and content == self.bucket.damaged.get(path, content)

    def batches_of(self, row: Row) -> list[Batch]:
        """The batches as they were uploaded."""
        path = f"{self.folder}/{row.name}"
        if (content := self.bucket.damaged.get(path) or self.bucket.files.get(path)) is None:
            raise Violation(f"{self.key}: the offsets {row.first_offset} to {row.end_offset - 1} have no object")
        return [
            each
            for each in batches(content[: row.size])
            if row.first_offset <= each.last and each.base < row.end_offset
        ]
