"""A directory that is one log: `.lock`, checkpoints, and one partition. See `Log.open`.

    events/.lock
    events/recovery-point-offset-checkpoint ...    as in every log directory
    events/log-0/00000000000000000000.log ...      as in every partition

It has no meta.properties and no metadata log. `LogStore.open` adds them, and the log becomes the first topic of a
store.
"""

import logging
import os
from collections.abc import Mapping
from contextlib import ExitStack

from kstore._native.system_clock import SystemClock
from kstore.clock import Clock
from kstore.common.late_imports import load
from kstore.embedded.host import LocalHost
from kstore.embedded.options import OptionValue, log_config, topic_configs, warn_of_large_segments
from kstore.embedded.paths.directories import refuse_foreign_folders
from kstore.embedded.paths.home import MEMORY, expand_home
from kstore.embedded.process.closing import take
from kstore.embedded.process.descriptors import limit_read_files
from kstore.errors import ConfigError, KafkaStorageError
from kstore.log.dirs.contents import SINGLE_LOG
from kstore.log.dirs.manager import LogManager
from kstore.log.file_table import META_PROPERTIES
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.recoveries import begin_recoveries, read_recoveries
from kstore.log.storage.directory import (
    DIR_SUFFIXES,
    LOG_SUFFIX,
    parse_partition_dir_name,
)
from kstore.log.storage.disk_space import needs_space_for_empty_files
from kstore.log.storage.log_dir import LIBRARY_POLICY
from kstore.replica.partition import Partition

logger = logging.getLogger(__name__)

ONLY = SINGLE_LOG
NODE = 0


def open_single(
    path: str | os.PathLike[str],
    options: Mapping[str, OptionValue],
    undo: ExitStack,
    *,
    clock: Clock | None,
    background: bool,
) -> tuple[LocalHost, Partition]:
    """Opens or creates the log. `undo` gets the calls that release the directory again.

    The path is resolved once, because the program may change a link in it while the log is open.
    """
    config = log_config(topic_configs(options))
    own_clock = clock or SystemClock()
    if path == MEMORY:
        load("kstore.embedded.paths.memory_directory")
        from kstore.embedded.paths.memory_directory import discard, memory_directory, remove_with

        directory = take(undo, memory_directory, discard)
    else:
        directory = expand_home(path)
    check_is_single(directory)
    limit_read_files()
    root = os.path.realpath(directory)
    logs = take(undo, lambda: LogManager([root], config, has_cleaner=False), LogManager.close_handles)
    partition = load_single(logs, directory, own_clock.now_ms())
    name = f"the log in {directory}"
    host = take(undo, lambda: LocalHost(name, logs, own_clock, background=background), LocalHost.abandon)
    host.partitions[partition.topic_partition] = partition
    if config.compact or partition.log.log_start_offset > partition.log.segments.first.base_offset:
        host.add_cleaner()
    host.run_due_work()  # starts the intervals of the background work
    host.watch_time_limits()
    warn_of_large_segments(root, config)
    if path == MEMORY:
        host.on_closed = remove_with(host, directory)
    return host, partition


def check_is_single(directory: str) -> None:
    """Raises ConfigError if the directory has more than a single log."""
    names = os.listdir(directory) if os.path.isdir(directory) else []
    if META_PROPERTIES in names:
        raise ConfigError(
            f"{directory} belongs to a broker or a store of several topics: LogStore.open opens it. If it was a single"
            ' log before a store opened it, that log is now store.log("log")'
        )
    if any(name.endswith(LOG_SUFFIX) for name in names):
        raise ConfigError(
            f"{directory} is a partition of the log directory {os.path.dirname(os.path.abspath(directory))}:"
            " LogStore.open opens that"
        )
    refuse_foreign_folders(directory)
    if any(name.endswith(DIR_SUFFIXES) for name in names):
        load("shutil")  # The background thread removes deleted partitions with it, and must not import.
    partitions = [name for name in names if parse_partition_dir_name(name) and not name.endswith(DIR_SUFFIXES)]
    if len(partitions) > 1:
        raise ConfigError(f"{directory} holds {len(partitions)} logs: LogStore.open opens it")


def load_single(logs: LogManager, directory: str, now_ms: int) -> Partition:
    """Opens or creates the single partition, and becomes its leader.

    Raises KafkaStorageError if it is damaged, or is known to lack flushed records.
    """
    logs.dirs[0].policy = LIBRARY_POLICY  # The last writer may have had other options.
    with logs.refusing_losses():
        logs.load_all(now_ms)
    for topic_partition, reason in logs.offline.items():
        raise KafkaStorageError(f"{directory}: {topic_partition} cannot be opened: {reason}")
    if logs.vanished and not logs.logs:
        raise KafkaStorageError(
            f"{directory}: records are lost, because the directory {min(logs.vanished)} was removed. Put it back, or"
            f" delete the files {directory}/*-offset-checkpoint to begin a new log"
        )
    log = logs.get_or_create(next(iter(logs.logs), ONLY), now_ms=now_ms)
    # A new epoch after a crash lets other readers detect lost records (KIP-320).
    epoch = max(log.latest_epoch, 0) + log.recovered_from_crash
    if log.latest_epoch < 0 and (recoveries := read_recoveries(log.directory.path)):  # No batch shows the epoch.
        epoch = max(epoch, recoveries[-1].leader_epoch)
    begin_recoveries(log.directory.path, epoch, log.log_end_offset)  # Read-only workers cannot begin it.
    partition = lead(log, epoch)
    if needs_space_for_empty_files(log.log_dir.path):
        for check in logs.space_checks():  # This fills the reserve, before a short program can fill the disk.
            check.run()
            check.complete()
    return partition


def lead(log: PartitionLog, epoch: int) -> Partition:
    partition = Partition(log)
    partition.become_leader(broker_id=NODE, epoch=epoch, replicas=(NODE,), isr=frozenset((NODE,)))
    return partition
