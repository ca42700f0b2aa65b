"""The work that the brokers must finish without a person, once the faults have ended."""

from collections.abc import Iterator
from typing import TYPE_CHECKING

from kstore.cluster.tiered import KEY, is_true
from kstore.log.partition.partition_log import PartitionLog
from kstore.model import TopicPartition
from kstore.remote.names import parse_object_name
from tests.sim.tiered.plan import SEGMENT_BYTES

if TYPE_CHECKING:
    from tests.sim.tiered.world import TieredWorld


def unfinished_work(world: TieredWorld) -> Iterator[str]:
    if world.bucket.late_requests:
        yield "a request to the store is under way"
    for key in world.user_keys:
        yield from (f"{key}: {each}" for each in unfinished_work_on(world, key))
    if world.has_right_clocks:
        for path in sorted(world.bucket.files.keys() - world.archive_judge.latecomers):
            if any(topic_id in path for topic_id in world.archive_judge.marked_ids):
                yield f"{path} of a deleted topic is still there"


def unfinished_work_on(world: TieredWorld, key: TopicPartition) -> Iterator[str]:
    if (leader := world.leader_of(key)) is None:
        yield "there is no leader"
        return
    archive, log = world.archive_of(key), leader.log
    manifest = archive.manifest
    for name in archive.objects:
        is_due = manifest.is_closed or parse_object_name(name).end_offset <= manifest.start_offset
        if is_due and f"{archive.folder}/{name}" not in world.archive_judge.latecomers:
            yield f"the object {name} is not deleted"
    if manifest.is_closed == is_true(world.settings_of(key.topic), KEY):
        yield f"the manifest is {'missing or closed' if manifest.is_closed else 'still open'}"
    if manifest.is_closed:
        return
    if leader.archive is None or not leader.archive.claim.is_held or leader.archive.failure:
        yield f"the leader does not work on the archive: {leader.archive and leader.archive.failure}"
    if manifest.end_offset < log.segments.active.base_offset:
        yield f"the archive ends at {manifest.end_offset}, the closed segments at {log.segments.active.base_offset}"
    if 0 <= log.config.retention_bytes < manifest.rows.size_in_bytes - SEGMENT_BYTES:
        yield f"the archive keeps {manifest.rows.size_in_bytes} bytes"
    for number in world.judge.states[key].isr:
        replica = world.broker(f"b{number}").partition(key)
        if replica is not None and _is_too_large(replica.log, world.has_right_clocks):
            yield f"b{number} keeps {replica.log.segments.size_in_bytes} bytes"


def _is_too_large(log: PartitionLog, has_right_clocks: bool) -> bool:
    limit = 0 if log.config.local_retention_ms >= 0 and has_right_clocks else log.config.local_retention_bytes
    return 0 <= limit < log.segments.size_in_bytes - 2 * SEGMENT_BYTES
