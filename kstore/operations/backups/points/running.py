"""Makes points, once or at an interval, and removes the expired ones.

A point's object is written last, and only if its sequence is free. So a killed run leaves only unused packs, and of two
runs one finds that it has to read the newest point again.
"""

import logging
import math
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from itertools import takewhile
from time import monotonic

from kstore._native.system_clock import SystemClock
from kstore.client.stores.store import NoResponseError, StoreBusyError, StoreError, StoreFullError, SwapConflictError
from kstore.cluster.metadata_log.metadata_load import read_image
from kstore.cluster.metadata_log.metadata_log import METADATA_PARTITION
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import BackupError, CorruptRecordError, KstoreError
from kstore.operations.backups.building import BackupResult, OnProgress
from kstore.operations.backups.pins import ChangedError, Pin, Pins, until_unchanged
from kstore.operations.backups.points.capture import Capture
from kstore.operations.backups.points.continuity import NEW_PREFIX, NotContinuedError, identity_of, keep_identity
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import (
    DATA,
    POINTS,
    Chain,
    Current,
    DamagedObjectError,
    Header,
    State,
    encode_point,
    point_key,
    sequence_of,
)
from kstore.operations.backups.points.packer import Packer
from kstore.operations.backups.points.tidying import partly_used
from kstore.operations.backups.source import Content, Source

logger = logging.getLogger(__name__)

DEFAULT_KEEP_MS = 86_400_000
# A restore reads all points of one chain.
MAX_CHAIN_POINTS = 500
# Fractions of the time to keep. A pack with deleted data is replaced after half that time, and a chain ends after a
# quarter. The chain then stays for the whole time, so the data is gone after 1.75 times that time.
PACK_PART, CHAIN_PART = 1 / 2, 1 / 4
CURRENT_S = 60
# At this interval the backup checks that the store still has all objects of the newest point.
AUDIT_S = 3600
REMOVAL_RETRY_S = 600
OUTAGES = (NoResponseError, StoreBusyError, StoreFullError)


