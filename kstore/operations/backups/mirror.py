"""A backup in a plain directory: pin the source, build a directory from it, and put that in the place of the last."""

import logging
from collections.abc import Sequence

from kstore.cluster import tiered
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.log.file_table import ADOPT_FILE
from kstore.log.stored_end import sync_tail
from kstore.model import LONG_MAX
from kstore.operations.backups.building import BackupResult, Building, OnProgress
from kstore.operations.backups.indexing import needs_adoption
from kstore.operations.backups.losses import check_continued, check_segments, deleted_topics
from kstore.operations.backups.pins import Pins, until_unchanged
from kstore.operations.backups.readers import forget_lost_records
from kstore.operations.backups.source import Source
from kstore.operations.backups.target import Manifest, Target

logger = logging.getLogger(__name__)


def mirror(roots: Sequence[str], path: str, on_progress: OnProgress) -> BackupResult:
    """Raises KstoreError, OSError."""
    source = Source(roots)
    target = Target(path, ",".join(roots) + (f" of cluster {source.owner.cluster_id}" if source.owner else ""))
    with target.locked():
        if (previous := target.previous()) is not None:
            for root in roots:
                check_continued(root, path)
        return until_unchanged(lambda: _attempt(source, target, previous, on_progress))


def _attempt(source: Source, target: Target, previous: Manifest | None, on_progress: OnProgress) -> BackupResult:
    target.clear()
    segments = {} if previous is None else previous.segments
    with Pins({entry.rpartition(" ")[0] for entry in segments.values()}, {}) as pins:
        (content := source.pin(pins)).require_all()
        for log in content.logs:
            check_segments(log, target.path, segments)
            if any(pin.size for pin in log.pins):  # Otherwise a power cut could leave the source behind its backup.
                sync_tail(log.path, log.end_offset or LONG_MAX, log.durable_offset)
        building = Building(content, target, segments, on_progress)
        building.check_space()
        tiered_topics: list[str] = []  # The metadata log comes first.
        for log in content.logs:
            building.add(log, is_tiered=log.name.topic in tiered_topics)
            if log.name == METADATA_PARTITION:
                cluster = read_image(f"{target.new}/{log.name}")
                source.check_complete(content, cluster)
                tiered_topics = tiered.tiered_topics(cluster)
                if needs_adoption(cluster):
                    content.small_files[ADOPT_FILE] = b""
    building.finish()
    for log in content.logs:
        forget_lost_records(target.new, log.name, log.recoveries)
    if previous is not None and (deleted := deleted_topics(content, target.path)):
        line = "the source has deleted %s, so the previous backup is kept in %s. Remove it when you no longer need it"
        logger.warning(line, ", ".join(deleted), target.keep_previous())
    target.install(building.segments)
    count = sum(log.name != METADATA_PARTITION for log in content.logs)
    return BackupResult(count, building.copied_bytes, building.linked_bytes)
