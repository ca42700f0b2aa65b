"""Decides which jobs a queue has after a reset. `kstore log reset` shows the same plan before it changes the file.

- A running job stays with its worker. If it lies after the new offset, the records before it are listed as new jobs.
- Earlier jobs that have failed, have been delivered or are listed with a `not_before` stay as they are.
- Other earlier jobs are skipped, even if the file lists them. A reset after a loss of records keeps the listed ones.
- A reset that is repeated changes nothing more.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kstore.embedded.queues.counting import READ_AHEAD, find_transaction, offsets_of, undelivered
from kstore.embedded.queues.stored_queue import StoredQueue, clipped
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.places import place_at
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.source import Source
from kstore.log.queues.deliveries import ARCHIVED, AVAILABLE, Change, merged

# The file has to list the jobs before a running or discarded one that no worker has read. So many are allowed.
LONGEST_READ_AHEAD = 100_000


class Reset(NamedTuple):
    changes: list[Change]
    place: Place
    # The running jobs from the new offset on.
    running: list[int]
    # The numbers of earlier jobs that are skipped, and of unfinished ones that stay.
    skipped: int
    kept: int


def plan_reset(
    queue: StoredQueue,
    source: Source,
    offset: int,
    running: Mapping[int, Change],
    lost_offset: int | None,
) -> Reset:
    """From `lost_offset` on, the log may have other records than the queue has read. Raises ValueError."""
    start_offset, read_offset = source.bounds()[0], queue.deliveries.end_offset
    changes, skipped, kept = [], max(0, offset - max(start_offset, read_offset)), 0
    for change in queue.changes_below(offset):
        if change.state == ARCHIVED:
            changes.append(change)
        elif change.first_offset in running or change.last_offset >= start_offset:
            rest = change if change.first_offset in running else clipped(change, start_offset, offset)
            if rest.state == AVAILABLE and rest.cause == READ_AHEAD:
                if lost_offset is None:
                    skipped += len(offsets_of(rest))
                    continue
                # Without the mark, because a second reset no longer sees the loss.
                rest = Change(rest.first_offset, rest.last_offset, AVAILABLE)
            kept += len(offsets_of(rest))
            changes.append(rest)
    later = sorted(each for each in running if offset <= each < (read_offset if lost_offset is None else lost_offset))
    end_offset = later[-1] + 1 if later else offset
    if end_offset - offset > LONGEST_READ_AHEAD:
        raise ValueError(
            f"the job {later[-1]} is running, more than {LONGEST_READ_AHEAD:,} offsets after {offset}: stop the workers"
            " for this reset"
        )
    if later:
        if (found := find_transaction(source, offset, later[-1])) is not None:
            raise ValueError(f"a job is running after the transaction at offset {found}: stop the workers first")
        records = Progress(source, offset, end_offset, None).records()
        jobs = {each.offset: undelivered(each) for each in records} | {each: running[each] for each in later}
        changes += merged(jobs[each] for each in sorted(jobs))
    return Reset(changes, place_at(source, end_offset), later, skipped, kept)
