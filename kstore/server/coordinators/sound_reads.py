"""Reads a log for a coordinator, which must not decide on a part of its records.

At damage it waits for the check and the repair. If no replica has an intact copy, it fails, because only an
operator may give records up. To wait then would hold up the partitions that are loaded after this one.
"""

import asyncio
import logging
from asyncio.tasks import sleep
from collections.abc import AsyncIterator, Callable
from concurrent.futures import Executor

from kstore._native.checks.sound_part import sound_part
from kstore._native.storage.file_records import FileSlice
from kstore.errors import CorruptRecordError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.damaged_range import AwaitsRepairError, LostRecordsError
from kstore.log.storage.directory import shell_word

logger = logging.getLogger(__name__)

REPAIR_CHECK_S = 0.05


async def sound_reads(
    threads: Executor,
    current_log: Callable[[], PartitionLog | None],
    offset: int,
    end_offset: int,
    max_bytes: int,
    on_lost: Callable[[], object] | None = None,
) -> AsyncIterator[memoryview]:
    """The bytes of the batches from `offset` on that begin before `end_offset`, until `current_log` returns None.

    A caller that can decide safely without lost records passes `on_lost`, which is called for each skipped range.
    The partition may be moved to another log meanwhile. Raises KafkaError, OSError.
    """
    loop, is_waiting = asyncio.get_running_loop(), False
    while offset < end_offset and (log := current_log()) is not None:
        try:
            found = log.read(offset, max_bytes)
            if not found.records:
                return  # Compaction has removed all batches up to the end.
            batches, next_offset = await loop.run_in_executor(threads, _read, found.records, offset, end_offset)
            if next_offset == offset:
                log.request_check(found.segment_base_offset)
        except LostRecordsError as error:
            if on_lost is None:
                raise CorruptRecordError(
                    f"{error.damaged} are damaged, and have no intact copy. Stop the broker, and run `kstore log repair"
                    f" {shell_word(log.directory.path)} --execute`, if necessary with --from BACKUP or --give-up"
                ) from error
            logger.error("%s: %s are passed over, because they are damaged", log.topic_partition, error.damaged)
            on_lost()
            offset = error.damaged.end_offset
            continue
        except AwaitsRepairError, CorruptRecordError:
            next_offset = offset
        if next_offset != offset:
            yield batches
            offset, is_waiting = next_offset, False
            continue
        if not is_waiting:
            logger.warning("%s: loading waits for a repair, offset=%d", log.topic_partition, offset)
        is_waiting = True
        await sleep(REPAIR_CHECK_S)


def _read(records: bytes | FileSlice, offset: int, end_offset: int) -> tuple[memoryview, int]:
    """The intact batches, and the offset after them. It runs in a thread, nearly without the GIL."""
    data = records if isinstance(records, bytes) else records.read()
    size, next_offset = sound_part(data, offset, end_offset)
    return memoryview(data)[:size], next_offset
