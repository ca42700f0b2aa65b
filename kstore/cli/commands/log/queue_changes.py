"""`kstore log retry`, `discard` and `reset`. Each says what it will do, and does it only with `--execute`.

A change takes the lock of the queue like a worker, and only reads the log. So the application may go on.
"""

import os
from collections.abc import Callable, Collection, Mapping, Sequence
from typing import NamedTuple

from kstore._native.storage.new_files import check_link
from kstore._native.system_clock import SystemClock
from kstore.cli.commands.log.queues import find_queues, look_at, name_of
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, one_line
from kstore.embedded.queues.counting import Counter, awaits_retry, find_transaction, missing_ranges
from kstore.embedded.queues.damaged_jobs import is_damaged
from kstore.embedded.queues.queue import Queue
from kstore.embedded.queues.resetting import plan_reset
from kstore.embedded.queues.stored_queue import DamagedHeaderError, StoredQueue, read_queue
from kstore.embedded.reading.cursor_file import Place
from kstore.embedded.reading.isolation import READ_COMMITTED
from kstore.embedded.reading.places import place_at, stored_at
from kstore.embedded.reading.source import Source
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.errors import OffsetOutOfRangeError

# The number of offsets that a plan names.
NAMED = 10


class Plan(NamedTuple):
    text: str
    change: Callable[[Queue], object]


class QueueChange:
    """Its methods raise CommandError, KstoreError, ValueError, OSError."""

    def __init__(self, path: str, name: str, *, executes: bool, skips_gaps: bool = False) -> None:
        """`name` is that of a queue in the directory, or a file with a slash."""
        if os.sep in name:
            check_link(os.path.abspath(name))
        queues = find_queues(path, [name] if os.sep in name else [])
        advice = ", and move a cursor with `kstore log seek`"
        file = choose_file("queue", path, name, {each: name_of(each) for each in queues}, advice)
        self._file, self._executes, self._skips_gaps = file, executes, skips_gaps
        self._source: Source = queues[self._file]

    def select(self, kinds: Collection[str]) -> list[int]:
        """The offsets of the jobs that are "failed", "delayed" or "waiting"."""
        queue, counter, now_ms = self._read(), Counter(self._source, READ_COMMITTED), SystemClock().now_ms()
        state, jobs = look_at(queue), set(queue.failed if "failed" in kinds else ())
        if "delayed" in kinds:
            jobs.update(job.offset for job in counter.delayed(state, now_ms))
        if "waiting" in kinds:
            jobs.update(counter.waiting(state, now_ms))
        return sorted(jobs)

    def retry(self, named: Sequence[range], selected: Sequence[int]) -> None:
        queue = self._read()

        def objection(offset: int) -> str | None:
            if offset not in queue.failed and not awaits_retry(queue, offset):
                return f"{self._file} has no failed job at offset {offset}, and none that waits for a retry"
            if stored_at(self._source, offset) is None:
                return f"the record of the job at offset {offset} was deleted: discard the job"
            return None

        jobs = self._choose(queue, named, selected, objection)
        failed, delayed = [at for at in jobs if at in queue.failed], [at for at in jobs if at not in queue.failed]
        texts = [f"reset the delivery count of {_jobs_text(failed)}"] if failed or not delayed else []
        texts += [f"end the delay of {_jobs_text(delayed)}"] if delayed else []

        def change(opened: Queue) -> None:
            opened.put_back(*failed)
            opened._hurry(delayed)

        self._carry_out(Plan(", and ".join(texts), change))

    def discard(self, named: Sequence[range], selected: Sequence[int]) -> None:
        queue = self._read()
        running = look_at(queue).running

        def objection(offset: int) -> str | None:
            if offset in running:
                return (
                    f"the job at offset {offset} of {self._file} is running: stop its worker, or wait until it has"
                    " finished"
                )
            if offset in queue.failed or (queue.is_unfinished(offset) and self._is_job(queue, offset)):
                return None
            return f"{self._file} has no failed job at offset {offset}, and no waiting or delayed one"

        def cancel(opened: Queue) -> None:
            if missed := len(jobs) - opened._cancel(jobs):
                raise CommandError(f"workers have taken {count_text(missed, 'job')} meanwhile; the others are given up")

        jobs = self._choose(queue, named, selected, objection)
        last = max(jobs, default=-1)
        if (offset := find_transaction(self._source, queue.deliveries.end_offset, last)) is not None:
            raise CommandError(
                f"no worker has read the transaction at offset {offset} yet: discard the job {last} once a worker has"
                f" read it. If the job is delayed, use queue.discard({last})"
            )
        self._carry_out(Plan(f"give up {_jobs_text(jobs)}", cancel))

    def _is_job(self, queue: StoredQueue, offset: int) -> bool:
        is_listed = offset < queue.deliveries.end_offset
        return is_listed or is_damaged(self._source, offset) or self._source.record_at(offset) is not None

    def _choose(
        self,
        queue: StoredQueue,
        named: Sequence[range],
        selected: Sequence[int],
        objection: Callable[[int], str | None],
    ) -> list[int]:
        """An objection to a single offset is an error. Ranges and selections leave such offsets out."""
        jobs, end_offset = set(selected), max(self._source.bounds()[1], queue.deliveries.end_offset)
        for offsets in named:
            if offsets.stop - offsets.start == 1 and (text := objection(offsets.start)):
                raise CommandError(text)
            jobs.update(range(max(offsets.start, queue.needed_offset), min(offsets.stop, end_offset)))
        return [offset for offset in sorted(jobs) if objection(offset) is None]

    def discard_deleted(self) -> None:
        queue = self._read()
        ranges = missing_ranges(queue, self._source, look_at(queue).running)
        text = f"give up {_jobs_text([each.start for each in ranges], sum(map(len, ranges)))}, whose records are gone"
        self._carry_out(Plan(text, lambda opened: opened._skip_missing()))

    def reset(self, target: int | str) -> None:
        offset, end_offset = range_from(self._source, target)
        text = f"turn all records from offset {offset} on into new jobs: {end_offset - offset} at present"
        try:
            queue = self._read()
        except DamagedHeaderError:
            self._carry_out(Plan(f"replace the damaged file, and {text}", Queue._open), place_at(self._source, offset))
            return
        lost_offset = None
        try:
            queue.check_log()
        except OffsetOutOfRangeError:
            lost_offset = queue.last_known_offset()
        plan = plan_reset(queue, self._source, offset, look_at(queue).running, lost_offset)
        if offset < (read_offset := queue.deliveries.end_offset):
            text += f". The queue has read up to offset {read_offset}, so finished jobs may run again"
        if plan.running:
            text += f". Workers keep what they are running: {_jobs_text(plan.running)}"
        if plan.skipped:
            text += f". It skips {count_text(plan.skipped, 'job')} that no worker has taken"
        if plan.kept:
            text += f". It keeps {count_text(plan.kept, 'earlier unfinished job')}, which `kstore log discard` gives up"
        self._carry_out(Plan(text, lambda opened: opened.reset(offset)))

    def _read(self) -> StoredQueue:
        return read_queue(self._file, self._source, may_be_cut=True).without_lost_records()

    def _carry_out(self, plan: Plan, place_if_damaged: Place | None = None) -> None:
        def change() -> None:
            with ReadonlyLog(self._source)._new_queue(None, self._file, {"skip_gaps": self._skips_gaps}) as queue:
                queue._file.place_if_damaged = place_if_damaged
                plan.change(queue)

        carry_out(f"{self._file}: {plan.text}", change if self._executes else None)


