"""Checks a partition's directory: its segments in order, and the files that must agree with them.

All other files can be rebuilt from the segments, so a finding names the file to delete.
"""

import os
import time
from collections.abc import Callable
from functools import partial
from itertools import pairwise, zip_longest

from kstore._native.log.producers import ProducerEntry
from kstore.errors import CorruptRecordError
from kstore.log.checks.aborts import index_faults
from kstore.log.checks.epochs import epoch_at
from kstore.log.file_table import INCARNATION_FILE, PARTITION_METADATA, Location, names_in
from kstore.log.partition.leader_epoch import EpochEntry
from kstore.log.producers.producer_snapshots import decode_snapshot
from kstore.log.segment.transaction_index import AbortedTxn
from kstore.log.storage.checkpoint_file import INT_MAX, parse_entries, parse_numbers
from kstore.log.storage.directory import (
    CLEANED_SUFFIX,
    DAMAGED_SUFFIX,
    DELETED_SUFFIX,
    LOG_SUFFIX,
    READER_SUFFIXES,
    SWAP_SUFFIX,
    file_name,
    offset_of,
    parse_partition_metadata,
)
from kstore.log.stored_end import SETTLE_SECONDS, SETTLE_STEP, loss_of_all_segments
from kstore.model import LONG_MAX, uuid_to_text
from kstore.operations.verifying.files import (
    KRAFT_SNAPSHOT,
    LEADER_EPOCHS,
    OFFSET_INDEX,
    OTHER,
    PRODUCER_SNAPSHOT,
    SEGMENT,
    TIME_INDEX,
    TXN_INDEX,
    LogFile,
    partition_files,
    read_small_file,
    txn_index_entries,
)
from kstore.operations.verifying.findings import CHANGED, BufferedFindings, Finding, Findings
from kstore.operations.verifying.progress import Progress
from kstore.operations.verifying.segment_check import UNFINISHED_ENTRY, LogCheck, SegmentCheck, Situation

# Maximum number of attempts if a running broker replaces files during the check.
ATTEMPTS = 6

LEFT_OVERS = {
    DELETED_SUFFIX: "is waiting to be deleted; the next start removes it",
    CLEANED_SUFFIX: "an unfinished rewrite; the next start removes it",
    SWAP_SUFFIX: "a finished rewrite; the next start completes it",
}
# The order in which the files of a segment are checked.
INDEXES = (OFFSET_INDEX, TIME_INDEX, TXN_INDEX)


