"""`kstore.backup`: pin the source, build a directory from it, and put that in the place of the previous backup."""

import os
from collections.abc import Sequence
from time import monotonic, sleep
from typing import NamedTuple

from kstore.cluster import tiered
from kstore.cluster.image import ClusterImage
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.embedded.backups.building import Building, OnProgress
from kstore.embedded.backups.losses import check_continued, check_segments
from kstore.embedded.backups.pins import PATIENCE_S, PAUSE_S, ChangedError, Pins
from kstore.embedded.backups.readers import forget_lost_records
from kstore.embedded.backups.source import Content, Source
from kstore.embedded.backups.target import Manifest, Target
from kstore.embedded.paths.home import expand_home
from kstore.embedded.process.descriptors import limit_read_files
from kstore.errors import BackupError, KstoreError
from kstore.log.file_table import ADOPT_FILE
from kstore.model import TopicPartition

Path = str | os.PathLike[str]
"""The path of a directory, as a str or a path object."""


class BackupResult(NamedTuple):
    """The result of `backup`, as a named tuple."""

    partitions: int
    """The number of partitions in the backup, not counting the metadata log."""
    copied_bytes: int
    """The number of bytes that this call copied."""
    unchanged_bytes: int
    """The size of the segments that were not copied, because the previous backup already contained them."""


def backup(source: Path | Sequence[Path], target: Path, *, on_progress: OnProgress | None = None) -> BackupResult:
    """Copies the directory of a log, a store or a standalone broker, even while it is in use.

    For a broker with several directories, pass a list as `source`. `target` must be a new or empty directory, or the
    previous backup. The function calls `on_progress` with the number of bytes copied so far, and the total.

    Raises BackupError if the backup is refused or fails. It can also raise OSError.
    """
    given = [source] if isinstance(source, str | os.PathLike) else source
    roots, path = sorted({os.path.realpath(expand_home(each)) for each in given}), os.path.realpath(expand_home(target))
    if not roots:
        raise ValueError("source must have at least one directory")
    for root in roots:
        if os.path.commonpath([root, path]) in (root, path):
            raise BackupError(f"the source {root} and the target {path} must not contain each other")
    limit_read_files()
    try:
        found = Source(roots)
        place = Target(path, ",".join(roots) + (f" of cluster {found.owner.cluster_id}" if found.owner else ""))
        with place.locked():
            if (previous := place.previous()) is not None:
                for root in roots:
                    check_continued(root, path)
            return _repeat(found, place, previous, on_progress or (lambda *_: None))
    except BackupError:
        raise
    except KstoreError as error:
        raise BackupError(f"the backup of {roots[0]} has failed: {error}") from error


def _repeat(source: Source, target: Target, previous: Manifest | None, on_progress: OnProgress) -> BackupResult:
    # Errors of one patience share a deadline, so that a passing change does not use up the second look at damage.
    deadlines: dict[float, float] = {}
    while True:
        try:
            return _attempt(source, target, previous, on_progress)
        except (ChangedError, FileNotFoundError) as error:
            patience_s = error.patience_s if isinstance(error, ChangedError) else PATIENCE_S
            if (now_s := monotonic()) > deadlines.setdefault(patience_s, now_s + patience_s):
                raise BackupError(str(error)) from None
        target.clear()
        sleep(PAUSE_S)


def _attempt(source: Source, target: Target, previous: Manifest | None, on_progress: OnProgress) -> BackupResult:
    segments = {} if previous is None else previous.segments
    with Pins({entry.rpartition(" ")[0] for entry in segments.values()}) as pins:
        content = source.pin(pins)
        for log in content.logs:
            check_segments(log, target.path, segments)
        building = Building(content, target, segments, on_progress)
        building.check_space()
        tiered_topics: list[str] = []  # The metadata log comes first.
        for log in content.logs:
            building.add(log, is_tiered=log.name.topic in tiered_topics)
            if log.name == METADATA_PARTITION:
                cluster = read_image(f"{target.new}/{log.name}")
                _check_complete(source, content, cluster)
                # The original may turn tiering on again, and then the backup must not delete the new archive.
                if (tiered_topics := tiered.tiered_topics(cluster)) or tiered.turned_off_topics(cluster):
                    content.small_files[ADOPT_FILE] = b""
    building.finish()
    forget_lost_records(content, target.new)
    target.install(building.segments)
    count = sum(log.name != METADATA_PARTITION for log in content.logs)
    return BackupResult(count, building.copied_bytes, building.linked_bytes)


def _check_complete(source: Source, content: Content, cluster: ClusterImage) -> None:
    assert source.owner is not None
    names = {log.name for log in content.logs}
    for topic, image in cluster.topics.items():
        if tiered.is_tiered(cluster, topic) and tiered.has_kafkas_archives(cluster):
            raise BackupError(
                f"topic {topic} has {tiered.KEY}=true, so a backup would lack Kafka's remote records. While Kafka"
                " serves the topic, copy its records to a topic without tiered storage, and delete the original"
            )
        for number, partition in image.partitions.items():
            name = TopicPartition(topic, number)
            if tuple(partition.replicas) != (source.owner.node_id,):
                raise BackupError(f"{name} has replicas on other brokers: a cluster cannot be backed up consistently")
            if name not in names:  # It may be a new one.
                raise ChangedError(
                    f"{name} is not in {', '.join(source.roots)}: name all directories in log.dirs", patience_s=3
                )
