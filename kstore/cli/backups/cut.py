"""Raises the ends of a point until it is consistent (rule consistent-cut).

Probe 0 is the first ends. Each further one lies between the read of the decisions with its number, and the next read.
"""

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping
from time import monotonic, sleep
from typing import NamedTuple

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import COMMIT_MARKER
from kstore.cli.backups.decisions import Commit, Decisions
from kstore.cli.backups.leaders import Leaders, RepeatError, name_of
from kstore.cli.backups.numbering import Marker, Probe, number_markers
from kstore.cli.backups.reading import read_ranges
from kstore.cli.terminal.places import Key
from kstore.coordinator.group.records import OffsetKey, read_key, read_offset_value
from kstore.coordinator.writes import ProducerEpoch
from kstore.model import GROUPS_TOPIC, LATEST_TIMESTAMP

# A round with new first ends has better chances than more probes.
PATIENCE_S = 1.0
LONGEST_PAUSE_S = 0.05
# Probes are cheap compared with the search for the cut, so several come between two searches.
MAX_PROBES_PER_SEARCH = 8


class Cut(NamedTuple):
    # Only those that are above the first ends.
    ends: dict[Key, int]
    # The producers whose open transaction in a partition the point commits.
    committing: dict[Key, set[int]]


class NoCutError(RepeatError):
    """The probes have not shown yet which records belong to a commit."""


class Window:
    """The batches of one partition after its first end, as far as they matter for the cut."""

    def __init__(self, key: Key, first_end: int, open_producers: Collection[int]) -> None:
        self._key = key
        # By the numbers of the probes.
        self.ends = {0: first_end}
        self.next_offset = first_end
        self._open = dict.fromkeys(open_producers, range(-1, first_end))
        self.markers: defaultdict[ProducerEpoch, list[Marker]] = defaultdict(list)
        self.group_batches: list[RecordBatch] = []

    def add(self, batch: RecordBatch) -> None:
        if batch.base_offset != self.next_offset or batch.count <= batch.last_offset_delta:
            raise RepeatError(f"{name_of(self._key)} keeps being compacted before it is read")
        self.next_offset, producer_id = batch.next_offset, batch.producer_id
        if batch.is_control:
            records, marker = self._open.pop(producer_id, None), batch.control_record()
            if marker is not None and marker[0] == COMMIT_MARKER:
                self.markers[ProducerEpoch(producer_id, batch.producer_epoch)].append(
                    Marker(batch.base_offset, records)
                )
            return
        if batch.is_transactional:
            first_offset = self._open[producer_id].start if producer_id in self._open else batch.base_offset
            self._open[producer_id] = range(first_offset, batch.next_offset)
        if self._key[0] == GROUPS_TOPIC:
            self.group_batches.append(batch)


def find_cut(
    leaders: Leaders, decisions: Decisions, first_ends: Mapping[Key, int], open_producers: Mapping[Key, Collection[int]]
) -> Cut:
    """`decisions` has made read 0 before the first ends were read. Raises RepeatError and CommandError."""
    decisions.read()
    windows: dict[Key, Window] = {}
    deadline, wanted, probes = monotonic() + PATIENCE_S, set[Key](), 1
    while True:
        search = Search(leaders, decisions, first_ends, windows)
        try:
            return search.run()
        except NoCutError:
            if monotonic() > deadline and decisions.reads > MAX_PROBES_PER_SEARCH:
                raise
        wanted |= search.wanted
        if not wanted <= leaders.partitions.keys():
            leaders.refresh()  # The topic is new, or else it is deleted.
        for key in filter(leaders.is_served, wanted - windows.keys()):
            windows[key] = Window(key, first_ends.get(key, 0), open_producers.get(key, ()))
        sleep(min(LONGEST_PAUSE_S, 0.001 * (decisions.reads - 1)))
        for _ in range(probes):
            for key, end in leaders.offsets(windows, LATEST_TIMESTAMP).items():
                windows[key].ends[decisions.reads] = end
            decisions.read()
        probes = min(2 * probes, MAX_PROBES_PER_SEARCH)
        ranges = {key: range(each.next_offset, max(each.ends.values())) for key, each in windows.items()}
        for key, batches in read_ranges(leaders, ranges):
            if not batches:
                raise RepeatError(f"the records of {name_of(key)} keep being deleted before they are read")
            for batch in batches:
                windows[key].add(batch)
        for key in wanted - windows.keys():  # They are deleted or given up, so they have nothing to add.
            windows[key] = Window(key, first_ends.get(key, 0), ())