class PartitionCheck:
    """Checks the directory at `path`. Afterwards `log` has the offsets of the log."""

    def __init__(self, path: str, label: str, findings: Findings, progress: Progress, situation: Situation) -> None:
        self.path = path
        self.label = label
        self.findings = findings
        self.situation = situation
        self.log = LogCheck(findings, progress, situation)
        self.topic_id: bytes | None = None
        self.first_base_offset = -1
        # The offset at which the leader epoch checkpoint begins, or -1.
        self.first_epoch_offset = -1
        self._files: dict[str, dict[int, LogFile]] = {}

    @property
    def is_live(self) -> bool:
        return self.situation.is_live

    def run(self) -> None:
        """Checks all files of the partition. Raises OSError if the disk cannot be read."""
        self.findings.checked["partitions"] += 1
        for file in partition_files(self.path, self.label):
            self._classify(file)
        segments = sorted(self._files.get(SEGMENT, {}).values(), key=lambda file: file.base_offset)
        for file, following in zip_longest(segments, segments[1:]):
            if not self._existing(file, partial(self._segment, file, following)) and following is not None:
                self.log.end_offset, self.log.producers.has_gaps = following.base_offset, True
        if not segments and (loss := loss_of_all_segments(self.path)):
            self.findings.damaged(self.label, "torn", loss)
        self._check_stray_files(segments)
        for snapshot in self._files.get(PRODUCER_SNAPSHOT, {}).values():
            self._existing(snapshot, partial(self._late_snapshot, snapshot))
        self._check_epochs()
        self._check_topic_id()

    def _existing(self, file: LogFile, check: Callable[[], None]) -> bool:
        """Runs the check of a file. False for a missing file if a broker runs, which may delete or rename it."""
        try:
            check()
        except FileNotFoundError:
            if not self.is_live:
                raise
            return False
        return True

    def _classify(self, file: LogFile) -> None:
        name = os.path.basename(file.path)
        if file.state == DAMAGED_SUFFIX:
            text = (
                "damaged bytes that were set aside; the log does not use them, but they may include the last copy of"
                " intact records, which `kstore log dump` shows"
            )
            self.findings.note(file.label, "damaged-end", text)
            return
        if self.is_live and (file.state or name.endswith((".tmp", ".part"))):
            return  # the broker is still working on it
        if file.state == DELETED_SUFFIX and self.situation.is_clean:
            return  # a stop does not wait for file.delete.delay.ms
        if file.state:
            self.findings.note(file.label, "left-over", LEFT_OVERS[file.state])
            return
        if name.endswith((".tmp", ".part")):
            self.findings.note(file.label, "left-over", "is an unfinished file that has no effect")
            return
        if name.endswith(READER_SUFFIXES) or (file.kind == OTHER and name in names_in(Location.PARTITION)):
            return
        if file.kind == OTHER:
            self.findings.note(file.label, "unknown", "not a file that a broker uses")
            return
        if file.base_offset > LONG_MAX:
            self.findings.damaged(file.label, "offsets", "the number in its name is too large for an offset")
            return
        known = self._files.setdefault(file.kind, {})
        if file.base_offset in known and file.base_offset >= 0 and file.kind != KRAFT_SNAPSHOT:
            if name != file_name(file.base_offset, os.path.splitext(name)[1]):
                file, known[file.base_offset] = known[file.base_offset], file
            self.findings.damaged(
                known[file.base_offset].label, "duplicate", f"has the same offset as {os.path.basename(file.path)}"
            )
        known[file.base_offset] = file

    # --- segments ---

    def _segment(self, file: LogFile, following: LogFile | None) -> None:
        log, base_offset = self.log, file.base_offset
        if self.first_base_offset < 0:
            self.first_base_offset = log.end_offset = base_offset
        elif base_offset > log.end_offset:
            self._report_gap(file)
        log.end_offset = max(log.end_offset, base_offset)
        snapshot = self._files.get(PRODUCER_SNAPSHOT, {}).pop(base_offset, None)
        if snapshot is not None:
            self._existing(snapshot, partial(self._snapshot, snapshot))
        self.findings.checked["segments"] += 1
        check = SegmentCheck(log, file, -1 if following is None else following.base_offset)
        paths = {kind: found.path for kind in INDEXES if (found := self._files.get(kind, {}).get(base_offset))}
        check.run(paths)
        for kind in (OFFSET_INDEX, TIME_INDEX):
            if kind not in paths and not self.is_live:  # A listing may come between two files of a segment.
                name = file.label.removesuffix(LOG_SUFFIX) + f".{kind}"
                self.findings.note(name, "missing", "is missing; the next start rebuilds it")
        self._check_aborted(file, check)

    def _report_gap(self, file: LogFile) -> None:
        """Reports missing offsets between two segments."""
        log = self.log
        text = f"offsets {log.end_offset} to {file.base_offset - 1} before this segment are missing"
        log.report_gap(file, file.base_offset - 1, text)
        log.producers.has_gaps = True

    def _check_aborted(self, file: LogFile, check: SegmentCheck) -> None:
        """Compares the transaction index with the markers in the segment."""
        index = self._files.get(TXN_INDEX, {}).get(file.base_offset)
        label = index.label if index else file.label.removesuffix(LOG_SUFFIX) + ".txnindex"
        entries: list[tuple[int, AbortedTxn]] = []

        def read() -> None:
            entries.clear()
            entries.extend(txn_index_entries(index.path) if index else ())

        try:
            self._read_when_complete(read)
        except CorruptRecordError as error:
            if not check.is_recovered:
                self.findings.damaged(label, "txnindex", str(error))
                return
            self.findings.note(label, "left-over", UNFINISHED_ENTRY)
        # An entry follows its marker, so a kill may come between them.
        indexed_offset = max((aborted.last_offset for _, aborted in entries), default=-1)
        aborts = [
            each
            for each in map(AbortedTxn._make, check.batches.aborts)
            if each.last_offset <= indexed_offset or not self.situation.is_recovered(each.last_offset + 1)
        ]
        if len(aborts) < len(check.batches.aborts):
            self.findings.note(label, "left-over", "lacks the latest aborted transactions; the next start adds them")
        for version in {version for version, _ in entries} - {0}:
            self.findings.damaged(label, "txnindex", f"an entry of version {version}, which is unknown")
        log = self.log
        # Compaction may have removed only the first batches of the segment, or an operator may have emptied some.
        log.producers.has_gaps |= bool(check.batches.runs) and check.batches.complete_offset > file.base_offset
        for text in index_faults(
            (aborted for _, aborted in entries),
            aborts,
            complete_offset=LONG_MAX if log.has_inner_gaps or log.producers.has_gaps else max(log.first_offset, 0),
            log_start_offset=self.situation.log_start_offset,
            end_offset=log.end_offset if self.is_live or check.may_be_killed else LONG_MAX,
        ):
            self.findings.damaged(label, "txnindex", text)
        self.findings.end_of_file(label)

    # --- producer snapshots ---

    def _snapshot(self, file: LogFile) -> None:
        """Checks a snapshot at the offset that the segments have been read up to."""
        self.findings.checked["snapshots"] += 1
        entries = self._read_snapshot(file)
        if entries is None:
            return
        for entry in entries:
            if max(entry.last_offset, entry.current_txn_first_offset) >= file.base_offset:
                self.findings.damaged(
                    file.label, "snapshot", f"producer {entry.producer_id} is beyond the snapshot's own offset"
                )
        self.log.producers.check_snapshot(file.label, file.base_offset, entries, is_compacted=self.log.has_inner_gaps)

    def _read_snapshot(self, file: LogFile) -> list[ProducerEntry] | None:
        try:
            return self._read_when_complete(lambda: decode_snapshot(read_small_file(file.path)))
        except CorruptRecordError as error:
            if not os.path.getsize(file.path) or self.situation.is_recovered(file.base_offset):
                self.findings.note(file.label, "left-over", "is unfinished, so an older snapshot is used")
                return None
            text = f"{error}; delete it while no broker is running, so that an older one is used"
            self.findings.damaged(file.label, "snapshot", text)
            return None

    def _late_snapshot(self, file: LogFile) -> None:
        """Checks a snapshot without a segment at its offset: the one at the end of the log, or a left-over."""
        if self.is_live:
            self._read_snapshot(file)  # only read it, because its segment may be newer than our list
        elif file.base_offset == self.log.end_offset:
            self._snapshot(file)
        elif file.base_offset > self.log.end_offset:
            report = self.findings.damaged if self.situation.is_clean else self.findings.note
            report(file.label, "snapshot", f"is for an offset after the end of the log, {self.log.end_offset}")
        else:
            self._read_snapshot(file)

    def _read_when_complete[T](self, read: Callable[[], T]) -> T:
        """Returns the result of `read`. A running broker gets a second to complete a file that it is writing."""
        deadline = time.monotonic() + SETTLE_SECONDS
        while True:
            try:
                return read()
            except CorruptRecordError:
                if not self.is_live or time.monotonic() > deadline:
                    raise
            time.sleep(SETTLE_STEP)

    # --- leader epochs ---

    def _check_epochs(self) -> None:
        file = self._files.get(LEADER_EPOCHS, {}).get(-1)
        runs = self.log.epochs
        if file is None:
            if runs and not self.is_live:  # A writer creates the file soon after the first record.
                text = "is missing; the next start reads the epochs from the log"
                self.findings.note(os.path.join(self.label, "leader-epoch-checkpoint"), "missing", text)
            return
        try:
            lines = parse_entries(read_small_file(file.path), "the file")
            entries = [parse_numbers(line, (INT_MAX, LONG_MAX), "the file") for line in lines]
        except CorruptRecordError as error:
            self.findings.damaged(file.label, "epochs", f"{error}; delete it while no broker is running")
            return
        self._compare_epochs(file.label, [EpochEntry(*entry) for entry in entries])
        self.findings.end_of_file(file.label)

    def _compare_epochs(self, label: str, entries: list[EpochEntry]) -> None:
        findings = self.findings
        self.first_epoch_offset = entries[0].start_offset if entries else -1
        for before, after in pairwise(entries):
            if after[0] <= before[0] or after[1] <= before[1]:
                text = f"epoch {after[0]} from offset {after[1]} is not above {before[0]} from {before[1]}"
                findings.damaged(label, "epochs", text)
                return
        if entries and entries[-1][1] > self.log.end_offset >= 0 and not self.is_live:
            # Up to release 0.6 a truncation left such an entry. The checkpoints show whether records are missing.
            findings.note(
                label,
                "epochs",
                f"epoch {entries[-1][0]} begins at offset {entries[-1][1]}, after the end of the log,"
                f" {self.log.end_offset}; the next start removes it",
            )
        start_offset = max(self.log.first_offset, self.situation.log_start_offset)
        if self.situation.is_clean and entries and self.log.epochs and entries[0][1] > start_offset:
            text = f"the epochs begin at offset {entries[0][1]}, the log at {start_offset}"
            findings.damaged(label, "epochs", text)
        latest_epoch = entries[-1][0] if entries else -1
        for run in self.log.epochs:
            # Skip offsets before the first entry, because the epochs of logically deleted records may be removed before
            # their segment.
            first = max(run.first_offset, entries[0][1] if entries else 0, self.situation.log_start_offset)
            if first > run.last_offset:
                continue
            is_unflushed = not self.situation.is_clean and first >= self.situation.recovery_point
            if is_unflushed and run.epoch > latest_epoch:
                continue  # The next flush or start adds it (rule epoch-before-recovery-point).
            known = {epoch_at(entries, at) for at in (first, run.last_offset)}
            if known != {run.epoch} and not self._was_reset(run.epoch, entries):
                said = " and ".join(f"epoch {epoch}" if epoch >= 0 else "no epoch" for epoch in sorted(known))
                findings.damaged(
                    label,
                    "epochs",
                    f"the batches from offset {run.first_offset} to {run.last_offset} have epoch {run.epoch}, but the"
                    f" file says {said}",
                )

    def _was_reset(self, epoch: int, entries: list[EpochEntry]) -> bool:
        """Up to release 0.6, a log of `Log.open` began at epoch 0 again once all its records were deleted.

        A recovery or a backup then stored the epoch of the deleted records for the new ones. That does no harm.
        """
        is_single = os.path.basename(self.path) == "log-0" and not os.path.exists(f"{self.path}/../{INCARNATION_FILE}")
        return is_single and any(first.start_offset > 0 and epoch < first.epoch for first in entries[:1])

    # --- the rest ---

    def _check_stray_files(self, segments: list[LogFile]) -> None:
        known = {file.base_offset for file in segments}
        for kind in INDEXES:
            for base_offset, file in sorted(self._files.get(kind, {}).items()):
                if base_offset not in known and (not self.is_live or os.path.exists(file.path)):
                    self.findings.note(file.label, "stray", "an index without a segment; the next start removes it")

    def _check_topic_id(self) -> None:
        path = os.path.join(self.path, PARTITION_METADATA)
        label = os.path.join(self.label, PARTITION_METADATA)
        try:
            content = read_small_file(path)
        except FileNotFoundError:
            return
        self.topic_id = parse_partition_metadata(content)
        if self.topic_id is None and self.log.end_offset <= 0 and not self.situation.is_clean:
            self.findings.note(label, "left-over", "is unfinished, and the log is empty; the next start writes it")
        elif self.topic_id is None:
            self.findings.damaged(label, "topic-id", f"holds {content[:60]!r}, which is not a topic id")

    def files_now(self) -> set[tuple[str, int]]:
        """Names and inodes of the current segments and indexes. A rewrite changes the inodes."""
        with os.scandir(self.path) as entries:
            return {(each.name, each.inode()) for each in entries if each.name.endswith((LOG_SUFFIX, "index"))}

    @property
    def topic_id_text(self) -> str:
        return "none" if self.topic_id is None else uuid_to_text(self.topic_id)


