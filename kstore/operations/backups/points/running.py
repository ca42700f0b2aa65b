"""Makes points, once or at an interval, and removes the expired ones.

A point's object is written last, and only if its sequence is free. So a killed run leaves only unused packs, and of two
runs one finds that it has to read the newest point again.
"""

import logging
import math
import threading
from collections.abc import Callable, Collection
from itertools import takewhile
from time import monotonic
from typing import NamedTuple, Protocol

from kstore._native.system_clock import SystemClock
from kstore.client.stores.background import Call
from kstore.client.stores.store import NoResponseError, StoreBusyError, StoreError, StoreFullError, SwapConflictError
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import BackupError, KstoreError
from kstore.operations.backups.building import BackupResult, OnProgress
from kstore.operations.backups.pins import ChangedError, until_unchanged
from kstore.operations.backups.points.audit import LEAST_BYTES, packs_to_read
from kstore.operations.backups.points.continuity import NEW_PREFIX, NotContinuedError
from kstore.operations.backups.points.download import Download
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import (
    DATA,
    Chain,
    Current,
    DamagedObjectError,
    Header,
    State,
    encode_point,
    lagging_text,
    point_key,
    sequence_of,
    used_bytes,
)
from kstore.operations.backups.points.lease import Lease, OtherSourceError
from kstore.operations.backups.points.packer import Packer

logger = logging.getLogger(__name__)

DEFAULT_KEEP_MS = 86_400_000
# A restore reads all points of one chain.
MAX_CHAIN_POINTS = 500
# Fractions of the time to keep. A pack with deleted data is replaced after half that time, and a chain ends after a
# quarter. The chain then stays for the whole time, so the data is gone after 1.75 times that time.
PACK_PART, CHAIN_PART = 1 / 2, 1 / 4
# At this interval the backup checks that its full point exists. It is also the longest pause after a failure.
CHECK_S = 60
# At this interval it checks that the store still has all objects of the newest point, and reads some of them.
AUDIT_S = 3600
REMOVAL_RETRY_S = 600
OUTAGES = (NoResponseError, StoreBusyError, StoreFullError)


class IncompleteError(BackupError):
    """A point was added, but some of its partitions are behind."""


class Order(NamedTuple):
    """What a source needs for the next point."""

    address: str
    # The newest point, but with the time to keep that applies now.
    old: State
    # False if that point is of the source from which this one was restored.
    is_continued: bool
    # The time at which it was last current, and whether any point is complete.
    current_ms: int
    has_complete_point: bool
    now_ms: int
    packer: Packer
    # The new point should not refer to these packs, because they contain deleted data. It must not refer to the lost
    # ones, which are missing or damaged.
    partly_used_packs: Collection[str]
    lost_packs: Collection[str]
    # True if this process makes no later point, so that no work can wait for one.
    is_single_run: bool
    # Takes the number of bytes that are to be sent, for the progress.
    expect: Callable[[int], None]


class Captured(NamedTuple):
    # Its packs are added by the run.
    state: State
    unchanged_bytes: int
    # Packs that no file refers to yet, but that a later point will need.
    prepared_packs: Collection[str] = ()
    # True if the point only saves the progress of a long first copy.
    is_unfinished: bool = False


class PointSource(Protocol):
    """Its methods raise KstoreError and OSError, and ChangedError if the attempt is to be repeated."""

    def identify(self, known: str) -> tuple[str, str]:
        """Returns the identity of the source, and a name for its place, in which a copy of the source differs.

        `known` is the identity in the newest point.
        """

    def capture(self, order: Order) -> Captured:
        """Gives the bytes that the store lacks to the packer, and returns the content of the next point."""


