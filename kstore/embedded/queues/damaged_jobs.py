"""Finds the jobs whose records are damaged, so that an operator can give up exactly those."""

import os
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from shlex import quote

from kstore.embedded.queues.stored_queue import StoredQueue
from kstore.embedded.reading.places import stored_at
from kstore.embedded.reading.reader import batch_from
from kstore.embedded.reading.seams import check_seam
from kstore.embedded.reading.source import Source
from kstore.errors import CorruptRecordError, KafkaStorageError
from kstore.log.file_table import RECOVERY_POINT_CHECKPOINT
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.directory import LOG_SUFFIX, offset_of


def is_damaged(source: Source, offset: int) -> bool:
    start_offset, end_offset = source.bounds()
    try:
        if start_offset <= offset < end_offset and stored_at(source, offset) is None:
            check_seam(source.fetch, offset)
    except CorruptRecordError:
        return True
    return False


def damaged_range(source: Source, offset: int) -> range:
    """The offsets from `offset` to the end of its damaged batch.

    It is empty if the damage also hides the next batch. Only a repair can then tell which records are intact. It is
    also empty if a recovery may check the batch, because that removes all later records, whether or not the damaged
    jobs have been given up.
    """
    end_offset = offset + 1
    with suppress(CorruptRecordError):
        batch = batch_from(source.fetch, offset)
        # The header may be damaged too, so two of its fields have to agree.
        if batch is not None and batch.base_offset <= offset and batch.base_offset + batch.count == batch.next_offset:
            end_offset = max(end_offset, batch.next_offset)
    is_alone = is_damaged(source, offset) and is_damaged(source, end_offset - 1) and not is_damaged(source, end_offset)
    if is_alone and not _is_past_recovery(source, offset):
        with suppress(KafkaStorageError, OSError):
            source.seal()
    return range(offset, end_offset if is_alone and _is_past_recovery(source, offset) else offset)


def _is_past_recovery(source: Source, offset: int) -> bool:
    """A recovery begins somewhere in the segment that contains the stored recovery point."""
    recovery_point = stored_offset(source.path, RECOVERY_POINT_CHECKPOINT)
    return any(
        offset < offset_of(name) <= recovery_point for name in os.listdir(source.path) if name.endswith(LOG_SUFFIX)
    )


def _repair_text(source: Source) -> str:
    return f"`kstore log repair {quote(source.path)}` shows how to restore or remove damaged records"


@contextmanager
def naming_repair(source: Source) -> Iterator[None]:
    try:
        yield
    except CorruptRecordError as error:
        error.args = (f"{error}. {_repair_text(source)}",)
        raise


def name_remedies(error: CorruptRecordError, queue: StoredQueue, source: Source, offset: int) -> None:
    """Adds the commands that help to the message of the error."""
    repair = _repair_text(source)
    if not (offsets := damaged_range(source, offset)):
        error.args = (f"{error}. The queue {queue.path} cannot continue reading at offset {offset}. {repair}",)
        return
    last = offsets[-1]
    jobs, named = (f"jobs {offset} to {last}", f"{offset}:{last}") if last > offset else (f"job {offset}", str(offset))
    error.args = (f"{error}. To give up only the {jobs}, run {queue.command('discard', named)}. {repair}",)