def check_partition(
    path: str, label: str, findings: Findings, progress: Progress, situation: Situation
) -> PartitionCheck:
    """Checks a partition.

    While a broker runs, damage only counts if no file was replaced during the check. Compaction replaces the files of a
    segment one by one, so the check may have read old and new files. If that happens in every attempt, damage counts
    in the segments that were left alone.

    Raises OSError.
    """
    if not situation.is_live:
        check = PartitionCheck(path, label, findings, progress, situation)
        check.run()
        return check
    attempts_left = ATTEMPTS
    while True:
        attempts_left -= 1
        buffered = BufferedFindings()
        check = PartitionCheck(path, label, buffered, progress, situation)
        try:
            before = check.files_now()
            check.run()
            unsettled = _unsettled_segments(before, check.files_now()) if buffered.damage else set()
            if not (unsettled and attempts_left):
                buffered.pass_to(findings, partial(_unless_unsettled, unsettled))
                return check
        except FileNotFoundError:
            if not (attempts_left and os.path.isdir(path)):
                raise
        time.sleep(SETTLE_STEP)


def _unsettled_segments(before: set[tuple[str, int]], after: set[tuple[str, int]]) -> set[int]:
    """The base offsets of the segments whose files have changed, and of the next ones, whose starts depend on them."""
    changed = {offset_of(name) for name, _ in before ^ after}
    offsets = sorted({offset_of(name) for name, _ in before | after})
    return changed | {following for offset, following in pairwise(offsets) if offset in changed}


def _unless_unsettled(unsettled: set[int], finding: Finding) -> Finding:
    if finding.is_damage and offset_of(os.path.basename(finding.file)) in unsettled:
        text = "could not be checked, because the running broker kept replacing files; check it again later"
        return Finding("notice", CHANGED, finding.file, None, text)
    return finding
