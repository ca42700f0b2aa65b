"""Decides whether missing offsets are legitimate. Brokers, recovery, the library and all tools ask here.

The cleaner records how far it has come before it replaces a segment (`cleaner_notes`). A missing record proves little:
Kafka and release 0.5.0 record only a complete cleaning, and a follower copies the gaps of its leader. So a gap above
the recorded offset is judged by weaker signs. A repair that gives records up leaves empty batches, and no gap.
"""

import os
from contextlib import closing, suppress
from enum import Enum, auto
from typing import NamedTuple

from kstore._native.storage.file_records import FileRecords
from kstore.errors import KafkaError
from kstore.log.file_table import (
    CLEANER_OFFSET_CHECKPOINT,
    INCARNATION_FILE,
    LOG_START_OFFSET_CHECKPOINT,
    META_PROPERTIES,
)
from kstore.log.recoveries import read_recoveries
from kstore.log.storage.cached_file import stored_offset
from kstore.log.storage.cleaner_notes import CleanerNotes, read_notes
from kstore.log.storage.directory import LOG_SUFFIX, SWAP_SUFFIX, DiskDirectory, offset_of, shell_word


class Gap(Enum):
    LEGITIMATE = auto()
    # The log is compacted, and a cleaner has rewritten the segment. It may not have recorded that yet.
    BEING_COMPACTED = auto()
    # The log is compacted, but nothing shows that the cleaner has reached the gap. A follower may have copied it.
    MAYBE_COMPACTED = auto()
    # Only the time of the segment's file points to a cleaner, which may be in its first cleaning.
    MAYBE_REWRITTEN = auto()
    # There is no sign of compaction, but the log may have been copied from one that was compacted long ago.
    UNEXPLAINED = auto()
    LOST = auto()

    @property
    def is_damage(self) -> bool:
        """True if recovery, the scrub, `verify` and `repair` treat the gap as a loss."""
        return self not in (Gap.LEGITIMATE, Gap.BEING_COMPACTED, Gap.MAYBE_COMPACTED)


class GapFacts(NamedTuple):
    start_offset: int = 0
    # The cleaner has worked up to this offset.
    clean_offset: int = -1
    # None if it is unknown whether the log was ever compacted.
    is_compacted: bool | None = None
    # Inner gaps lie between two batches of one segment, where a lost file or a lost end leaves none.
    has_inner_gaps: bool = False
    is_rewritten: bool = False
    # True in a cluster of kstore, whose followers copy gaps that their own cleaner has not made.
    is_replica: bool = False
    # True if the library has itself appended these records to a single log, so they were not copied from elsewhere.
    has_known_history: bool = False


def collect_facts(
    start_offset: int, checkpoint: int, notes: CleanerNotes, *, is_compacted: bool | None, is_replica: bool = False
) -> GapFacts:
    """Every judgement starts here, with the entry in the cleaner's checkpoint (or -1) and the cleaner's notes.

    `is_compacted` is today's policy, or None if that is unknown. Its absence never overrides a recorded compaction.
    """
    # Only the notes are written before a cleaning. So gaps may lie above a checkpoint that is ahead of them.
    if checkpoint > notes.clean_offset or (checkpoint >= 0 and is_replica):
        is_compacted = True
    elif notes.clean_offset >= 0:
        is_compacted = is_compacted or None
    return GapFacts(start_offset, max(checkpoint, notes.clean_offset), is_compacted, is_replica=is_replica)


def judge_gap(offset: int, facts: GapFacts) -> Gap:
    """`offset` is the last missing one."""
    if offset < max(facts.start_offset, facts.clean_offset) or (facts.is_compacted and facts.is_replica):
        return Gap.LEGITIMATE
    if facts.has_inner_gaps if facts.is_compacted is None else facts.is_compacted:
        return Gap.BEING_COMPACTED if facts.is_rewritten else Gap.MAYBE_COMPACTED
    if facts.is_rewritten:
        return Gap.MAYBE_REWRITTEN
    return Gap.LOST if facts.has_known_history and facts.clean_offset < 0 else Gap.UNEXPLAINED


def stored_facts(directory: str, *, is_compacted: bool | None = None) -> GapFacts:
    """`collect_facts` for a reader that has only the files of a partition."""
    return collect_facts(
        stored_offset(directory, LOG_START_OFFSET_CHECKPOINT),
        stored_offset(directory, CLEANER_OFFSET_CHECKPOINT),
        read_notes(DiskDirectory(directory)),
        is_compacted=is_compacted,
        is_replica=os.path.exists(f"{directory}/../{INCARNATION_FILE}"),
    )


def judge_stored_gap(
    directory: str, offset: int, *, is_compacted: bool | None = None, has_inner_gaps: bool = False
) -> Gap:
    """`judge_gap` with the facts in the files of a partition, and those that its reader has found."""
    facts = stored_facts(directory, is_compacted=is_compacted)
    if judge_gap(offset, facts) is Gap.LEGITIMATE:  # This saves listing the segments.
        return Gap.LEGITIMATE
    names = [name for name in DiskDirectory(directory).names() if offset_of(name) >= 0]
    paths = {offset_of(name): f"{directory}/{name}" for name in names if name.endswith(LOG_SUFFIX)}
    is_rewritten = any(name.endswith(SWAP_SUFFIX) for name in names)
    with suppress(OSError, ValueError):  # The segment may have been deleted meanwhile.
        own = paths[max(base_offset for base_offset in paths if base_offset <= offset)]
        is_rewritten = is_rewritten or _has_time_of_a_cleaner(own, paths[max(paths)])
        has_inner_gaps = has_inner_gaps or (facts.is_compacted is None and has_inner_gaps_in(own))
    is_single = not os.path.exists(f"{directory}/../{META_PROPERTIES}")
    is_known = is_single and any(first.end_offset <= offset for first in read_recoveries(directory)[:1])
    facts = facts._replace(has_inner_gaps=has_inner_gaps, is_rewritten=is_rewritten, has_known_history=is_known)
    return judge_gap(offset, facts)


def _has_time_of_a_cleaner(segment: str, last_segment: str) -> bool:
    """kstore and Kafka set the time of a cleaned segment in whole milliseconds, and `tar` in whole seconds.

    No cleaner touches the last segment. If that has such a time too, a copy or the file system has rounded them all.
    """
    own_ns, last_ns = (os.stat(path).st_mtime_ns % 10**9 for path in (segment, last_segment))
    return own_ns > 0 and own_ns % 10**6 == 0 and (last_ns == 0 or last_ns % 10**6 != 0)


def has_inner_gaps_in(segment: str) -> bool:
    """False if a damaged offset explains them, because the batch after it then begins too early."""
    next_offset, has_gaps = offset_of(os.path.basename(segment)), False
    with suppress(KafkaError), closing(FileRecords(segment, writable=False)) as records:
        for header in records.batch_headers():
            if header.base_offset < next_offset:
                return False
            if has_gaps:
                return True
            next_offset, has_gaps = header.next_offset, header.base_offset > next_offset
    return has_gaps


def repair_hint(directory: str) -> str:
    return f"`kstore log repair {shell_word(directory)}` shows what a backup can restore (--from) or --give-up removes"


def gap_warning(directory: str, missing: range) -> str:
    return (
        f"{directory}: offsets {missing.start} to {missing.stop - 1} are missing, and no compaction has recorded that"
        f" it removed them. If the log was never compacted, {repair_hint(directory)}"
    )
