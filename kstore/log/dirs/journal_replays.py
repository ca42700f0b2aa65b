"""Replays the journals that a crash has left in log directories, before their logs are loaded or repaired."""

from collections.abc import Sequence

from kstore.common.late_imports import load
from kstore.log.dirs.parallel import run_all
from kstore.log.journal.presence import has_journal
from kstore.log.storage.log_dir import LogDir

# They mostly wait for their fsyncs, which share the commits of the file system.
THREADS = 8


def replay_journals(log_dirs: Sequence[LogDir], *, has_other_replicas: bool = False) -> None:
    """The caller holds the locks. A directory whose replay fails goes offline, and keeps its journal."""
    for log_dir in [each for each in log_dirs if has_journal(each.path)]:
        load("kstore.log.journal.replay")
        from kstore.log.journal.replay import replay

        others = [each.path for each in log_dirs if each is not log_dir]
        try:
            replay(
                log_dir,
                others,
                lambda calls: run_all(calls, THREADS, "replayed"),
                has_other_replicas=has_other_replicas,
            )
        except OSError as error:
            log_dir.fail("replaying the journal", error)