class Search:
    """One attempt with the probes so far. After NoCutError, `wanted` has the partitions that need more of them."""

    def __init__(
        self, leaders: Leaders, decisions: Decisions, first_ends: Mapping[Key, int], windows: Mapping[Key, Window]
    ) -> None:
        self._leaders, self._first_ends, self._windows = leaders, first_ends, windows
        self._last_probe = decisions.reads - 1
        self._by_id: defaultdict[bytes, list[Commit]] = defaultdict(list)
        self._by_pair: defaultdict[tuple[ProducerEpoch, Key], list[Commit]] = defaultdict(list)
        for commit in decisions.commits:
            self._by_id[commit.transactional_id].append(commit)
            for key in commit.metadata.partitions:
                self._by_pair[commit.metadata.producer, key].append(commit)
        self.wanted = {key for _, key in self._by_pair}
        self._numbers: dict[tuple[ProducerEpoch, Key], list[tuple[Marker, range]]] = {}
        self._ends: dict[Key, int] = {}
        self._included: dict[Commit, list[tuple[Key, Marker]]] = {}
        # A commit marker below the first ends was decided by read 1.
        self._waiting = [each for each in decisions.commits if each.decided <= 1]
        self._read_offsets: dict[Key, int] = {}
        self._is_lacking = False

    def run(self) -> Cut:
        while self._waiting:
            if (commit := self._waiting.pop()) not in self._included:
                self._include(commit)
        if self._is_lacking:
            raise NoCutError("groups keep committing offsets beyond the records that were read")
        committing: dict[Key, set[int]] = {}
        for commit, markers in self._included.items():
            for key, marker in markers:
                if marker.offset >= self._end_of(key):
                    committing.setdefault(key, set()).add(commit.metadata.producer_id)
        return Cut(self._ends, committing)

    def _end_of(self, key: Key) -> int:
        return self._ends.get(key, self._first_ends.get(key, 0))

    def _include(self, commit: Commit) -> None:
        """Property 2."""
        own = self._included[commit] = []
        producer, name = commit.metadata.producer, commit.transactional_id[4:].decode(errors="replace")
        earlier = self._by_id[commit.transactional_id]
        self._waiting += earlier[: earlier.index(commit)][-1:]
        if commit.completed > self._last_probe or not all(key in self._windows for key in commit.metadata.partitions):
            raise NoCutError(f"the commit of the transactional id {name!r} has not written all its markers")
        for key in commit.metadata.partitions:
            number = self._by_pair[producer, key].index(commit) + 1
            for marker, numbers in self._numbered(producer, key):
                if marker.records is not None and number in numbers:
                    if len(numbers) > 1:
                        raise NoCutError(
                            f"the transactional id {name!r} commits faster than the brokers respond: run the backup"
                            " closer to them"
                        )
                    own.append((key, marker))
                    self._raise_end(key, marker.records.stop)

    def _numbered(self, producer: ProducerEpoch, key: Key) -> list[tuple[Marker, range]]:
        if (producer, key) not in self._numbers:
            commits, window = self._by_pair[producer, key], self._windows[key]
            completed, decided = [each.completed for each in commits], [each.decided for each in commits]
            probes = [
                Probe(end, bisect_right(completed, probe), bisect_right(decided, probe + 1))
                for probe, end in window.ends.items()
            ]
            markers = window.markers.get(producer, []) if self._leaders.is_served(key) else []
            if not all(numbers := number_markers(markers, probes, len(commits))):
                raise RepeatError(f"the markers of producer {producer.id} in {name_of(key)} do not match its commits")
            self._numbers[producer, key] = list(zip(markers, numbers, strict=True))
        return self._numbers[producer, key]

    def _raise_end(self, key: Key, end: int) -> None:
        """Properties 1 and 3 for the records that this adds."""
        if (before := self._end_of(key)) >= end:
            return
        self._ends[key] = end
        self._waiting += self._commits_in(key, lambda marker: marker.offset < end)
        for batch in self._windows[key].group_batches:
            if before <= batch.base_offset < end:
                for other, offset in _committed_offsets(batch):
                    self._follow_group(other, offset)

    def _follow_group(self, key: Key, offset: int) -> None:
        if offset <= self._read_offsets.get(key, 0):
            return
        self._read_offsets[key] = offset
        if key not in self._windows:
            if key in self.wanted or offset > self._first_ends.get(key, 0):
                self.wanted.add(key)
                self._is_lacking = True
            return
        self._waiting += self._commits_in(
            key, lambda marker: marker.records is not None and marker.records.start < offset
        )
        # A group may have been moved beyond the end.
        self._raise_end(key, min(offset, self._windows[key].next_offset))

    def _commits_in(self, key: Key, is_needed: Callable[[Marker], bool]) -> Iterator[Commit]:
        """The last commit of each producer whose marker has ended records, and is needed. In doubt, a later one."""
        for producer in self._windows[key].markers:
            found = [
                numbers
                for each, numbers in self._numbered(producer, key)
                if each.records is not None and is_needed(each)
            ]
            yield from (self._by_pair[producer, key][numbers[-1] - 1] for numbers in found[-1:])


def _committed_offsets(batch: RecordBatch) -> Iterator[tuple[Key, int]]:
    for record in batch.records():
        if record.key and record.value and isinstance(key := read_key(bytes(record.key)), OffsetKey):
            yield (key.topic, key.partition), read_offset_value(bytes(record.value), record.offset).offset
