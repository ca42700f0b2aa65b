"""`kstore.restore`: finds a point, downloads it beside the new directory, builds its indexes, and renames it."""

import math
import os
import shutil
import stat
from bisect import bisect_right
from collections.abc import Sequence
from functools import partial
from pathlib import Path
from typing import NamedTuple

from kstore._native.storage.new_files import Rights, set_rights
from kstore._native.system import calls
from kstore.client.stores.background import map_ahead
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.cluster.tiered import tiered_topics
from kstore.common.times import Time, timestamp_ms_of, timestamp_text
from kstore.embedded.paths.home import expand_home
from kstore.embedded.process.descriptors import limit_read_files
from kstore.errors import BackupError, KstoreError
from kstore.log.dirs.parallel import run_all
from kstore.log.file_table import ADOPT_FILE, RESTORED_FILE
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.directory import parse_partition_dir_name
from kstore.operations.backups.building import OnProgress
from kstore.operations.backups.indexing import Indexing, needs_adoption
from kstore.operations.backups.points.download import Download
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import DamagedObjectError, Header, State
from kstore.operations.backups.readers import forget_lost_records
from kstore.operations.backups.target import Target

DIRECTORY_MODE, FILE_MODE = 0o750, 0o640

RECOVERY_THREADS = 4


class RestoreResult(NamedTuple):
    """The result of `restore`, as a named tuple."""

    timestamp_ms: int
    """The time of the point. The directory has every record that was acknowledged before it."""
    partitions: int
    """The number of partitions, not counting the metadata log."""
    restored_bytes: int
    """The size of the files that were downloaded."""
    needs_adoption: bool
    """True if there are tiered topics, whose archives `kstore remote adopt` has to give to the restored broker."""


def restore(
    address: str,
    directory: str | os.PathLike[str],
    *,
    at: Time | None = None,
    point: int | None = None,
    endpoint: str | None = None,
    region: str | None = None,
    on_progress: OnProgress | None = None,
) -> RestoreResult:
    """Creates a log directory from a point of the backup in a store, and checks every byte of it.

    It takes the newest point, the last one that is not later than `at`, or the one with the number `point`. `directory`
    must be new or empty. The other arguments are as for `backup`.

    Raises BackupError if the restore is refused or fails, and leaves `directory` as it was. It can also raise OSError.
    """
    if at is not None and point is not None:
        raise ValueError("give only one of at and point")
    at_ms = None if at is None else timestamp_ms_of("at", at)
    target = Target(os.path.realpath(expand_home(directory)), address)
    if os.path.exists(target.path) and os.listdir(target.path):
        raise BackupError(f"{target.path} is not empty: name a new directory")
    limit_read_files()
    try:
        history = History(address, endpoint=endpoint, region=region)
        sequences, download = history.require_sequences(), Download(history)
        if point is not None and point not in sequences:
            raise BackupError(f"{history.address} has the points {sequences[0]} to {sequences[-1]}, but not {point}")
        with target.locked():
            try:
                header, state = history.read_state(point or _choose(history, sequences, at_ms))
                return _restore(header, state, download, target, on_progress or (lambda *_: None))
            except DamagedObjectError as error:
                raise BackupError(f"{error}. {_offer(history, sequences, download, error.sequence)}") from None
    except BackupError:
        raise
    except KstoreError as error:
        raise BackupError(f"the restore has failed: {error}") from error


def _choose(history: History, sequences: Sequence[int], at_ms: int | None) -> int:
    def time_from(index: int) -> float:
        """A point that cannot be read counts as late as the next one."""
        return next((each.time_ms for each in map(history.read_header, sequences[index:]) if each), math.inf)

    if at_ms is None:
        return sequences[-1]
    if not (count := bisect_right(range(len(sequences)), float(at_ms), key=time_from)):
        if (first_ms := time_from(0)) == math.inf:
            return sequences[0]
        raise BackupError(f"the oldest point of {history.address} is from {timestamp_text(int(first_ms))}")
    found = sequences[count - 1]
    # A lost successor may be the point of that time, and its restore then fails with an offer.
    may_be_later = found < sequences[-1] and time_from(count - 1) < at_ms and history.read_header(found + 1) is None
    return found + may_be_later


def _offer(history: History, sequences: Sequence[int], download: Download, below: int) -> str:
    for sequence in reversed(sequences):
        try:
            if sequence < below:
                header, state = history.read_state(sequence)
                download.check(state)
                return f"The newest whole point before it can be restored with --at {timestamp_text(header.time_ms)}"
        except DamagedObjectError as error:
            below = error.sequence
    return "No earlier point is whole"


def _restore(header: Header, state: State, download: Download, target: Target, show: OnProgress) -> RestoreResult:
    disk = shutil.disk_usage(os.path.dirname(target.new))
    if disk.total and disk.free < header.size:  # Some file systems report no sizes.
        raise BackupError(f"{target.path} needs {header.size:,} bytes of free space, and has {disk.free:,}")
    done = 0

    def advance(size: int) -> None:
        nonlocal done
        show(done := done + size, header.size)

    os.mkdir(target.new)
    download.write(state, target.new, advance)
    _complete(state, target.new)
    _hand_over(target.new, os.stat(target.path if os.path.exists(target.path) else target.new))
    os.rename(target.new, target.path)
    fsync_directory(os.path.dirname(target.path))
    count = len(state.logs.keys() - {str(METADATA_PARTITION)})
    return RestoreResult(header.time_ms, count, header.size, os.path.exists(f"{target.path}/{ADOPT_FILE}"))


def _complete(state: State, directory: str) -> None:
    """Adds the files that a point leaves out."""
    logs = {key: entry for name, entry in state.logs.items() if (key := parse_partition_dir_name(name)) is not None}
    tiered = []
    if METADATA_PARTITION in logs:
        tiered = tiered_topics(image := read_image(f"{directory}/{METADATA_PARTITION}"))
        if needs_adoption(image):
            Path(directory, ADOPT_FILE).touch()
    indexing = Indexing(directory)
    calls = [
        partial(indexing.recover, key, entry.start_offset, entry.clean_offset, is_tiered=key.topic in tiered)
        for key, entry in logs.items()
    ]
    run_all(calls, RECOVERY_THREADS, "indexed")
    indexing.write_checkpoints()
    for key, entry in logs.items():
        forget_lost_records(directory, key, entry.recoveries)
    Path(directory, RESTORED_FILE).write_text(f"{os.urandom(8).hex()}\n")


def _hand_over(directory: str, owner: os.stat_result) -> None:
    """Makes all files durable, gives them the owner of an existing empty directory, and closes them to other users."""

    def complete(path: Path) -> None:
        descriptor = os.open(path, os.O_RDONLY | os.O_NOFOLLOW)
        try:
            mode = DIRECTORY_MODE if stat.S_ISDIR(os.fstat(descriptor).st_mode) else FILE_MODE
            set_rights(descriptor, Rights(owner.st_uid, owner.st_gid, mode & (owner.st_mode | 0o700), is_exact=True))
            if mode == FILE_MODE:
                calls.sync(descriptor)
        finally:
            os.close(descriptor)
        if mode == DIRECTORY_MODE:
            fsync_directory(str(path))

    for _ in map_ahead(complete, [*Path(directory).rglob("*"), Path(directory)]):
        pass
