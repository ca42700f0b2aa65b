"""The invariants of archives, checked after each change of the store and each rise of a local start."""

from collections import Counter
from typing import TYPE_CHECKING

from kstore.cluster.tiered import is_turned_off
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.remote.manifest import Manifest
from kstore.remote.names import MANIFEST, MARKS, parse_object_name
from kstore.remote.rows import GIVEN_UP, Row
from tests.sim.invariants import Violation
from tests.sim.tiered.archives import StoredArchive

if TYPE_CHECKING:
    from tests.sim.tiered.world import TieredWorld


class ArchiveJudge:
    def __init__(self, world: TieredWorld) -> None:
        self._world = world
        self._manifests: dict[StoredArchive, Manifest] = {}
        # The highest local start that any replica has had.
        self._released: Counter[TopicPartition] = Counter()
        self._turned_off: set[str] = set()
        # The ids of the topics whose deletion was requested, and of those that have got their mark.
        self.deleted_ids: set[str] = set()
        self.marked_ids: set[str] = set()
        # Files that arrived when their deletion was due already. They may stay until the next deletion.
        self.latecomers: set[str] = set()

    def on_settings(self, topic: str) -> None:
        if is_turned_off(self._world.settings_of(topic)):
            self._turned_off.add(topic)
            for archive, manifest in self._manifests.items():
                if archive.key.topic == topic:
                    self._world.deletions.allow(archive.key, manifest.end_offset)

    def look(self, name: str, log: PartitionLog) -> None:
        key = log.topic_partition
        if self._world.is_safe(key.topic) and log.log_start_offset > self._released[key]:
            self._released[key] = log.log_start_offset
            self._check_released(self._world.archive_of(key), f"{name} starts at {log.log_start_offset}")

    def _check_released(self, archive: StoredArchive, event: str) -> None:
        """Each record that has left a disk has an intact copy in the manifest, unless it may be deleted."""
        offset, end = self._world.deletions.bound(archive.key), self._released[archive.key]
        for row in archive.manifest.rows.between(offset, end):
            if row.first_offset == offset and archive.is_intact(row):
                offset = row.end_offset
        if offset < end:
            raise Violation(f"{archive.key}: {event}, and offset {offset} has no intact copy in the archive")

    def on_change(self, path: str, content: bytes | None) -> None:
        folder, _, name = path.rpartition("/")
        archive = StoredArchive(self._world.bucket, folder)
        if folder.endswith(f"/{MARKS}"):
            if name not in self.deleted_ids:
                raise Violation(f"topic {name} is marked as deleted, but nobody has deleted it")
            self.marked_ids.add(name)
        elif archive.topic_id in self.marked_ids:
            self.latecomers.add(path)
        elif content is None:
            if name == MANIFEST or any(str(row.name) == name for row in archive.manifest.rows):
                raise Violation(f"{archive.key}: {name} is deleted while it is in use")
        elif name == MANIFEST:
            self._on_manifest(archive, archive.manifest)
        elif archive.manifest.is_closed or parse_object_name(name).end_offset <= archive.manifest.start_offset:
            self.latecomers.add(path)

    def _on_manifest(self, archive: StoredArchive, now: Manifest) -> None:
        world, key = self._world, archive.key
        before, self._manifests[archive] = self._manifests.get(archive), now
        state = "closed" if now.is_closed else f"[{now.start_offset}, {now.end_offset})"
        world.trace(f"{key}: manifest {state}, claim {now.claim} in epoch {now.leader_epoch}")
        if now.is_closed and before is not None and before.is_open and key.topic not in self._turned_off:
            raise Violation(f"{key}: the manifest is closed, but tiering was not turned off")
        if before is not None:
            self._check_succession(key, before, now)
        if not world.is_safe(key.topic):
            return
        self.on_settings(key.topic)
        if now.start_offset > world.deletions.bound(key):
            raise Violation(f"{key}: the archive starts at {now.start_offset}, above {world.deletions.bound(key)}")
        for row in sorted(set(now.rows).difference(before.rows if before else ())):
            self._check_row(archive, row)
        self._check_released(archive, f"the manifest becomes {state}")

    def _check_succession(self, key: TopicPartition, before: Manifest, now: Manifest) -> None:
        if now.claim < before.claim or now.leader_epoch < before.leader_epoch:
            raise Violation(f"{key}: a leader of epoch {now.leader_epoch} takes the archive from a later one")
        if self._world.is_safe(key.topic) and not before.is_closed and now.start_offset < before.start_offset:
            raise Violation(f"{key}: the start falls from {before.start_offset} to {now.start_offset}")

    def _check_row(self, archive: StoredArchive, row: Row) -> None:
        history, offset = self._world.judge.history_of(*archive.key), row.first_offset
        if row.end_offset > history.end:
            raise Violation(f"{archive.key} is archived up to {row.end_offset}, and committed up to {history.end}")
        if row.claim == GIVEN_UP and row.end_offset <= self._world.deletions.bound(archive.key):
            return
        for batch in archive.batches_of(row):
            history.take(f"the archive of {archive.key}", batch)
            if batch.base <= offset:
                offset = batch.last + 1
        if offset < row.end_offset:
            raise Violation(f"{archive.key}: {row.name} lacks offset {offset}")
