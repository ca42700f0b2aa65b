"""The state of the archives for metrics and for `kstore cluster status`. Nothing here waits for a disk or the store."""

from collections.abc import Iterator
from itertools import pairwise
from typing import NamedTuple

from kstore.protocol.messages.describe_cluster import DescribeClusterResponse
from kstore.protocol.problem_kinds import ProblemKind
from kstore.server.remote.archive import Alarm, Archive, Mode
from kstore.server.remote.unarchived import Unarchived, unarchived_of

Problem = DescribeClusterResponse.BrokerProblem

BEHIND_AFTER_MS = 600_000
# A single failed round is ordinary, for example after an election.
FAILING_AFTER_MS = 5000
MAX_DETAIL_LENGTH = 2000

KINDS = {
    Alarm.HOLE: ProblemKind.DAMAGED_ARCHIVE,
    Alarm.DAMAGE: ProblemKind.DAMAGED_ARCHIVE,
    Alarm.CUT: ProblemKind.CUT_ARCHIVE,
    Alarm.STOPPED: ProblemKind.STOPPED_UPLOADS,
    Alarm.WAITING: ProblemKind.WAITING_ARCHIVE,
}


class Figures(NamedTuple):
    local_bytes: int
    # None while the manifest is unknown.
    archived_bytes: int | None
    # The closed segments that are not known to be archived, and the time since the oldest one was closed or loaded.
    waiting_bytes: int
    waiting_segments: int
    waiting_ms: int


def figures_of(archive: Archive) -> Figures | None:
    """None unless the partition is tiered."""
    if archive.mode is not Mode.TIERED:
        return None
    log, outline = archive.log, archive.outline
    end_offset = max(log.log_start_offset, 0 if outline is None else outline.end_offset)
    waiting = [pair for pair in pairwise(log.segments.starting_from(end_offset)) if pair[0].size]
    return Figures(
        log.size_in_bytes,
        None if outline is None else outline.size_in_bytes,
        sum(segment.size for segment, _ in waiting),
        len(waiting),
        max(0, archive.context.clock.now_ms() - waiting[0][1].created_ms) if waiting else 0,
    )


def outage_of(archive: Archive) -> tuple[int, str] | None:
    """For how many milliseconds the rounds or a read have failed, and the error. None if that is still short."""
    if archive.failure is not None and archive.failure.is_doubt:
        return None
    # All partitions share the threads, so any of them may be waiting behind a call that hangs.
    found = archive.reader.oldest_outage() or (archive.shared.calls.hang() if archive.mode is Mode.TIERED else None)
    if archive.failure is not None and not archive.failure.is_damage and archive.failing_since_ms is not None:
        found = archive.context.clock.monotonic_ms() - archive.failing_since_ms, archive.failure.message
    return found if found is not None and found[0] >= FAILING_AFTER_MS else None


def problems_of(archive: Archive) -> Iterator[Problem]:
    (topic, index), now_ms = archive.topic_partition, archive.context.clock.now_ms()

    def problem(kind: ProblemKind, since_ms: int, detail: str) -> Problem:
        return Problem(kind=kind, since_ms=since_ms, topic=topic, partition=index, detail=detail[:MAX_DETAIL_LENGTH])

    for alarm, message in archive.alarms().items():
        found = problem(KINDS[alarm], -1, message)
        found.is_unreadable = alarm is Alarm.HOLE
        yield found
    if (outage := outage_of(archive)) is not None:
        duration_ms, message = outage
        yield problem(ProblemKind.FAILING_STORE, now_ms - duration_ms, message)
    elif (figures := figures_of(archive)) is not None and figures.waiting_ms >= BEHIND_AFTER_MS:
        yield problem(ProblemKind.LATE_UPLOADS, now_ms - figures.waiting_ms, f"{figures.waiting_bytes:,} bytes wait")


def describe(archive: Archive) -> Iterator[DescribeClusterResponse.PartitionArchive]:
    if (figures := figures_of(archive)) is not None:
        unarchived = unarchived_of(archive) or Unarchived(-1, -1)
        yield DescribeClusterResponse.PartitionArchive(
            topic=archive.topic_partition.topic,
            partition=archive.topic_partition.partition,
            local_bytes=figures.local_bytes,
            archived_bytes=-1 if figures.archived_bytes is None else figures.archived_bytes,
            waiting_bytes=figures.waiting_bytes,
            unarchived_bytes=unarchived.size,
            unarchived_age_ms=unarchived.age_ms,
        )
