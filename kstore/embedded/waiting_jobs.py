"""Keeps a single log from becoming a store while it has jobs that are not due. A broker would deliver them at once."""

import os
from contextlib import closing

from kstore.embedded.queues.counting import Counter, State
from kstore.embedded.queues.finished import first_words, reader_files
from kstore.embedded.queues.stored_queue import read_queue
from kstore.embedded.reading.isolation import READ_COMMITTED
from kstore.embedded.reading.places import command_for
from kstore.embedded.reading.source import Source
from kstore.embedded.readonly.source import ReadonlySource
from kstore.errors import ConfigError
from kstore.log.storage.reader_files import QUEUE_MAGIC
from kstore.model import TopicPartition

NOTHING_READ = State([], end_offset=0, failed=0, gone_owners=())
WITHOUT_QUEUE = 'open the log with Log.open, and call queue.discard(*queue.delayed()) on log.queue("jobs")'


def refuse_delayed_jobs(directory: str, name: TopicPartition, now_ms: int) -> None:
    """Raises ConfigError unless all queues have finished or discarded such jobs. Raises the errors of a read."""
    with closing(ReadonlySource(os.path.realpath(directory), name)) as source:
        counter = Counter(source, READ_COMMITTED)
        for state, remedy in _queues_of(source) or [(NOTHING_READ, WITHOUT_QUEUE)]:
            if offsets := [job.offset for job in counter.delayed(state, now_ms)]:
                raise ConfigError(
                    f"{directory} cannot become a store yet, because a broker would deliver its delayed jobs at once."
                    f" It has {len(offsets)}, the first at offset {min(offsets)}. Let the workers finish them, and"
                    f" remove the calls of every(). To give the jobs up instead, {remedy}. Their records stay in the"
                    " log, and a new share group would run them. So start it at the end, with"
                    f" 'kstore groups reset-offsets GROUP --share --topic {name.topic} --to end --execute'"
                )


def _queues_of(source: Source) -> list[tuple[State, str]]:
    """The state of each queue, and the way to discard its delayed jobs."""
    found = []
    for path in reader_files(source):
        if first_words(path)[0] == QUEUE_MAGIC:
            jobs = read_queue(path, source, may_be_cut=True).without_lost_records().deliveries
            state = NOTHING_READ._replace(changes=jobs.snapshot(), end_offset=jobs.end_offset)
            found.append((state, f"run {command_for(source, path, 'discard', '--delayed')}"))
    return found
