"""Mutants of the rules of flushes and of the journal (docs/internals/journal.md). Their runs are those that flush."""

from tests.sim.mutants.mutant import Mutant

# The random runs rarely meet the moments of these mutants, so scripted runs of the simulator find them.
STORIES = ("tests/sim/test_flushing.py",)

JOURNAL_MUTANTS = (
    Mutant(
        "durable-fetch/1",
        "a follower reports records before their flush",
        "replica.fetcher_core:FetcherCore.finish",
        "if log.needs_flush() and",
        "if False and",
    ),
    Mutant(
        "durable-fetch/2",
        "a follower skips the flush at the leader's high watermark too",
        "replica.fetcher_core:FetcherCore.finish",
        "state.offset >= fields.high_watermark:",
        "state.offset > fields.high_watermark:",
    ),
    Mutant(
        "durable-fetch/3",
        "a leader commits records before its own flush",
        "replica.leader_core:LeaderCore.own_end",
        "self.log.durable_end() if self.log.needs_flush() else ",
        "",
    ),
    Mutant(
        "durable-fetch/4",
        "a follower flushes after each fetch while it catches up",
        "replica.fetcher_core:FetcherCore.finish",
        " and state.offset >= fields.high_watermark:",
        ":",
        STORIES,
    ),
    Mutant(
        "durable-fetch/5",
        "a slow flush holds all partitions of its fetcher",
        "server.replication.fetch_task:FetchTaskCore.on_timer",
        "self.end_wait()",
        "pass",
        STORIES,
    ),
    Mutant(
        "durable-fetch/6",
        "the checkpoint has a high watermark above the durable records",
        "log.dirs.checkpoints:Checkpoints._offsets",
        "min(log.high_watermark, limit)",
        "log.high_watermark",
        STORIES,
    ),
    Mutant(
        "durable-fetch/7",
        "the copy of a compacted log waits for the recovery point",
        "replica.fetcher:Fetcher.after_copy",
        "log.durable_offset <",
        "log.recovery_point <",
        STORIES,
    ),
    Mutant(
        "void-first/1",
        "a truncation leaves the entries of the removed records",
        "log.partition.partition_log:PartitionLog._prepare_truncation",
        "if self.log_dir.journal is not None and",
        "if False and",
    ),
    Mutant(
        "void-first/2",
        "a replay ignores void entries",
        "log.journal.contents:Contents._void",
        "runs = [run for run in self.runs.pop(log_id, ()) if",
        "return\n    runs = [run for run in self.runs.pop(log_id, ()) if",
    ),
    Mutant(
        "void-first/3",
        "a void entry also cancels the records below its offset",
        "log.journal.contents:Contents._void",
        "if run.first_offset < offset]",
        "if False]",
        STORIES,
    ),
    Mutant(
        "void-first/4",
        "a deleted replica keeps its entries",
        "log.journal.journal:Journal.on_deleted",
        "if log.journal_end_offset:",
        "if False:",
        STORIES,
    ),
    Mutant(
        "void-first/5",
        "voided records still count as durable",
        "log.journal.journal:Journal.request_void",
        "log.lower_durable_offset(offset)",
        "pass",
        STORIES,
    ),
    Mutant(
        "direct-first",
        "a round may be the first flush of a new segment",
        "_native.log.journal:JournalCore.obstacle",
        "    if log.durable_segment is not log._active or not log.durable_position:\n        return NEW_SEGMENT\n",
        "    if log.durable_segment is not log._active:\n"
        "        log.durable_segment, log.durable_position = log._active, 0\n",
    ),
    Mutant(
        "sync-before-retire",
        "a checkpoint syncs no segment",
        "log.partition.flush:_add_journaled_segment",
        "job.records.append(segment.records)",
        "pass",
    ),
    Mutant(
        "replay-first/1",
        "a start removes the journal without a replay",
        "log.journal.replay:replay",
        "logs, missing = find_logs(contents, [root, *other_roots])",
        "logs, missing = [], []",
    ),
    Mutant(
        "replay-first/2",
        "a replay does not sync the segments",
        "log.journal.replay:_rewrite",
        "calls.sync_data(file.fileno())",
        "pass",
    ),
)
