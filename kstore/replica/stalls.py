"""Decides when a disk hangs, when its broker leaves the cluster or an ISR, and when it returns.

Time is a count of the watchdog's ticks, because a paused process must not look like a hung disk. Kafka has none of
these rules (hang-detection, hang-leave, hang-handover and hang-return).
"""

from collections.abc import Iterable, Sequence, Set
from typing import NamedTuple

TICK_MS = 500
# A disk is probed after waits of this length. A probe is quick if it takes less.
PROBE_MS = 1000
HANG_MS = 5000
# A probe proves for this long that its disk works.
PROOF_MS = 3000
# The event loop counts as stuck after this time, if a disk hangs.
BLOCKED_MS = 2000
# One call of this length is a hang even if all probes are quick. The file may be on another disk.
ASLEEP_MS = 10_000
# A handover that takes longer waits for the disk itself.
HANDOVER_MS = 4000
FIRST_PROBATION_MS, MAX_PROBATION_MS = 10_000, 160_000
# A hang after this much time without a stall is no relapse.
RELAPSE_MS = 600_000
# A late loop with more CPU time in a tick is busy, and not blocked.
BUSY_NS = TICK_MS * 1_000_000 // 20


class LoopState:
    """`blocked_ms` is the time without a turn and almost without CPU time, and `asleep_ms` that without any."""

    def __init__(self) -> None:
        self.blocked_ms = self.asleep_ms = 0
        self._turns = self._cpu_ns = -1

    def on_tick(self, turns: int, cpu_ns: int) -> None:
        is_blocked = turns == self._turns and cpu_ns - self._cpu_ns < BUSY_NS
        self.blocked_ms = self.blocked_ms + TICK_MS if is_blocked else 0
        self.asleep_ms = self.asleep_ms + TICK_MS if is_blocked and cpu_ns == self._cpu_ns else 0
        self._turns, self._cpu_ns = turns, cpu_ns

    @property
    def is_stuck(self) -> bool:
        return self.blocked_ms >= BLOCKED_MS


class DiskState:
    """One log directory. It is *stalled* from the start of a hang until the end of its probation."""

    def __init__(self) -> None:
        self.is_hung = self.is_stalled = False
        # The time since the requests of the last stall began to wait.
        self.stalled_ms = 0
        # The time that requests or the loop have waited since the last probe has ended.
        self._waited_ms = 0
        # The age of the running probe.
        self._probe_ms: int | None = None
        self._since_probe_ms = PROOF_MS
        # The time of quick probes during a stall, and the time since its end after it.
        self._calm_ms = RELAPSE_MS
        self._probation_ms = FIRST_PROBATION_MS

    @property
    def is_slow(self) -> bool:
        return self.is_hung or (self._probe_ms or 0) >= PROBE_MS

    @property
    def is_proven(self) -> bool:
        return self._since_probe_ms < PROOF_MS and not self.is_hung

    def should_probe(self, *, is_asked: bool = False) -> bool:
        """`is_asked`: another broker wants to know whether this one could take its place."""
        return self._probe_ms is None and (is_asked or self.is_stalled or self._waited_ms >= PROBE_MS)

    def on_probe_started(self) -> None:
        self._probe_ms = 0

    def on_probe_ended(self) -> None:
        self._probe_ms, self._waited_ms = None, 0
        self._since_probe_ms = 0

    def on_tick(self, loop: LoopState, *, has_waiters: bool, is_needed: bool) -> None:
        if has_waiters or loop.blocked_ms:
            self._waited_ms += TICK_MS
        elif self._probe_ms is None:
            self._waited_ms = 0
        self._since_probe_ms += TICK_MS
        if self._probe_ms is not None:
            self._probe_ms += TICK_MS
        self.is_hung = self._waited_ms >= HANG_MS or loop.asleep_ms >= ASLEEP_MS
        if self.is_hung and not self.is_stalled:
            self._begin_stall()
        else:
            self.stalled_ms += TICK_MS
        self._calm_ms += TICK_MS
        if self.is_stalled and (self.is_slow or loop.is_stuck):
            self._calm_ms = 0
        elif self.is_stalled and (is_needed or self._calm_ms >= self._probation_ms):
            self.is_stalled, self._calm_ms = False, 0

    def _begin_stall(self) -> None:
        is_relapse = self._calm_ms < RELAPSE_MS
        self._probation_ms = min(2 * self._probation_ms, MAX_PROBATION_MS) if is_relapse else FIRST_PROBATION_MS
        self.is_stalled, self.stalled_ms = True, HANG_MS


class Standing(NamedTuple):
    """A replica of this broker in its partition. `others` are the other ISR members."""

    others: Set[int]
    is_in_isr: bool
    has_leader: bool
    min_isr: int
    allows_unclean: bool
    is_on_hung_disk: bool

    def can_be_spared(self, responsive: Set[int]) -> bool:
        return self.has_leader and len(self.others & responsive) >= self.min_isr


def should_hand_over(replica: Standing, responsive: Set[int]) -> bool:
    return replica.is_on_hung_disk and replica.is_in_isr and replica.can_be_spared(responsive)


def should_leave(replicas: Sequence[Standing], responsive: Set[int], *, is_loop_stuck: bool) -> bool:
    """True if the broker as a whole should leave the cluster."""
    last = [each for each in replicas if each.is_in_isr and responsive.isdisjoint(each.others)]
    if any(each.allows_unclean for each in last):
        return False
    if not is_loop_stuck and not all(each.is_on_hung_disk for each in last):
        return False  # This broker still serves a partition that no other one can lead.
    return any(each.others & responsive for each in replicas)


def is_any_needed(replicas: Iterable[Standing], responsive: Set[int]) -> bool:
    return not all(each.can_be_spared(responsive) for each in replicas)
