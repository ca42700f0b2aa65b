"""The object `current`, which says who may add points, and shows that its backup is running (backup-format.md).

A running backup rewrites it whenever it has added no point for a few seconds. Another one does not compare clocks, but
watches whether this object changes, or a point is added.
"""

import math
import random
import threading
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from time import monotonic, sleep

from kstore.client.stores.store import StoreError, SwapConflictError
from kstore.errors import BackupError, KstoreError
from kstore.operations.backups.points.continuity import AFTER_RESTORE, NEW_PREFIX, OVER_THE_NETWORK, original_of
from kstore.operations.backups.points.history import History
from kstore.operations.backups.points.layout import Current

# Points at shorter intervals share one write.
SHORTEST_BEAT_S = 4.0
# The longest pause between two writes, unless the interval of the points is longer.
BEAT_S = 5.5
# It covers two writes, so one of them may fail.
WATCH_S, WATCH_PAUSE_S = 12.0, 0.25


class OtherSourceError(BackupError):
    """The backup belongs to another source. With `is_copy`, one of the two was restored from this backup."""

    def __init__(self, address: str, owner: str, identity: str) -> None:
        text = f"{address} is the backup of {owner}, not of {identity}"
        if OVER_THE_NETWORK in identity and OVER_THE_NETWORK not in owner:
            text = f"{address} is the backup of a standalone broker or a directory, which a cluster cannot continue"
        super().__init__(f"{text}. {NEW_PREFIX}")
        self.is_copy = original_of(owner) == original_of(identity) and AFTER_RESTORE in f"{owner} {identity}"


class InUseError(BackupError):
    """Another backup is running."""


class Lease:
    """Its methods raise BackupError and StoreError, and may be called by several threads."""

    def __init__(self, history: History) -> None:
        self._history = history
        self._lock = threading.RLock()
        self.current = Current()
        self._version: str | None = None
        self._written_s = -math.inf
        self._beat_s = BEAT_S
        # The source and the holder for which this object has acquired the lease.
        self._own: tuple[str, str] | None = None

    def read(self) -> Current:
        with self._lock:
            self.current, self._version = self._history.read_current_with_version()
            if self._own != (self.current.source, self.current.holder):
                self._own = None
            return self.current

    def watch(self, sequence: int) -> None:
        """Raises InUseError if `current` changes after `read`, or if a point follows the one with this sequence."""
        deadline = monotonic() + WATCH_S
        while self._history.read_current_with_version()[1] == self._version and self._history.is_missing(sequence + 1):
            if monotonic() > deadline:
                return
            sleep(WATCH_PAUSE_S)
        raise self._in_use()

    def refuse_slow_holder(self, newest_ms: int, now_ms: int) -> None:
        """A watch cannot see a backup with a long interval, so only the clock shows whether that one is overdue."""
        current = self.current
        left_ms = max(newest_ms, current.time_ms) + 2 * current.beat_ms - now_ms
        if current.holder and current.beat_ms > 1000 * BEAT_S and 0 < left_ms <= 3 * current.beat_ms:
            raise InUseError(f"{self._in_use()}, unless that adds no point for another {left_ms // 1000 + 1} s")

    def _in_use(self) -> InUseError:
        holder = self._history.read_current().holder
        return InUseError(f"{self._history.address} is in use by a running backup" + f" of {holder}" * bool(holder))

    def is_held(self, identity: str) -> bool:
        """False after a pause in which another source could have taken the lease."""
        return self._own is not None and self._own[0] == identity and monotonic() - self._written_s < 2 * self._beat_s

    def acquire(self, identity: str, holder: str, newest_source: str, sequence: int, *, keeps_running: bool) -> None:
        """`newest_source` and `sequence` are those of the newest point. A backup without points has no owner."""
        with self._lock:
            found = self.read()
            if newest_source and (owner := found.source or newest_source) != identity:
                raise OtherSourceError(self._history.address, owner, identity)
            if found.holder not in ("", holder):
                self.watch(sequence)
            self._own = identity, holder if keeps_running or found.holder == holder else ""
            self.write()

    def hand_over(self, identity: str, sequence: int) -> None:
        """Gives the backup to a restored directory, unless its source has returned since `watch`."""
        if not self._history.is_missing(sequence + 1):
            raise self._in_use()
        try:
            self._swap(identity, "")
        except SwapConflictError:
            if self.read().source != identity:  # The client may have repeated a write that had succeeded.
                raise self._in_use() from None

    def update(self, current: Current, *, at_once: bool) -> None:
        """A new point shows that the backup is running, so it saves a write."""
        with self._lock:
            has_new_point, self.current = current.sequence > self.current.sequence, current
            if at_once or (not has_new_point and monotonic() - self._written_s >= SHORTEST_BEAT_S):
                self.write()
            elif has_new_point and monotonic() - self._written_s < 2 * self._beat_s:
                self._written_s = monotonic()

    def write(self) -> None:
        """A conflict with another run of the same source is harmless. After any other one the lease is lost."""
        with self._lock:
            while (own := self._own) is not None:
                try:
                    return self._swap(*own)
                except SwapConflictError:
                    found, self._version = self._history.read_current_with_version()
                    if found.source not in ("", own[0]) or (own[1] and found.holder not in ("", own[1])):
                        self._own = None
                        if found.source != own[0]:
                            raise OtherSourceError(self._history.address, found.source, own[0]) from None
                        raise self._in_use() from None
                    self._own = own[0], own[1] or found.holder

    def _swap(self, source: str, holder: str) -> None:
        began_s = monotonic()
        current = self.current._replace(
            source=source, holder=holder, beat=random.getrandbits(48), beat_ms=round(1000 * self._beat_s)
        )
        self._version, self._written_s = self._history.swap_current(current, self._version), began_s

    def release(self) -> None:
        """A backup of the same source in another place then need not wait."""
        with self._lock:
            if self._own is not None:
                with suppress(StoreError):
                    self._swap(self._own[0], "")
                self._own = None

    @contextmanager
    def beating(self, every_s: float) -> Iterator[None]:
        """Writes in a thread if no point does. A lost lease is noticed by the next point."""
        self._beat_s, has_ended = max(BEAT_S, every_s + BEAT_S - 5), threading.Event()

        def beat() -> None:
            while not has_ended.wait(max(self._written_s + self._beat_s - monotonic(), 4 * WATCH_PAUSE_S)):
                if monotonic() - self._written_s >= self._beat_s:
                    with suppress(KstoreError):
                        self.write()

        threading.Thread(target=beat, name="kstore-backup-lease", daemon=True).start()
        try:
            yield
        finally:
            has_ended.set()
