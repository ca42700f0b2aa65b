"""Chooses how a log directory makes records durable: in rounds of its journal, or in rounds that sync the segments.

The journal needs one request to the disk for all logs, but writes each byte twice. The sync of a segment writes its
bytes once, but needs a request of its own, which costs a cloud volume as much as 40 KB. So syncs get their chance if
the disk is the limit, and most bytes belong to logs that have more than that in flight. Their price depends on the disk
and the file system, so they stay only while they keep up with the journal's rate. That also returns a steady load to
the journal, which serves it with less delay.

A mix of both ways is slower than either. So the choice holds for the whole directory, and changes only after several
rounds in a row have called for it.
"""

from collections.abc import Sequence

from kstore.log.storage.disk_space import KIB

# A round of the journal calls for syncs if two thirds of its bytes, and at least LARGE_ROUND_BYTES, are in large logs.
LARGE_LOG_BYTES, LARGE_ROUND_BYTES = 48 * KIB, 256 * KIB
# A round of syncs calls for the journal if its logs have fewer bytes on average, or if it is less than half as large.
MIN_AVERAGE_BYTES = 32 * KIB
# So many rounds in a row have to call for the other way. In a cluster, a few large rounds in a row come by chance.
VOTES_FOR_SYNCS, VOTES_FOR_JOURNAL = 8, 3
# The disk is the limit if the journal's rounds take this share of the time.
BUSY_SHARE = 0.6
# Syncs have to reach this share of the journal's best rate, because a burst of the disk makes that look higher.
RATE_SHARE = 0.85
# The pause after syncs have turned out too slow or too small, its limit, and its growth with each further failure.
FIRST_PAUSE_S, MAX_PAUSE_S, PAUSE_FACTOR = 2, 60, 4
# A write of the journal is slow if it takes longer than with this latency and rate. Compression is faster than that.
SLOW_LATENCY_S, SLOW_BYTES_PER_S = 0.001, 160e6
# A slow write adds SLOW_POINTS, and any other takes one away. So compression continues although it makes writes fast.
SLOW_POINTS, COMPRESSING_POINTS, MAX_POINTS = 8, 32, 96


class Stretch:
    """The bytes that have become durable since `began_s`, and the time that the journal has spent on the disk."""

    def __init__(self, began_s: float) -> None:
        self.began_s, self.size, self.journal_s = began_s, 0, 0.0

    def lasting_rate(self, now_s: float) -> float:
        """The segments need the disk for as long as the journal did, even if that is put off."""
        return self.size / max(now_s - self.began_s, 2 * self.journal_s, 1e-6)


class FlushChoice:
    def __init__(self) -> None:
        self.writes_once = False
        # The rounds in a row that have called for the other way.
        self._votes = 0
        self._stretch = Stretch(0)
        # True if the journal's last round has called for syncs.
        self._has_large_logs = False
        # It rises while the journal's writes are slow.
        self._points = 0
        # The journal's best rate since syncs had their last chance.
        self._journal_rate = 0.0
        # The bytes by which syncs have fallen behind that rate, and their limit: twice the voting rounds.
        self._behind_bytes = self._allowed_bytes = 0.0
        self._sync_rounds, self._last_end_s = 0, 0.0
        self._next_chance_s, self._pause_s = 0.0, FIRST_PAUSE_S

    @property
    def compresses(self) -> bool:
        """True if the disk is slow, and the logs are too small for syncs. Compression would distort their vote."""
        return self._points >= COMPRESSING_POINTS and not (self.writes_once or self._has_large_logs)

    def on_journal_write(self, size: int, seconds: float) -> None:
        is_slow = seconds > SLOW_LATENCY_S + size / SLOW_BYTES_PER_S
        self._points = min(self._points + SLOW_POINTS, MAX_POINTS) if is_slow else max(self._points - 1, 0)

    def on_journal_round(self, size: int, in_flight_bytes: Sequence[int], seconds: float, now_s: float) -> None:
        """`in_flight_bytes` has the bytes of each of its logs, including those that have arrived since it began.

        The caller leaves out small rounds, so that those of a small producer do not interrupt the vote.
        """
        large_bytes = sum(each for each in in_flight_bytes if each >= LARGE_LOG_BYTES)
        self._has_large_logs = large_bytes >= max(LARGE_ROUND_BYTES, sum(in_flight_bytes) * 2 // 3)
        if self.writes_once:
            return
        self._votes = self._votes + 1 if self._has_large_logs else 0
        if self._votes <= 1:
            self._stretch = Stretch(now_s - seconds)
        stretch = self._stretch
        stretch.size += size
        stretch.journal_s += seconds
        if self._votes == VOTES_FOR_SYNCS:
            self._journal_rate = max(self._journal_rate, stretch.lasting_rate(now_s))
            is_disk_busy = stretch.journal_s >= BUSY_SHARE * (now_s - stretch.began_s)
            self.writes_once = is_disk_busy and now_s >= self._next_chance_s
            self._behind_bytes, self._allowed_bytes = 0, 2 * stretch.size
            self._votes, self._sync_rounds, self._last_end_s, self._stretch = 0, 0, now_s, Stretch(now_s)

    def on_sync_round(self, logs: int, size: int, in_flight_bytes: int, now_s: float) -> None:
        """The round may have no logs, if all were so small that they have joined the journal."""
        if not self.writes_once:
            self._stretch.size += size
            return
        # One round counts with at most its size, so that neither a pause of the disk nor one of the load decides.
        lacking_bytes = min((now_s - self._last_end_s) * RATE_SHARE * self._journal_rate - size, size)
        self._behind_bytes = max(0, self._behind_bytes + lacking_bytes)
        self._sync_rounds, self._last_end_s = self._sync_rounds + 1, now_s
        is_small = in_flight_bytes < max(logs * MIN_AVERAGE_BYTES, LARGE_ROUND_BYTES // 2)
        self._votes = self._votes + 1 if is_small else 0
        if self._behind_bytes > self._allowed_bytes:
            self._return_to_journal(now_s, has_failed=True)
        elif self._votes >= VOTES_FOR_JOURNAL:
            self._return_to_journal(now_s, has_failed=self._sync_rounds < VOTES_FOR_SYNCS)

    def _return_to_journal(self, now_s: float, *, has_failed: bool) -> None:
        if not has_failed or now_s > self._next_chance_s + MAX_PAUSE_S:
            self._pause_s = FIRST_PAUSE_S
        if has_failed:
            self._next_chance_s = now_s + self._pause_s
            self._pause_s = min(PAUSE_FACTOR * self._pause_s, MAX_PAUSE_S)
        self.writes_once, self._votes, self._journal_rate = False, 0, 0
