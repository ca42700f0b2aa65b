"""Each function breaks one rule of `docs/internals/journal.md`, to prove that the lives notice it."""

from types import SimpleNamespace

from kstore.log.dirs import log_table
from kstore.log.journal import replay, waiting
from kstore.log.journal.journal import Journal
from kstore.log.journal.presence import remove_journal
from kstore.log.partition import flush, partition_log


def change_with_live_entries():
    Journal.request_void = lambda self, log, offset: False


def compact_with_live_entries():
    partition_log.PartitionLog.settled_offset = property(lambda log: log.recovery_point)


def skip_replay():
    log_table.replay_journals = lambda log_dirs, **_: [remove_journal(each.path) for each in log_dirs]


def replay_without_sync():
    replay.calls = SimpleNamespace(sync_data=lambda descriptor: None)


def retire_without_sync():
    flush._add_journaled_segment = lambda log, job: False


def read_before_replay():
    waiting.why_incomplete = lambda root, partition: None


MUTANTS = {
    each.__name__: each
    for each in (
        change_with_live_entries,
        compact_with_live_entries,
        skip_replay,
        replay_without_sync,
        retire_without_sync,
        read_before_replay,
    )
}
