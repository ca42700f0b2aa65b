"""Tells the log and the operator of damage that was found or repaired."""

import logging

from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.segment import Segment
from kstore.server.core_context import CoreContext
from kstore.server.waiting.damage_counts import Repair

logger = logging.getLogger(__name__)


def report_damage(context: CoreContext, log: PartitionLog, segment: Segment, new: list[DamagedRange]) -> None:
    """To be called after each change of a segment's ranges, with the ones which are new."""
    for damaged in new:
        if damaged.has_records_from(log.log_start_offset):
            context.damage.found += 1
            line = "%s: %s are damaged, segment=%d position=%d bytes=%d%s"
            reason = ": the file was removed" if segment.health.is_missing else ""
            logger.error(
                line, log.topic_partition, damaged, segment.base_offset, damaged.position, damaged.size, reason
            )
    log.on_segment_changed(segment)


def report_repair(context: CoreContext, log: PartitionLog, damaged: DamagedRange) -> None:
    key, counts = log.topic_partition, context.damage
    counts.repaired += 1
    counts.last_repairs.append(Repair(key, damaged.first_offset, damaged.end_offset, context.clock.now_ms()))
    logger.warning("%s: %s are repaired", key, damaged)