def choose_file(kind: str, path: str, name: str, names: Mapping[str, str], advice: str = "") -> str:
    """The file of the queue or cursor that the user has named. `names` has the name of each file. Raises UsageError."""
    found = [os.path.realpath(name)] if os.sep in name else [file for file in names if names[file] == name]
    if len(found) > 1:
        raise UsageError(f"{path} has {len(found)} {kind}s named {name!r}: name the directory of one partition")
    if not found:
        known = ", ".join(sorted(set(names.values()))) or "none"
        raise UsageError(f"{path} has no {kind} {name!r}; it has {known}. To name a file, write ./{name}{advice}")
    return found[0]


def range_from(source: Source, target: int | str) -> tuple[int, int]:
    """The offset for a number, "start" or "end", and the end of the log. Raises OffsetOutOfRangeError."""
    return source.checked_range(
        target if isinstance(target, int) else None if target == "start" else source.bounds()[1], None
    )


def carry_out(text: str, change: Callable[[], object] | None) -> None:
    print(one_line(text), flush=True)
    if change is None:
        print("nothing was changed; add --execute to do so")
    else:
        change()
        print("done")


def _jobs_text(offsets: Sequence[int], count: int | None = None) -> str:
    count = len(offsets) if count is None else count
    named = ", ".join(map(str, offsets[:NAMED])) + (", ..." if count > len(offsets[:NAMED]) else "")
    return count_text(count, "job") + (f" at offset{'s' if count > 1 else ''} {named}" if count else "")
