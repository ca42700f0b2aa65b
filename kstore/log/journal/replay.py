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
from kstore.log.journal.fit import JournaledLog, find_logs
from kstore.log.journal.presence import remove_journal
from kstore.log.storage.directory import DAMAGED_SUFFIX
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.log_dir import LogDir

logger = logging.getLogger(__name__)

# Runs all calls, in any threads, and raises the first error.
RunAll = Callable[[Sequence[Callable[[], None]]], None]


def replay(log_dir: LogDir, other_roots: Sequence[str], run_all: RunAll) -> None:
    """The caller holds the locks of all directories. Raises OSError, and the journal then stays."""
    root = log_dir.path
    faults: list[str] = []
    restored: set[str] = set()

    def replay_log(log: JournaledLog) -> None:
        fit = log.fit()
        if fit.misfit is not None:
            faults.append(f"{log.name}: {fit.misfit}")
        if not contents.is_outdated:
            for path, runs in groupby(fit.runs, log.segment_path):
                _rewrite(path, list(runs))
            if fit.is_lacking:
                restored.add(log.directory)
        elif fit.is_lacking:
            faults.append(f"{log.name}: another program has used the directory since the crash")

    with Contents(root) as contents:
        logs = find_logs(contents, [root, *other_roots])
        try:
            run_all([partial(replay_log, log) for log in logs])
        except OSError as error:
            if error.errno not in NO_SPACE or contents.damage is not None:
                raise
            _cut_unused(contents)
            faults.clear()
            with log_dir.space.loan(None):
                run_all([partial(replay_log, log) for log in logs])
    if contents.damage is not None:
        faults.insert(0, contents.damage)
    if restored:
        logger.info("%s: the journal has restored the last records of %d partitions", root, len(restored))
    if faults:
        log_dir.record_lost_batches()
        _set_aside(log_dir, contents, faults)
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


def _cut_unused(contents: Contents) -> None:
    for path, size in contents.used_bytes.items():
        os.truncate(path, size)


def _set_aside(log_dir: LogDir, contents: Contents, faults: Sequence[str]) -> None:
    """Keeps the files, because they may have the only copy of some records."""
    kept = []
    if contents.damage is None:
        _cut_unused(contents)
    names = (os.path.join(log_dir.path, f"{JOURNAL_DIR}.{number}{DAMAGED_SUFFIX}") for number in count())
    for path, size in contents.used_bytes.items():
        if size > BLOCK_BYTES or contents.damage is not None:
            kept.append(next(name for name in names if not os.path.lexists(name)))
            os.rename(path, kept[-1])
    for fault in faults:
        logger.error(
            "%s: the journal is not replayed in full, so acknowledged records may be lost: %s", log_dir.path, fault
        )
    logger.error(
        "%s: the journal is kept as %s. A copy of a directory in use looks like this too, and so does a directory that"
        " an earlier release has opened after a power cut",
        log_dir.path,
        " and ".join(kept),
    )
