"""Follows `__transaction_state`, and notes in which of its reads each commit was decided and completed."""

from dataclasses import dataclass
from functools import cached_property

from kstore.cli.backups.leaders import Leaders, RepeatError, name_of
from kstore.cli.backups.reading import read_ranges
from kstore.cli.terminal.places import Key
from kstore.coordinator.transaction.metadata import COMPLETE_COMMIT, PREPARE_COMMIT, TransactionMetadata
from kstore.coordinator.transaction.records import read_value
from kstore.model import EARLIEST_TIMESTAMP, LATEST_TIMESTAMP, LONG_MAX, TRANSACTIONS_TOPIC
from kstore.protocol.messages.transaction_records import STATES

# That of the state in a value of either version. Decoding all values would take most of the backup's time.
STATE_POSITION = 16
PREPARED, COMPLETED = STATES.index(PREPARE_COMMIT.value), STATES.index(COMPLETE_COMMIT.value)


@dataclass(eq=False)
class Commit:
    """`decided` and `completed` are the numbers of the reads that have found its two records."""

    transactional_id: bytes
    value: bytes
    decided: int
    completed: int = LONG_MAX

    @cached_property
    def metadata(self) -> TransactionMetadata:
        return read_value(self.value)


class Decisions:
    """Its methods raise RepeatError and CommandError."""

    def __init__(self, leaders: Leaders) -> None:
        self._leaders = leaders
        self.offsets: dict[Key, int] = {}
        self._pending: dict[bytes, Commit] = {}
        # Those that were not complete in read 0, in the order of their decisions.
        self.commits: dict[Commit, None] = {}
        self.reads = 0

    def begin(self) -> None:
        """Makes read 0 of a round."""
        self.reads = 0
        self._read()
        self.commits = dict.fromkeys(self._pending.values())
        for commit in self.commits:
            commit.decided = 0

    def read(self) -> None:
        self.reads += 1
        self._read()

    def _read(self) -> None:
        leaders = self._leaders
        ends = leaders.offsets([key for key in leaders.partitions if key[0] == TRANSACTIONS_TOPIC], LATEST_TIMESTAMP)
        if new := [key for key, end in ends.items() if not 0 <= self.offsets.get(key, -1) <= end]:
            self.offsets |= leaders.offsets(new, EARLIEST_TIMESTAMP)
        ranges = {key: range(self.offsets[key], end) for key, end in ends.items() if key in self.offsets}
        for key, batches in read_ranges(leaders, ranges):
            if not batches:
                del self.offsets[key]
                raise RepeatError(f"the first records of {name_of(key)} keep being deleted")
            for batch in batches:
                if self.reads and (batch.base_offset > self.offsets[key] or batch.count <= batch.last_offset_delta):
                    raise RepeatError(f"{name_of(key)} keeps being compacted before it is read")
                for record in () if batch.is_control else batch.records():
                    self._take(bytes(record.key or b""), record.value)
                self.offsets[key] = batch.next_offset

    def _take(self, transactional_id: bytes, value: bytes | None) -> None:
        """A coordinator may repeat a decision, or change it, after a write that it took for failed."""
        state = value[STATE_POSITION] if value and len(value) > STATE_POSITION else None
        commit = self._pending.get(transactional_id)
        if (
            value
            and state == PREPARED
            and commit is not None
            and commit.value[:STATE_POSITION] == value[:STATE_POSITION]
        ):
            return
        if commit is not None:
            del self._pending[transactional_id]
            if state == COMPLETED:
                commit.completed = self.reads
            else:
                self.commits.pop(commit, None)
        if value and state == PREPARED:
            commit = self._pending[transactional_id] = Commit(transactional_id, bytes(value), self.reads)
            if self.reads:
                self.commits[commit] = None
