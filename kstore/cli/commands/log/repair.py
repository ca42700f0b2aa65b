"""Shows the plan for all partitions under a path, and carries it out if that is asked for."""

import os
from contextlib import ExitStack

from kstore.cli.repair.lost_files import lost_files, lost_partitions
from kstore.cli.repair.plan import Action, Planner, SegmentPlan
from kstore.cli.repair.rewrite import carry_out
from kstore.cli.repair.stored import StoredLog, root_of, stored_logs
from kstore.cli.terminal.errors import FAILED, UsageError
from kstore.cli.terminal.output import count_text
from kstore.cli.terminal.progress import Progress
from kstore.common.units import size_text
from kstore.errors import ConfigError, DirectoryInUseError
from kstore.log.dirs.dir_lock import DirLock
from kstore.log.dirs.journal_replays import replay_journals
from kstore.log.file_table import LOCK_FILE
from kstore.log.journal.readers import unreplayed
from kstore.log.storage.directory import SWAP_SUFFIX
from kstore.log.storage.log_dir import LogDir
from kstore.log.stored_end import has_log_dir_files
from kstore.model import METADATA_TOPIC
from kstore.operations.verifying.verify import check_path, log_bytes

METADATA_LOG = f"{METADATA_TOPIC}-0"
REMEDY = "try --from, restore the whole partition, or use --give-up without --from"


def repair(path: str, backup_path: str | None, *, may_give_up: bool, executes: bool) -> int:
    """Returns the exit status. Raises UsageError, OSError."""
    try:
        for each in filter(None, (path, backup_path)):
            check_path(each)
    except ConfigError as error:
        raise UsageError(str(error)) from None
    root = root_of(path)
    is_alone = not has_log_dir_files(root)
    log_dir = LogDir(root)
    with ExitStack() as resources:
        if executes:
            try:
                resources.callback(DirLock(root).release)
            except DirectoryInUseError as error:
                raise UsageError(f"{error}; stop it before you use --execute") from None
            if is_alone:
                # With a lock file, readers would take the parent for a log directory that has crashed.
                resources.callback(os.unlink, os.path.join(root, LOCK_FILE))
            replay_journals([log_dir])
            if log_dir.failure is not None:
                raise UsageError(f"{root}: {log_dir.failure}")
        elif (shortfall := unreplayed(root)) is not None:
            raise UsageError(shortfall.reason)
        logs, backups = stored_logs(path, is_alone=is_alone), {} if backup_path is None else stored_logs(backup_path)
        plans = _plan(path, logs, backups, resources, may_give_up)
        for plan in plans if backup_path is not None else ():
            if plan.log.name not in backups and any(step.action is Action.GIVE_UP for step in plan.steps):
                raise UsageError(
                    f"{backup_path} lacks {plan.log.name}; to give up its damaged records, name that partition without"
                    " --from"
                )
        missing = list(lost_partitions(root)) if root == path else []
        for log in logs.values():
            missing += lost_files(log, [plan for plan in plans if plan.log is log])
        given_up = [each for each in missing if may_give_up and backup_path is None and each.name != METADATA_LOG]
        lost = [f"{each.text}; {REMEDY}" for each in missing if each not in given_up]
        if log_dir.has_lost_batches:
            lost.append(f"{root}: the journal is not replayed in full, so acknowledged records may be lost")
        for plan in plans:
            _show(plan)
        for files in given_up:
            print(f"{files.text}: {Action.GIVE_UP.value}", flush=True)
        possible = [plan for plan in plans if plan.changes or (plan.has_index_fault and not plan.steps)]
        for plan in possible if executes else ():
            carry_out(plan)
        for files in given_up if executes else ():
            files.give_up()
    left = sum(step.action is Action.NONE for plan in plans for step in plan.steps)
    if lost or not (plans or given_up):
        print("\n".join(lost) or "nothing to repair")
    if possible and executes:
        print(f"{count_text(len(possible), 'segment')} rewritten; damaged bytes are kept in *.log.damaged")
    elif (possible or given_up) and not executes:
        print("nothing was changed; add --execute to do so")
    if left:
        print(f"still damaged: {count_text(left, 'range')}; give a backup with --from, or use --give-up")
    return FAILED if left or lost or ((possible or given_up) and not executes) else 0


def _plan(
    path: str, logs: dict[str, StoredLog], backups: dict[str, StoredLog], patches: ExitStack, may_give_up: bool
) -> list[SegmentPlan]:
    progress, plans = Progress("checking", log_bytes(path), enabled=True), []
    for name, log in logs.items():
        backup = backups.get(name)
        is_foreign = (
            backup is not None and None not in (log.topic_id, backup.topic_id) and log.topic_id != backup.topic_id
        )
        # A broker that lacks a record of its metadata would set the partitions of a topic aside.
        gives_up = may_give_up and name != METADATA_LOG
        planner = Planner(log, None if is_foreign else backup, patches, may_give_up=gives_up)
        for segment in log.segments:
            plan = planner.plan(segment, lambda _: None)
            progress.advance(segment.size, name)
            if plan.steps and is_foreign:
                raise UsageError(f"{name}: the backup is of another topic with the same name")
            if plan.steps or plan.has_index_fault:
                if any(each.endswith(SWAP_SUFFIX) for each in log.directory.names()):
                    raise UsageError(f"{name}: a compaction is unfinished; start and stop the broker first")
                plans.append(plan)
    progress.clear()
    return plans


def _show(plan: SegmentPlan) -> None:
    place = f"{plan.log.name}, segment {plan.segment.base_offset}"
    for damaged, action, _ in plan.steps:
        offsets = f"{damaged} " if damaged.first_offset < damaged.end_offset else ""
        print(
            f"{place}: {offsets}({size_text(damaged.size)} at position {damaged.position}): {action.value}", flush=True
        )
    if not plan.steps:
        print(f"{place}: an index is damaged: rebuild it", flush=True)
