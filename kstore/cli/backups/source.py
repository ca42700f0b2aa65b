"""A cluster as the source of points. It repeats a round until one is consistent, and keeps what it has copied."""

import logging
import math
import os
from collections import Counter, defaultdict
from collections.abc import Iterable, Mapping
from time import monotonic, sleep

from kstore.cli.backups import leaders as leading
from kstore.cli.backups.cut import Cut, NoCutError, find_cut
from kstore.cli.backups.decisions import Decisions
from kstore.cli.backups.definitions import Definitions
from kstore.cli.backups.leaders import Leaders, RepeatError, name_of
from kstore.cli.backups.partition_copy import PartitionCopy, made_up_segment
from kstore.cli.backups.reading import Piece, read_ranges
from kstore.cli.backups.tending import Tending
from kstore.cli.clients.refusals import PermanentError
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.places import Key
from kstore.client.stores.store import ObjectStore
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import BackupError
from kstore.log.dirs.meta_properties import MetaProperties
from kstore.log.file_table import META_PROPERTIES, PARTITION_METADATA
from kstore.log.storage.directory import LOG_SUFFIX, file_name
from kstore.model import (
    EARLIEST_LOCAL_TIMESTAMP,
    EARLIEST_TIMESTAMP,
    GROUPS_TOPIC,
    INTERNAL_TOPICS,
    LATEST_TIMESTAMP,
    SHARE_GROUPS_TOPIC,
    TRANSACTIONS_TOPIC,
)
from kstore.operations.backups.points.continuity import AFTER_RESTORE, OVER_THE_NETWORK
from kstore.operations.backups.points.layout import File, LogEntry, State, used_bytes
from kstore.operations.backups.points.running import Captured, Order
from kstore.operations.backups.points.small_files import send_small_file
from kstore.operations.backups.points.tidying import MERGE_FACTOR
from kstore.server.backends.standalone.metadata_dir import FIRST_NODE_ID

rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=3600)

# After a copy of this duration, another round is cheaper than probes over all that has been written meanwhile.
LONG_COPY_S = 2.0
# A first copy saves its progress in an incomplete point at this interval.
SAVE_S = 60.0
SIZES_S = 60.0
# A partition stays behind if so many rounds of one point have missed records of it.
MAX_MISSES = 8
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.01, 0.5
UNFINISHED = "the first copy is still running"
OUTRUN = "records keep being deleted or compacted before they are read"
LOST = "the source has lost records"


class CatchingUpError(RepeatError):
    """The round has made progress, and the next one can begin at once."""


class UnfinishedError(Exception):
    """It is time to save the progress of the first copy."""


