"""Puts the records of a journal back into their segments, and removes it (rule replay-first).

Whoever opens a log directory for writing does this before any log is loaded. It can be repeated after a second crash,
because the journal goes only when every segment that it names is synced.
"""

import logging
import os
from collections.abc import Callable, Sequence
from functools import partial
from itertools import count, groupby

from kstore._native.log.journal import BLOCK_BYTES
from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.log.file_table import JOURNAL_DIR
from kstore.log.journal.contents import Contents, Run
from kstore.log.journal.fit import IN_A_COPY, JournaledLog, find_logs
from kstore.log.journal.layout import decode_header
from kstore.log.journal.losses import note_losses
from kstore.log.journal.presence import remove_journal
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.directory import DAMAGED_SUFFIX
from kstore.log.storage.disk_space import MOST_OF_RESERVE, NO_SPACE
from kstore.log.storage.log_dir import LogDir

logger = logging.getLogger(__name__)

# Runs all calls, in any threads, and raises the first error.
type RunAll = Callable[[Sequence[Callable[[], None]]], None]


def replay(log_dir: LogDir, other_roots: Sequence[str], run_all: RunAll, *, has_other_replicas: bool) -> None:
    """The caller holds the locks of all directories. Raises OSError, and the journal then stays.

    With `has_other_replicas`, a journal that the disk cannot read only counts as damaged, and the records are fetched
    again. Otherwise it may have their only copy, and the next read may succeed.
    """
    root = log_dir.path
    misfits: set[str] = set()
    misfit_logs: list[JournaledLog] = []
    restored: set[str] = set()

    def replay_log(log: JournaledLog, *, is_full: bool = False) -> None:
        is_on_disk = is_full and _reload_segments(log)
        fit = log.fit()
        if fit.misfit is not None:
            misfits.add(f"{log.name}: {fit.misfit}")
            misfit_logs.append(log)
        if not contents.is_outdated:
            log_dir.journaled_offsets[log.name] = max((run.first_offset for run in log.runs), default=0)
            for path, runs in groupby(fit.runs, log.segment_path):
                if fit.is_lacking or not is_on_disk:
                    _rewrite(path, list(runs))
                log_dir.replayed_segments.add(path)
            if fit.is_lacking:
                restored.add(log.directory)
        elif fit.is_lacking:
            misfits.add(f"{log.name}: another program has used the directory since the crash")

    with Contents(root) as contents:
        if contents.read_error is not None and not has_other_replicas:
            raise contents.read_error
        logs, missing = find_logs(contents, [root, *other_roots])
        try:
            run_all([partial(replay_log, log) for log in logs])
        except OSError as error:
            if error.errno not in NO_SPACE or contents.damage is not None:
                raise
            _cut_unused(contents)
            with log_dir.space.loan(MOST_OF_RESERVE):
                run_all([partial(replay_log, log, is_full=True) for log in logs])
    if not has_other_replicas:
        log_dir.was_durable = not (contents.is_copy or contents.is_outdated)
        log_dir.journaled_logs = set(contents.runs) if log_dir.was_durable else set()
        with log_dir.space.loan(MOST_OF_RESERVE):
            note_losses(root, contents, misfit_logs)
    for doubt in contents.doubts:
        logger.warning("%s: replaying the journal: %s", root, doubt)
    for torn in contents.torn_ends:
        # In a cluster, the comparison of the logs after a power cut covers the case that the round was acknowledged.
        logger.log(logging.INFO if has_other_replicas else logging.WARNING, "%s: replaying the journal: %s", root, torn)
    if restored:
        logger.info("%s: the journal has restored the last records of %d partitions", root, len(restored))
    if faults := [*filter(None, [contents.damage]), *missing, *sorted(misfits)]:
        if has_other_replicas:  # Some file systems change their inode numbers, so an original may look like a copy.
            log_dir.record_lost_batches()
        _report(log_dir, contents, faults)
    remove_journal(root)


def _rewrite(path: str, runs: Sequence[Run]) -> None:
    """It also writes bytes that read back equal, because the page cache may hold what the disk lacks."""
    with open(path, "r+b", opener=open_file) as file:
        for run in runs:
            for position, chunk in run.chunks():
                file.seek(position)
                file.write(chunk)
        file.flush()
        calls.sync_data(file.fileno())


def _reload_segments(log: JournaledLog) -> bool:
    """Syncs the segments and drops their cached pages, so that equal bytes need no rewrite. On a full btrfs even that
    would need space. False if the system cannot drop pages."""
    for path in filter(os.path.exists, {log.segment_path(run) for run in log.runs}):
        with open(path, "rb", opener=open_file) as file:
            calls.sync_data(file.fileno())
            if not calls.drop_pages(file.fileno(), 0, 0):
                return False
    return True


def _cut_unused(contents: Contents) -> None:
    """Frees the space behind the last rounds. The headers come first, because a shorter file counts as damaged."""
    for path, size in contents.used_bytes.items():
        with open(path, "r+b", buffering=0, opener=open_file) as file:
            if (header := decode_header(file.read(BLOCK_BYTES))) is not None and header.size > size:
                os.pwrite(file.fileno(), header._replace(size=size).encode(), 0)
                calls.sync_data(file.fileno())
            file.truncate(size)


def _report(log_dir: LogDir, contents: Contents, faults: Sequence[str]) -> None:
    root = log_dir.path
    if contents.is_copy and contents.damage is None and not contents.is_outdated:
        message = "%s: this is a copy, and its journal is kept as %s because it is newer than some logs: %s. %s"
        logger.warning(message, root, _set_aside(root, contents), "; ".join(faults[:3]), IN_A_COPY)
        return
    log_dir.record_lost_batches()
    for fault in faults:
        logger.error("%s: the journal is not replayed in full, so acknowledged records may be lost: %s", root, fault)
    logger.error("%s: the journal is kept as %s", root, _set_aside(root, contents))


def _set_aside(root: str, contents: Contents) -> str:
    """Keeps the files, because they may have the only copy of some records. Returns their names."""
    kept = []
    names = (os.path.join(root, f"{JOURNAL_DIR}.{number}{DAMAGED_SUFFIX}") for number in count())
    for path, size in contents.used_bytes.items():
        if size > BLOCK_BYTES or contents.damage is not None:
            kept.append(next(name for name in names if not os.path.lexists(name)))
            os.rename(path, kept[-1])
            if contents.damage is None:
                os.truncate(kept[-1], size)
    fsync_directory(root)
    return " and ".join(kept)
