"""Checks the small files that only a start reads, and has damaged ones written again from memory."""

import logging
from collections.abc import Callable
from contextlib import suppress
from functools import partial

from kstore.errors import CorruptRecordError
from kstore.log.file_table import LEADER_EPOCH_CHECKPOINT, PARTITION_METADATA
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_snapshots import decode_snapshot
from kstore.log.storage.checkpoint_file import parse_entries, read_file
from kstore.log.storage.directory import SNAPSHOT_SUFFIX, file_name, parse_partition_metadata
from kstore.log.storage.log_dir import LogDir
from kstore.server.context import Context
from kstore.server.healing.workers import Workers

logger = logging.getLogger(__name__)

# Raises CorruptRecordError for the content of a damaged file.
type Check = Callable[[bytes], object]
check_checkpoint: Check = partial(parse_entries, path="")


async def check_log_files(context: Context, workers: Workers, log: PartitionLog) -> None:
    """Raises KafkaStorageError."""

    def check_topic_id(content: bytes) -> None:
        if parse_partition_metadata(content) != log.topic_id:
            raise CorruptRecordError("it has another topic id")

    snapshots = {file_name(offset, SNAPSHOT_SUFFIX): offset for offset in log.producer_state.snapshots.offsets}
    checks: dict[str, Check] = {LEADER_EPOCH_CHECKPOINT: check_checkpoint, PARTITION_METADATA: check_topic_id}
    checks |= dict.fromkeys(snapshots, decode_snapshot)
    truncations, topic_id = log.truncations, log.topic_id
    faults = await workers.run(_faults, log.directory.path, checks)
    if not workers.is_here(log) or (log.truncations, log.topic_id) != (truncations, topic_id):
        return
    for name, fault in faults.items():
        if name in snapshots:
            log.delete_snapshot_later(snapshots[name], context.clock.now_ms())
        elif name == LEADER_EPOCH_CHECKPOINT:
            log.sync_soon(rewrites_epochs=True)
        else:
            log.write_topic_id()
        _report(context, f"{log.directory.path}/{name}", fault)


async def check_checkpoints(context: Context, workers: Workers, log_dir: LogDir) -> None:
    faults = await workers.run(_faults, log_dir.path, dict.fromkeys(log_dir.checkpoints, check_checkpoint))
    for name, fault in faults.items():
        log_dir.checkpoints[name].distrust()
        await context.disk_threads.run_in_order(context.replicas.logs.begin_checkpoint(log_dir, name), context.clock)
        _report(context, log_dir.checkpoints[name].path, fault)


def _faults(directory: str, checks: dict[str, Check]) -> dict[str, str]:
    faults = {}
    for name, check in checks.items():
        try:
            with suppress(OSError):  # It says nothing of the content.
                if (content := read_file(f"{directory}/{name}")) is not None:
                    check(content)
        except CorruptRecordError as error:
            faults[name] = str(error)
    return faults


def _report(context: Context, path: str, fault: str) -> None:
    context.damage.found += 1
    context.damage.repaired += 1
    logger.warning("%s: damaged file replaced: %s", path, fault)