class Run:
    """Its methods raise KstoreError and OSError."""

    def __init__(
        self, roots: Sequence[str], history: History, keep_ms: int | None, on_progress: OnProgress | None
    ) -> None:
        """Without `keep_ms` it keeps the points for as long as the last run did."""
        self._roots, self._history, self._keep_ms = roots, history, keep_ms
        self._on_progress = on_progress
        self._now_ms = SystemClock().now_ms
        self._rarely = RateLimitedLogger(logger, seconds=60)
        # The newest point. None if it has to be read from the store.
        self._state: State | None = None
        self._pins: dict[str, Pin] = {}
        self._checked_metadata: object = None
        self._confirmed_s = self._audited_s = self._removal_due_s = -math.inf
        self._may_have_leftovers = False
        self._current = Current()
        history.store.prepare()
        self.result = BackupResult(0, 0, 0)

    def follow(self, every_s: float, stop: threading.Event) -> None:
        """Until the first point, any error but an outage of the store ends it, because a mistake is likely."""
        failed_s, has_worked = None, False
        while not stop.is_set():
            began_s, pause_s = monotonic(), every_s
            try:
                self.make_point()
                has_worked = True
                if failed_s is not None:
                    logger.warning("%s is current again after %.0f s", self._history.address, monotonic() - failed_s)
                    self._rarely = RateLimitedLogger(logger, seconds=60)
                failed_s = None
            except (KstoreError, OSError) as error:
                if isinstance(error, NotContinuedError) or not (has_worked or isinstance(error, OUTAGES)):
                    raise
                failed_s = began_s if failed_s is None else failed_s
                line = "%s has not been current for %.0f s: %s"
                self._rarely.log(None, logging.WARNING, line, self._history.address, monotonic() - failed_s, error)
                # An attempt that reaches the store may send much before it fails again.
                pause_s = every_s if isinstance(error, NoResponseError) else monotonic() - failed_s
                pause_s = min(max(pause_s, 1), CURRENT_S)
            if has_worked:
                self._remove_or_warn()
            stop.wait(began_s + pause_s - monotonic())

    def _remove_or_warn(self) -> None:
        """A store that refuses deletions must not stop the points."""
        try:
            if self._state is not None and monotonic() >= self._removal_due_s:
                self.remove_expired()
        except StoreError as error:
            logger.warning("expired points are not removed, and deleted data stays in the store: %s", error)
            self._removal_due_s = monotonic() + REMOVAL_RETRY_S

    def make_point(self) -> None:
        """Writes no point if the source has not changed."""
        source = Source(self._roots)
        if self._state is None:
            keep_identity(source)
        try:
            until_unchanged(lambda: self._attempt(source))
        except StoreFullError:
            self.remove_expired()
            until_unchanged(lambda: self._attempt(source))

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
            self._history.remove_before(state.chains[first])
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
        if not sequences and (others := set(history.store.list_folders("")) - {POINTS, DATA}):
            raise BackupError(f"{history.address} contains {min(others)}, and is not a backup: name an unused prefix")
        # The first removal also takes the packs of failed attempts at the first point.
        self._audited_s, self._may_have_leftovers = -math.inf, not sequences
        self._header, state = Header(0, 0, 0, 0, 0), State("", DEFAULT_KEEP_MS, (), {}, {}, {})
        self._current = history.read_current()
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
        self._partly_used = partly_used(state.files, state.packs)
        return state

    def _audit(self, state: State) -> None:
        """A lifecycle rule or a slip may have removed objects, on which all later points would depend."""
        history, sizes = self._history, self._history.pack_sizes()
        self._missing_packs = history.missing_packs(state, sizes)
        self._present = {name: size for name, size in sizes.items() if sequence_of(name) > self._sequence}
        chain = range(self._header.base, self._sequence + 1)
        self._has_whole_chain = self._header.sequence == self._sequence and {*chain} <= {*history.sequences()}
        for name in self._missing_packs[:1]:
            logger.warning("%s/%s/%s is missing or incomplete, so it is sent again", history.address, DATA, name)
        self._audited_s = monotonic()

    # --- one point ---

    def _attempt(self, source: Source) -> None:
        old = self._newest()
        if monotonic() - self._audited_s > AUDIT_S:
            self._audit(old)
        now_ms = self._now_ms()
        with Pins((), self._pins) as pins:
            content = source.pin(pins)
            if old.source not in ("", identity := identity_of(source, content)):
                raise NotContinuedError(f"{self._history.address} is the backup of {old.source}, not of {identity}")
            self._check_complete(source, content)
            capture = Capture(content, old, self._history.address)
            keep_ms = self._keep_ms or old.keep_ms
            due = (name for name, at_ms in self._partly_used.items() if abs(now_ms - at_ms) >= PACK_PART * keep_ms)
            packer = Packer(self._history.store, self._sequence + 1, now_ms, self._present, self._progress(capture))
            try:
                new = capture.send(packer, {*due, *self._missing_packs})._replace(source=identity, keep_ms=keep_ms)
            except (KstoreError, OSError) as error:
                if not isinstance(error, NoResponseError):  # A lasting fault would otherwise fill the store.
                    with suppress(StoreError):
                        self._history.store.delete(packer.shared_keys)
                raise
        self._commit(old, new, now_ms, packer.sent_bytes)
        self._pins = {pin.path: pin for log in content.logs for pin in log.pins}
        count = sum(log.name != METADATA_PARTITION for log in content.logs)
        self.result = BackupResult(count, self.result.copied_bytes + packer.sent_bytes, capture.unchanged_bytes)

    def _check_complete(self, source: Source, content: Content) -> None:
        metadata = content.logs[0]
        version = [each.version for each in metadata.pins], [log.name for log in content.logs]
        if metadata.name == METADATA_PARTITION and version != self._checked_metadata:
            try:
                source.check_complete(content, read_image(metadata.path))
            except CorruptRecordError as error:  # The broker may be changing the log.
                raise ChangedError(str(error), patience_s=1) from error
            self._checked_metadata = version

    def _progress(self, capture: Capture) -> Callable[[int], None]:
        done = 0

        def advance(size: int) -> None:
            nonlocal done
            done += size
            if self._on_progress is not None:
                self._on_progress(done, max(done, capture.new_bytes))

        return advance

    def _commit(self, old: State, new: State, now_ms: int, sent_bytes: int) -> None:
        length, is_changed = self._sequence - self._header.base, new != old
        is_old = bool(old.chains) and abs(now_ms - old.chains[-1].time_ms) >= CHAIN_PART * new.keep_ms
        is_full = not self._has_whole_chain or new.keep_ms != old.keep_ms or (is_old and bool(length or is_changed))
        if is_full or is_changed:
            sequence, is_full = self._sequence + 1, is_full or length + 1 >= MAX_CHAIN_POINTS
            if is_full:
                new = new._replace(chains=(*new.chains, Chain(sequence, now_ms)))
            # `--at` needs times in order. A predecessor that is far ahead must not pass on its time, though.
            time_ms = self._header.time_ms + 1 if 0 < self._header.time_ms - now_ms < new.keep_ms else now_ms
            header = Header(sequence, new.chains[-1].base, time_ms, new.size, sent_bytes)
            self._state = None  # After an error it is unknown whether the store has the point.
            try:
                self._history.store.swap(point_key(sequence), encode_point(header, None if is_full else old, new), None)
            except SwapConflictError:
                raise ChangedError(f"another backup keeps writing {self._history.address}. {NEW_PREFIX}") from None
            self._state, self._header, self._sequence = new, header, sequence
            self._has_whole_chain, self._missing_packs, self._present = True, [], {}
            self._partly_used = partly_used(new.files, new.packs)
        self._note_time(now_ms, new.keep_ms)
        if monotonic() - self._confirmed_s >= CURRENT_S:
            if self._history.is_missing(self._header.base):
                self._audited_s = -math.inf
                raise ChangedError(f"{self._history.address}/{point_key(self._header.base)} has been removed")
            self._history.write_current(self._current._replace(sequence=self._sequence))
            self._confirmed_s = monotonic()
