"""Decides which jobs a queue has after a reset. `kstore log reset` shows the same plan before it changes the file.

- A running job stays with its worker. If it lies after the new offset, the records before it are listed as new jobs.
- Earlier jobs that have failed, or have been delivered, stay as they are.
- Earlier jobs that were never delivered are skipped, even if the file lists them. A reset that only goes back keeps the
  delayed ones, and a reset after a loss of records keeps them all.
"""

from collections.abc import Mapping
from typing import NamedTuple

from kstore._native.queues.deliveries import ARCHIVED, AVAILABLE, REJECT, Change, merged
from kstore.embedded.queues.counting import offsets_of, undelivered
from kstore.embedded.queues.stored_queue import StoredQueue, clipped
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.isolation import Isolation
from kstore.embedded.reading.places import place_at
from kstore.embedded.reading.progress import Progress
from kstore.embedded.reading.source import Source

# The mark of an available job that has been delivered, although its count is 0. Earlier releases ignore it.
PUT_BACK = REJECT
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
    log: Source,
    offset: int,
    running: Mapping[int, Change],
    lost_offset: int | None,
    isolation: Isolation,
) -> Reset:
    """From `lost_offset` on, the log may have other records than the queue has read. Raises ValueError."""
    start_offset, read_offset = log._bounds()[0], queue.deliveries.end_offset
    changes, skipped, kept = [], max(0, offset - max(start_offset, read_offset)), 0
    for change in queue.changes_below(offset):
        if change.state == ARCHIVED:
            changes.append(change)
        elif change.first_offset in running or change.last_offset >= start_offset:
            rest = change if change.first_offset in running else clipped(change, start_offset, offset)
            if lost_offset is None and _is_undelivered(change) and (not change.until_ms or offset >= read_offset):
                skipped += len(offsets_of(rest))
            else:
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
        records = Progress(log, offset, end_offset, log._isolate(isolation)).records()
        jobs = {each.offset: undelivered(each) for each in records} | {each: running[each] for each in later}
        changes += merged(jobs[each] for each in sorted(jobs))
    return Reset(changes, place_at(log, end_offset), later, skipped, kept)


def _is_undelivered(change: Change) -> bool:
    return change.state == AVAILABLE and not change.count and not change.cause