class Cluster:
    """A `PointSource`. With `accepts_losses` it follows partitions that have lost records which the backup has."""

    def __init__(self, leaders: Leaders, definitions: Definitions, store: ObjectStore, *, accepts_losses: bool) -> None:
        self._leaders, self._definitions, self._store = leaders, definitions, store
        self._accepts_losses = accepts_losses
        self._decisions = Decisions(leaders)
        self._copies: dict[Key, PartitionCopy] = {}
        # The files of the point that the copies continue. After a failed attempt they are read from the newest one.
        self._files: dict[str, File] | None = None
        self._stored: dict[str, dict[str, File]] = {}
        self._sized_s: float | None = None
        self._uncut_since_s: float | None = None
        self._new_bytes = 0

    def identify(self, known: str) -> tuple[str, str]:
        """A restored broker has the cluster id of its original, so its identity also contains its restore id.

        Once it has joined a cluster, it no longer reports that id, and the `known` identity is kept.
        """
        survey, restore_id = self._leaders.survey, self._leaders.restore_id
        identity = f"cluster {survey.cluster_id} {OVER_THE_NETWORK}"
        if restore_id:
            identity = f"{identity} {AFTER_RESTORE} {restore_id}"
        elif known.startswith(identity) and len(survey.brokers) > 1:
            identity = known
        return identity, f"{survey.pool.bootstrap:.200} on {os.uname().nodename}"

    def capture(self, order: Order) -> Captured:
        self._order, self._began_s = order, monotonic()
        if order.old.files is not self._files:
            self._definitions.expire()
            self._copies, self._stored = {}, defaultdict(dict)
            for path, file in order.old.files.items():
                directory, _, name = path.rpartition("/")
                self._stored[directory][name] = file
        self._files = None
        self._leaders.begin_point()
        self._tending = Tending(self._leaders, self._store, order, MERGE_FACTOR * self._new_bytes)
        self._new_bytes, self._remarks, is_unfinished = 0, dict[str, str](), False
        try:
            cut = self._repeat_rounds()
        except UnfinishedError:
            cut, is_unfinished, self._remarks["all topics"] = Cut({}, {}), True, UNFINISHED
        except CommandError as error:
            raise BackupError(str(error)) from error
        state = self._state(cut)
        successors = (each.successor for each in self._copies.values() if each.successor is not None)
        prepared = used_bytes(file for each in successors for file in each.segments.values())
        is_unchanged = state.files == order.old.files and prepared.keys() <= order.old.packs.keys()
        self._files = order.old.files if is_unchanged else state.files
        return Captured(
            state._replace(files=self._files), max(0, state.size - self._new_bytes), prepared, is_unfinished
        )

    def _repeat_rounds(self) -> Cut:
        pause_s, deadline = FIRST_PAUSE_S, monotonic() + 2 * leading.PATIENCE_S
        is_first, self._copy_s, self._copying_s, self._misses = True, math.inf, 0.0, Counter[Key]()
        while True:
            try:
                if not is_first or not self._leaders.partitions:
                    self._leaders.refresh()
                self._definitions.refresh(self._leaders.survey, self._leaders.partitions, reads_all=True)
                return self._round()
            except PermanentError, UsageError:
                raise
            except (RepeatError, CommandError) as error:
                if monotonic() > deadline + self._copying_s:
                    raise CommandError(str(error)) from None
                sleep(0 if isinstance(error, CatchingUpError) else pause_s)
            is_first, pause_s = False, min(2 * pause_s, LONGEST_PAUSE_S)

    def _round(self) -> Cut:
        """The steps are those of docs/internals/cluster-backup.md."""
        leaders, copies = self._leaders, self._copies
        self._starts = self._read_starts()
        self._follow_topics(self._starts)
        self._check_not_wiped()
        self._check_continued()
        self._tend()
        self._decisions.begin()
        ends = leaders.offsets(
            [key for key in copies if key[0] in (GROUPS_TOPIC, SHARE_GROUPS_TOPIC)], LATEST_TIMESTAMP
        )
        self._refresh()
        ends |= leaders.offsets([key for key in copies if key not in ends], LATEST_TIMESTAMP)
        self._report_losses({key: end for key, end in ends.items() if key in copies and end < copies[key].end_offset})
        last_s, before_s = self._copy_s, self._copying_s
        self._copy(ends)
        self._copy_s = self._copying_s - before_s
        if LONG_COPY_S < self._copy_s < last_s / 2:
            raise CatchingUpError("the copy is still catching up")
        cut = self._find_cut()
        self._follow_topics({})
        self._copy(cut.ends | {key: end for key, end in self._decisions.offsets.items() if key in copies})
        leaders.refresh()
        return cut

    def _refresh(self) -> None:
        self._leaders.refresh()
        self._follow_topics({})

    def _read_starts(self) -> dict[Key, int]:
        leaders = self._leaders
        tiered = {key for key in leaders.partitions if self._definitions.is_tiered(key[0])}
        starts = leaders.offsets(leaders.partitions.keys() - tiered, EARLIEST_TIMESTAMP)
        return starts | leaders.offsets(tiered, EARLIEST_LOCAL_TIMESTAMP)

    def _follow_topics(self, starts: Mapping[Key, int]) -> None:
        """Gives each partition a copy, and moves the starts of the copies."""
        leaders, copies, order = self._leaders, self._copies, self._order
        self._definitions.refresh(leaders.survey, leaders.partitions, reads_all=False)
        for key in copies.keys() - leaders.partitions.keys():
            del copies[key]
        for key, leader in leaders.partitions.items():
            if (copy := copies.get(key)) is None or copy.topic_id != leader.topic_id:
                copy = copies[key] = PartitionCopy(key, leader.topic_id, starts.get(key, 0), order.now_ms)
                if (entry := order.old.logs.get(copy.name)) is not None and copy.name in self._stored:
                    read_ms = 0 if copy.name in order.old.lagging else order.current_ms
                    copy.load(entry, self._stored.pop(copy.name), read_ms)
            if (start := starts.get(key, 0)) <= copy.end_offset:
                copy.delete_before(start)
            else:
                self._skip(copy, start)

    def _skip(self, copy: PartitionCopy, start_offset: int) -> None:
        if not self._definitions.is_tiered(copy.key[0]):  # Its archive has them.
            copy.missed_offsets += start_offset - copy.end_offset
            line = "%s: the source has deleted the offsets %d to %d before the backup could read them"
            rarely.log(copy.key, logging.WARNING, line, copy.name, copy.end_offset, start_offset - 1)
        copy.clear(start_offset, self._order.now_ms)

    def _check_not_wiped(self) -> None:
        """A cluster whose id is configured keeps it when it loses its disks. Raises PermanentError."""
        old = self._order.old
        stored = {name: old.files[f"{name}/{PARTITION_METADATA}"] for name, each in old.logs.items() if each.fetched}
        kept = {each.name for each in self._copies.values() if each.name in stored and each.is_of(stored[each.name])}
        has_lost_internal_topic = any(name.rpartition("-")[0] in INTERNAL_TOPICS for name in stored.keys() - kept)
        if stored and not self._accepts_losses and (has_lost_internal_topic or not kept):
            raise PermanentError(
                f"the cluster lacks {'an internal topic' if kept else 'all topics'} of {self._order.address}, so it may"
                " have lost its disks, and the backup was not changed. Restore it, or name a new prefix. If the topics"
                " were deleted on purpose, run `kstore cluster backup --accept-loss` once"
            )

    def _check_continued(self) -> None:
        """A new leader may lack the last records, and have others at their offsets (KIP-320)."""
        leaders, lagging = self._leaders, self._order.old.lagging
        changed = {
            key: each for key, each in self._copies.items() if each.checked_epoch != leaders.partitions[key].epoch
        }
        known = {
            key: lagging[each.name] for key, each in changed.items() if lagging.get(each.name, "").startswith(LOST)
        }
        if not self._accepts_losses:
            leaders.fail({key: text for key, text in known.items() if changed[key].segments}, is_final=True)
        ends = leaders.epoch_ends(
            {key: each.leader_epoch for key, each in changed.items() if each.segments and each.leader_epoch >= 0}
        )
        lost = {key: max(end, changed[key].start_offset) for key, end in ends.items() if end < changed[key].end_offset}
        self._report_losses(
            {key: changed[key].end_offset for key in known if changed[key].segments and leaders.is_served(key)} | lost
        )
        for key in filter(leaders.is_served, changed):
            changed[key].checked_epoch = leaders.partitions[key].epoch

    def _report_losses(self, ends: Mapping[Key, int]) -> None:
        """The backup has the only copy of the offsets from these ends on, so it waits for an operator."""
        for key, end in ends.items():
            copy = self._copies[key]
            copy.checked_epoch = -1
            if self._accepts_losses:
                copy.missed_offsets += copy.end_offset - end
                copy.clear(self._starts.get(key, 0), self._order.now_ms)
            else:
                text = (
                    f"{LOST}: offsets {end} to {copy.end_offset - 1}. Restore what you need from the last complete"
                    " point, and then run `kstore cluster backup --accept-loss` once"
                )
                self._leaders.fail({key: text}, is_final=True)

    def _tend(self) -> None:
        copies, leaders = self._copies, self._leaders
        compacted = {key for key, each in copies.items() if self._definitions.is_compacted(key[0])}
        every_s = min(SIZES_S, self._order.old.keep_ms / 1000 / 8)
        if compacted and (self._sized_s is None or monotonic() - self._sized_s >= every_s):
            self._sized_s, sizes = monotonic(), leaders.sizes()
            for key in filter(leaders.is_served, compacted):
                self._tending.renew_if_due(copies[key], sizes.get(key))
        self._tending.advance_successors(copies)
        self._tending.send_again(copies.values(), compacted)

    def _copy(self, ends: Mapping[Key, int]) -> None:
        """Raises CatchingUpError if the source has removed records meanwhile, which later ones may have replaced."""
        copies, began_s = self._copies, monotonic()
        ranges = {key: range(copies[key].end_offset, end) for key, end in ends.items() if key in copies}
        missed, restarted = set[Key](), set[Key]()
        try:
            for piece in read_ranges(self._leaders, ranges):
                copy = copies[key := piece.key]
                if not piece.batches or key in restarted:
                    missed.add(key)
                elif copy.segments and piece.batches[0].base_offset < copy.end_offset:
                    self._report_losses({key: piece.batches[0].base_offset})
                    restarted.add(key)
                elif self._add(copy, piece):
                    missed.add(key)
                    restarted.update(() if copy.segments else [key])
                if not self._order.has_complete_point and monotonic() - self._began_s > SAVE_S:
                    self._note_read(ranges)
                    raise UnfinishedError
        finally:
            self._copying_s += monotonic() - began_s
        self._note_read(ranges)
        self._misses.update(missed := {key for key in missed | restarted if self._leaders.is_served(key)})
        self._leaders.fail({key: OUTRUN for key in missed if self._misses[key] >= MAX_MISSES}, is_final=True)
        if any(map(self._leaders.is_served, missed)):
            raise CatchingUpError(OUTRUN)

    def _add(self, copy: PartitionCopy, piece: Piece) -> bool:
        """True if the piece has gaps. After a long pause these may hide a tombstone, so the copy is then emptied."""
        order = self._order
        paused_ms = abs(order.now_ms - copy.read_ms) if copy.segments else 0
        self._new_bytes += sum(map(len, piece.batches))
        has_gaps = copy.add(piece, order.packer, order.now_ms)
        if has_gaps and paused_ms > int(self._definitions.applied[copy.key[0]].get("delete.retention.ms", 0)):
            copy.clear(copy.start_offset, order.now_ms)
        return has_gaps

    def _note_read(self, keys: Iterable[Key]) -> None:
        for key in filter(self._leaders.is_served, keys):
            self._copies[key].read_ms = self._order.now_ms

    def _find_cut(self) -> Cut:
        """Without a cut for long, the records are saved all the same, in an incomplete point."""
        copies = self._copies
        try:
            cut = find_cut(
                self._leaders,
                self._decisions,
                {key: each.end_offset for key, each in copies.items()},
                {key: each.open_producers for key, each in copies.items() if each.open_producers},
            )
        except NoCutError as error:
            self._uncut_since_s = self._uncut_since_s or monotonic()
            if not self._leaders.given_up and monotonic() - self._uncut_since_s < leading.PATIENCE_S:
                raise
            self._remarks[TRANSACTIONS_TOPIC] = f"transactions may be committed only in part, because {error}"
            return Cut({}, {})
        self._uncut_since_s = None
        return cut

    def _state(self, cut: Cut) -> State:
        order, leaders = self._order, self._leaders
        old, packer, unwanted = order.old.files, order.packer, {*order.partly_used_packs, *order.lost_packs}
        partitions = {key: leaders.partitions[key] for key in self._copies if key in leaders.partitions}
        owner = MetaProperties(leaders.survey.cluster_id, FIRST_NODE_ID).encode()
        files = {META_PROPERTIES: send_small_file(owner, old.get(META_PROPERTIES), packer, unwanted)}
        path = f"{METADATA_PARTITION}/{file_name(0, LOG_SUFFIX)}"
        files[path] = made_up_segment(self._definitions.metadata_log(partitions), 0, old.get(path), packer, unwanted)
        logs = {str(METADATA_PARTITION): LogEntry(0, -1, 0, (), False)}
        for key in partitions:
            copy = self._copies[key]
            files |= copy.files(cut.committing.get(key, ()), old, packer, unwanted)
            logs[copy.name] = copy.entry()
        lagging = {name_of(key): text for key, text in leaders.given_up.items() if key in partitions} | self._remarks
        return order.old._replace(logs=logs, files=files, lagging=lagging, omissions=self._definitions.omissions)