class Run:
    """Its methods raise KstoreError and OSError."""

    def __init__(
        self, source: PointSource, history: History, keep_ms: int | None, on_progress: OnProgress | None
    ) -> None:
        """Without `keep_ms` it keeps the points for as long as the last run did."""
        self._source, self._history, self._keep_ms = source, history, keep_ms
        self._on_progress = on_progress
        self._now_ms = SystemClock().now_ms
        self._rarely = RateLimitedLogger(logger, seconds=60)
        self._lease = Lease(history)
        # `follow` sets both, and clears the second one for its last point.
        self._is_following = self._keeps_running = False
        # The newest point. None if it has to be read from the store.
        self._state: State | None = None
        self._checked_s = self._audited_s = self._removal_due_s = -math.inf
        self._may_have_leftovers = self._has_worked = False
        self._current = Current()
        self._lost_packs: set[str] = set()
        self._expected_bytes = self._done_bytes = 0
        self.result = BackupResult(0, 0, 0)

    def once(self) -> None:
        try:
            self.make_point()
        except IncompleteError:
            self.remove_expired()
            raise
        self.remove_expired()

    def follow(
        self, every_s: float, stop: threading.Event, report: Callable[[float, Exception | None], None] | None = None
    ) -> None:
        """Adds a last point after `stop` or an interrupt. `report` gets the start and the error of each attempt.

        Without `report`, any error before the first point but an outage ends it, because a mistake is likely.
        """
        self._is_following = self._keeps_running = True
        with self._lease.beating(every_s):
            try:
                self._repeat(every_s, stop, report)
            except KeyboardInterrupt as interrupt:
                if self._has_worked:
                    self._state = None  # The interrupt may have left it half changed.
                    self._end()
                    interrupt.args = ("stopped after a last point",)
                raise
            began_s = monotonic()
            self._end()
            if report is not None:
                report(began_s, None)

    def _end(self) -> None:
        self._keeps_running = False
        self.make_point()
        self._lease.release()

    def _repeat(
        self, every_s: float, stop: threading.Event, report: Callable[[float, Exception | None], None] | None
    ) -> None:
        failed_s = None
        while not stop.is_set():
            began_s, pause_s, failure = monotonic(), every_s, None
            try:
                self.make_point()
                if failed_s is not None:
                    logger.warning("%s is current again after %.0f s", self._history.address, monotonic() - failed_s)
                    self._rarely = RateLimitedLogger(logger, seconds=60)
                failed_s = None
            except (KstoreError, OSError) as error:
                if isinstance(error, NotContinuedError):  # An old copy must not keep the backup from its original.
                    self._lease.release()
                is_final = isinstance(error, NotContinuedError | OtherSourceError)
                if report is None and (is_final or not (self._has_worked or isinstance(error, OUTAGES))):
                    raise
                failure, failed_s = error, began_s if failed_s is None else failed_s
                line = "%s has not been current for %.0f s: %s"
                self._rarely.log(None, logging.WARNING, line, self._history.address, monotonic() - failed_s, error)
                if not isinstance(error, IncompleteError):
                    # An attempt that reaches the store may send much before it fails again.
                    pause_s = every_s if isinstance(error, NoResponseError) else monotonic() - failed_s
                    pause_s = min(max(pause_s, 1), CHECK_S)
            if report is not None:
                report(began_s, failure)
            if self._has_worked:
                self._remove_or_warn()
            stop.wait(began_s + pause_s - monotonic())

    def _remove_or_warn(self) -> None:
        """A store that refuses deletions must not stop the points."""
        try:
            if (
                self._state is not None
                and self._lease.is_held(self._state.source)
                and monotonic() >= self._removal_due_s
            ):
                self.remove_expired()
        except StoreError as error:
            logger.warning("expired points are not removed, and deleted data stays in the store: %s", error)
            self._removal_due_s = monotonic() + REMOVAL_RETRY_S

    def make_point(self) -> None:
        """Writes no point if the source has not changed. Raises IncompleteError after it has written such a point."""
        is_unfinished = True
        while is_unfinished:
            try:
                is_unfinished = until_unchanged(self._attempt)
            except StoreFullError:
                self.remove_expired()
                is_unfinished = until_unchanged(self._attempt)
        self._has_worked = True
        if lagging := self._newest().lagging:
            raise IncompleteError(f"the newest point is incomplete: {lagging_text(lagging)}")

    def remove_expired(self) -> None:
        """A chain expires when the next one is older than the time to keep, so each moment in that time has a point.

        A wrong clock may have given a chain its time. So one from the future is ignored, and one from long ago counts
        only once those before it are as old.
        """
        state, now_ms = self._newest(), self._now_ms()
        self._note_time(now_ms, keep_ms := self._keep_ms or state.keep_ms)
        # After a gap the old points stay for a while, so that a wrong clock can be corrected first.
        is_in_doubt = 0 <= now_ms - self._current.gap_end_ms < CHAIN_PART * keep_ms
        oldest_ms = (self._current.gap_start_ms if is_in_doubt else now_ms) - keep_ms
        past = (each for each in state.chains if each.time_ms <= now_ms)
        old = list(takewhile(lambda each: each.time_ms <= oldest_ms, past))
        first = state.chains.index(old[-1]) if old else 0
        if first or (self._may_have_leftovers and state.chains):
            self._history.remove_before(state.chains[first], self._header.last_complete)
            self._state, self._may_have_leftovers = state._replace(chains=state.chains[first:]), False

    def _note_time(self, now_ms: int, keep_ms: int) -> None:
        last = self._current
        if last.time_ms and now_ms - last.time_ms > keep_ms / 2:
            last = last._replace(gap_start_ms=last.time_ms, gap_end_ms=now_ms)
        self._current = last._replace(time_ms=now_ms)

    # --- the store ---

    def _newest(self) -> State:
        self._state = self._state or self._load()
        return self._state

    def _load(self) -> State:
        """Finds the newest point that can be read."""
        history = self._history
        sequences = history.sequences()
        if not sequences:
            history.require_unused()
        # The first removal also takes the packs of failed attempts at the first point.
        self._audited_s, self._may_have_leftovers = -math.inf, not sequences
        self._header, state = Header(0, 0, 0, 0, 0), State("", DEFAULT_KEEP_MS, (), {}, {}, {})
        self._current = self._lease.read()
        self._sequence = max([*sequences[-1:], self._current.sequence])
        below = self._sequence + 1
        for sequence in reversed(sequences):
            try:
                if sequence < below:
                    self._header, state = history.read_state(sequence)
                    break
            except DamagedObjectError as error:
                logger.warning("%s, so the next point will not build on it", error)
                below = error.sequence
        self._note_partly_used(state, used_bytes(state.files.values()))
        return state

    def _note_partly_used(self, state: State, used: dict[str, int]) -> None:
        """Notes the times at which the packs were written that contain bytes of no file."""
        packs = state.packs.items()
        self._partly_used = {name: pack.written_ms for name, pack in packs if 0 < used.get(name, 0) < pack.size}

    def _audit(self, state: State) -> None:
        """A lifecycle rule, a slip or a bad disk may have taken objects on which all later points would depend."""
        history, sizes = self._history, self._history.pack_sizes()
        self._present = {name: size for name, size in sizes.items() if sequence_of(name) > self._sequence}
        chain = range(self._header.base, self._sequence + 1)
        self._has_whole_chain = self._header.sequence == self._sequence and {*chain} <= {*history.sequences()}
        self._note_lost(history.missing_packs(state, sizes), "missing or incomplete")
        if names := packs_to_read(state, self._current, now_ms := self._now_ms()):
            self._current = self._current._replace(audited_pack=names[-1], audited_ms=now_ms)
            if self._keeps_running:  # The points do not wait for the downloads.
                Call(lambda: self._read_packs(state, names))
            else:
                self._read_packs(state, names)
        self._audited_s = monotonic()

    def _read_packs(self, state: State, names: list[str]) -> None:
        download = Download(self._history, may_give_up=True)
        try:
            download.check(state, names, LEAST_BYTES)
        except StoreError as error:
            logger.warning("the audit of %s has not read all its packs: %s", self._history.address, error)
        self._note_lost(sorted({each.pack for each in download.damaged}), "damaged")

    def _note_lost(self, names: list[str], fault: str) -> None:
        newest = self._state.packs if self._state else {}
        if names := [name for name in names if name in newest and name not in self._lost_packs]:
            logger.warning("%s/%s/%s is %s, so it is sent again", self._history.address, DATA, names[0], fault)
            self._lost_packs.update(names)

    # --- one point ---

    def claim(self) -> str:
        """Returns the identity of the source, when the backup is its own. Raises OtherSourceError and InUseError."""
        old = self._newest()
        identity, holder = self._source.identify(old.source)
        if not self._lease.is_held(identity):
            self._lease.acquire(identity, holder, old.source, self._sequence, keeps_running=self._keeps_running)
        return identity

    def _attempt(self) -> bool:
        """True if the point was only a step of a long first copy."""
        identity, old = self.claim(), self._newest()
        if monotonic() - self._audited_s > AUDIT_S:
            self._audit(old)
        now_ms, keep_ms = self._now_ms(), self._keep_ms or old.keep_ms
        self._done_bytes = 0
        packer = Packer(self._history.store, self._sequence + 1, now_ms, self._present, self._advance)
        order = Order(
            address=self._history.address,
            old=old._replace(keep_ms=keep_ms),
            is_continued=old.source == identity,
            current_ms=self._header.time_ms
            if self._lease.current.sequence < self._sequence
            else self._lease.current.time_ms,
            has_complete_point=self._header.last_complete > 0,
            now_ms=now_ms,
            packer=packer,
            partly_used_packs={
                name for name, at in self._partly_used.items() if abs(now_ms - at) >= PACK_PART * keep_ms
            },
            lost_packs=(lost := old.packs.keys() & {*self._lost_packs.copy(), *old.lost_packs}),
            is_single_run=not self._is_following,
            expect=lambda size: setattr(self, "_expected_bytes", size),
        )
        try:
            captured = self._source.capture(order)
            packer.finish()
        except (KstoreError, OSError) as error:
            if not isinstance(error, NoResponseError):
                packer.remove_shared_packs()
            raise
        new = captured.state._replace(source=identity)
        if new.files != old.files or packer.packs or lost:
            packs, used = old.packs | packer.packs, used_bytes(new.files.values())
            new = new._replace(packs={name: packs[name] for name in (*used, *captured.prepared_packs)})
            new = new._replace(lost_packs=tuple(sorted(lost & used.keys())))
            self._commit(old, new, now_ms, packer.sent_bytes)
            self._note_partly_used(new, used)
        else:
            self._commit(old, new, now_ms, 0)
        self._confirm(now_ms, keep_ms)
        count = len(new.logs.keys() - {str(METADATA_PARTITION)})
        self.result = BackupResult(count, self.result.copied_bytes + packer.sent_bytes, captured.unchanged_bytes)
        return captured.is_unfinished

    def _advance(self, size: int) -> None:
        self._done_bytes += size
        if self._on_progress is not None:
            self._on_progress(self._done_bytes, max(self._done_bytes, self._expected_bytes))

    def _commit(self, old: State, new: State, now_ms: int, sent_bytes: int) -> None:
        length, is_changed = self._sequence - self._header.base, new != old
        is_old = bool(old.chains) and abs(now_ms - old.chains[-1].time_ms) >= CHAIN_PART * new.keep_ms
        is_full = not self._has_whole_chain or (new.keep_ms, new.source) != (old.keep_ms, old.source)
        # The times within a chain are in order, so a clock that was far ahead begins a new chain too.
        is_full |= (is_old and bool(length or is_changed)) or (
            is_changed and self._header.time_ms - now_ms >= new.keep_ms
        )
        if not (is_full or is_changed):
            return
        if not self._lease.is_held(new.source):
            self.claim()  # The point has taken so long that another source may have the backup by now.
        sequence, is_full = self._sequence + 1, is_full or length + 1 >= MAX_CHAIN_POINTS
        if is_full:
            new = new._replace(chains=(*new.chains, Chain(sequence, now_ms)))
        # `--at` needs times in order. A predecessor that is far ahead must not pass on its time, though.
        time_ms = self._header.time_ms + 1 if 0 < self._header.time_ms - now_ms < new.keep_ms else now_ms
        incomplete_points = sequence - self._header.last_complete if new.lagging else 0
        header = Header(sequence, new.chains[-1].base, time_ms, new.size, sent_bytes, 0, incomplete_points)
        self._state = None  # After an error it is unknown whether the store has the point.
        try:
            self._history.store.swap(point_key(sequence), encode_point(header, None if is_full else old, new), None)
        except SwapConflictError:
            raise ChangedError(f"another backup keeps writing {self._history.address}. {NEW_PREFIX}") from None
        self._state, self._header, self._sequence = new, header, sequence
        self._has_whole_chain, self._present = True, {}

    def _confirm(self, now_ms: int, keep_ms: int) -> None:
        """Tells monitors that the newest point is current."""
        self._note_time(now_ms, keep_ms)
        if is_due := monotonic() - self._checked_s >= CHECK_S:
            if self._history.is_missing(self._header.base):
                self._audited_s = -math.inf
                raise ChangedError(f"{self._history.address}/{point_key(self._header.base)} has been removed")
            self._checked_s = monotonic()
        self._lease.update(self._current._replace(sequence=self._sequence), at_once=is_due or not self._keeps_running)
