"""`kstore log retry`, `discard` and `reset`. Each says what it will do, and does it only with `--execute`.

A change takes the lock of the queue like a worker, and only reads the log. So the application may go on.
"""

import os
from collections.abc import Callable, Sequence
from typing import NamedTuple

from kstore._native.storage.new_files import check_link
from kstore.cli.logs.queues import find_queues, name_of
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text, one_line
from kstore.embedded.queues.counting import is_delayed, missing_ranges
from kstore.embedded.queues.queue import Queue
from kstore.embedded.queues.stored_queue import DamagedHeaderError, StoredQueue, read_queue
from kstore.embedded.reading.cursor_file import Place, place_after
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.readonly.log import ReadonlyLog
from kstore.errors import KstoreError, OffsetOutOfRangeError

# The number of offsets that a plan names.
NAMED = 10


class Plan(NamedTuple):
    text: str
    change: Callable[[Queue], object]


class QueueChange:
    """Its methods raise CommandError, OSError."""

    def __init__(self, path: str, name: str, *, executes: bool) -> None:
        """`name` is that of a queue in the directory, or a file with a slash."""
        if os.sep in name:
            check_link(os.path.abspath(name))
        queues = find_queues(path, [name] if os.sep in name else [])
        found = [os.path.realpath(name)] if os.sep in name else [file for file in queues if name_of(file) == name]
        if len(found) > 1:
            raise UsageError(f"{path} has {len(found)} queues named {name!r}: name the directory of one partition")
        if not found:
            known = ", ".join(sorted(set(map(name_of, queues)))) or "none"
            raise UsageError(f"{path} has no queue {name!r}; it has {known}. Write a file as ./{name}")
        self._file, self._executes = found[0], executes
        self._log: ReadonlyLog = queues[self._file]

    def retry(self, offsets: Sequence[int] | None) -> None:
        """None stands for all failed jobs whose records exist."""
        queue = self._read()
        for offset in offsets or ():
            if offset not in queue.failed:
                raise CommandError(f"{self._file} has no failed job at offset {offset}")
            if stored_at(self._log, offset) is None:
                raise CommandError(f"the record of the failed job at offset {offset} was deleted: discard the job")
        jobs = offsets or [offset for offset in sorted(queue.failed) if stored_at(self._log, offset) is not None]
        self._carry_out(Plan(f"give all deliveries again to {_jobs_text(jobs)}", lambda opened: opened.put_back(*jobs)))

    def discard(self, offsets: Sequence[int] | None) -> None:
        """None stands for all failed jobs."""
        queue = self._read()
        for offset in offsets or ():
            if offset not in queue.failed and not is_delayed(queue, self._log, offset):
                raise CommandError(f"{self._file} has no failed job at offset {offset}, and no delayed one")
        jobs = offsets or sorted(queue.failed)
        self._refuse_transactions(queue.deliveries.end_offset, max(jobs, default=-1))
        self._carry_out(Plan(f"give up {_jobs_text(jobs)}", lambda opened: opened.discard(*jobs)))

    def _refuse_transactions(self, offset: int, last_offset: int) -> None:
        """The records up to an unread job become jobs, and the isolation of the workers is not known here."""
        while offset <= last_offset and (batch := batch_from(self._log._fetch, offset)) is not None:
            if batch.is_transactional:
                raise CommandError(
                    f"no worker has read the transaction at offset {batch.base_offset} yet: discard the job"
                    f" {last_offset} afterwards, or with queue.discard({last_offset})"
                )
            offset = batch.next_offset

    def discard_deleted(self) -> None:
        ranges = missing_ranges(self._read(), self._log)
        text = f"give up {_jobs_text([each.start for each in ranges], sum(map(len, ranges)))}, whose records are gone"
        self._carry_out(Plan(text, lambda opened: opened._skip_missing()))

    def reset(self, offset: int | None) -> None:
        """None stands for the start of the log."""
        try:
            offset, end_offset = self._log._range(offset, None)
        except OffsetOutOfRangeError as error:
            raise CommandError(str(error)) from None
        text = f"make all records from offset {offset} on new jobs: {end_offset - offset} now"
        try:
            queue = read_queue(self._file, self._log, may_be_cut=True).without_lost_records()
        except DamagedHeaderError:
            place = place_after(stored_at(self._log, offset - 1), offset)
            self._carry_out(Plan(f"replace the damaged file, and {text}", Queue._open), place)
            return
        except KstoreError as error:
            raise CommandError(str(error)) from None
        if offset < (read_offset := queue.deliveries.end_offset):
            text += f". The queue has read up to offset {read_offset}, so finished jobs may run again"
        elif offset > read_offset:
            text += f". It skips {count_text(offset - read_offset, 'job')} that no worker has taken"
        self._carry_out(Plan(text, lambda opened: opened.reset(offset)))

    def _read(self) -> StoredQueue:
        try:
            return read_queue(self._file, self._log, may_be_cut=True).without_lost_records()
        except KstoreError as error:
            raise CommandError(str(error)) from None

    def _carry_out(self, plan: Plan, place_if_damaged: Place | None = None) -> None:
        print(one_line(f"{self._file}: {plan.text}"), flush=True)
        if not self._executes:
            print("nothing was changed; --execute does this")
            return
        try:
            with self._log._new_queue(None, self._file, {}) as queue:
                queue._file.place_if_damaged = place_if_damaged
                plan.change(queue)
        except (KstoreError, ValueError) as error:  # A worker may have come in between.
            raise CommandError(str(error)) from None
        print("done")


def _jobs_text(offsets: Sequence[int], count: int | None = None) -> str:
    count = len(offsets) if count is None else count
    named = ", ".join(map(str, offsets[:NAMED])) + (", ..." if count > len(offsets[:NAMED]) else "")
    return count_text(count, "job") + (f" at offset{'s' if count > 1 else ''} {named}" if count else "")
