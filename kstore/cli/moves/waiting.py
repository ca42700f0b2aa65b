"""Waits for the end of moves, and shows their progress: as a bar on a terminal, and as plain lines in a pipe."""

import math
import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple

from kstore.cli.clients.options import DEFAULT_TIMEOUT
from kstore.cli.clients.pool import Pool
from kstore.cli.clients.refusals import DeniedError
from kstore.cli.clients.survey import OPTIONAL_TIMEOUT_S, Survey
from kstore.cli.inspection.moves import Move, copy_progress, list_moves
from kstore.cli.moves import log_dirs
from kstore.cli.moves.log_dirs import DirectoryMove
from kstore.cli.moves.stalls import Causes, Pace
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, some_of, warn
from kstore.cli.terminal.places import Key
from kstore.cli.terminal.progress import Progress, duration_text

POLL_S = 0.2
MEASURE_S = 1.0
PLAIN_LINE_S = 10.0
# A short step gets so long, which is enough for a new controller to take over.
FAILOVER_S = 60
# A short step gets so long even if --wait has run out, because brokers learn of each change with a delay.
GRACE_S = 3
# A move counts as cancelled if the metadata lacks its new replicas so long after its end.
METADATA_LAG_S = 10
SLOW_COPY = "the new replicas fetch nothing, or less than producers write. Check the network and the brokers' output"
# The brokers spend at most this share of their time on the questions of this command.
BUSY_SHARE = 0.2


class Deadline(NamedTuple):
    """The limit of --wait, which all steps of a command share."""

    seconds: float
    end_s: float

    @classmethod
    def after(cls, seconds: float | None) -> Deadline:
        seconds = math.inf if seconds is None else seconds
        return cls(seconds, time.monotonic() + seconds)

    @property
    def has_passed(self) -> bool:
        return time.monotonic() >= self.end_s

    def with_grace(self) -> Deadline:
        return self._replace(end_s=max(self.end_s, time.monotonic() + GRACE_S))

    def for_step(self, seconds: float) -> Deadline:
        return min(self.with_grace(), self.after(seconds), key=lambda each: each.end_s)

    def error(self, obstacle: str) -> CommandError:
        return CommandError(f"not finished after {self.seconds:g} s: {obstacle}")

    def retry[Value](self, step: Callable[[], Value]) -> Value:
        """Repeats a short step that fails, for example because the controller changes. Raises CommandError."""
        results: list[Value] = []
        self.for_step(FAILOVER_S).wait_until(lambda: results.append(step()))
        return results[0]

    def wait_until(self, find_obstacle: Callable[[], str | None]) -> None:
        """Asks until there is no obstacle. Raises CommandError with the last one when the time is over.

        An error counts as an obstacle, because a broker or the controller may be away for a while.
        """
        while True:
            began_s = time.monotonic()
            try:
                obstacle = find_obstacle()
                pause_s = max(POLL_S, (time.monotonic() - began_s) / BUSY_SHARE)
            except DeniedError:
                raise
            except CommandError as error:
                obstacle, pause_s = str(error), POLL_S
            if obstacle is None:
                return
            if (left_s := self.end_s - time.monotonic()) <= 0:
                raise self.error(obstacle)
            time.sleep(min(pause_s, left_s, PLAIN_LINE_S))


def wait_for_moves(
    before: Survey, targets: Mapping[Key, Sequence[int]], deadline: Deadline, directories: Sequence[DirectoryMove] = ()
) -> None:
    """Returns when the partitions are at their targets, or were deleted since `before`. Raises CommandError."""
    pool, meter = before.pool, _Meter(before.pool, len(targets))

    def find_obstacle() -> str | None:
        moves = {key: move for key, move in list_moves(pool).items() if key in targets}
        if not (left := {*moves, *(each.key for each in log_dirs.unfinished_moves(pool, directories))}):
            return None
        if deadline.has_passed and pool.timeout is DEFAULT_TIMEOUT:
            pool.timeout = OPTIONAL_TIMEOUT_S  # A silent broker must not delay the exit for long.
        meter.show(moves, len(left), deadline.has_passed)
        text = f"{count_text(len(left), 'partition')} still being moved; see `kstore topics reassign --list`"
        return text + (_laggards(Survey(pool), moves) if deadline.has_passed else "")

    try:
        deadline.wait_until(find_obstacle)
    finally:
        meter.progress.clear()
    if targets:
        _check_replicas(before, targets, deadline)
        print(f"done: {count_text(len(targets), 'partition')} moved", file=sys.stderr)


def _check_replicas(before: Survey, targets: Mapping[Key, Sequence[int]], deadline: Deadline) -> None:
    """Waits until the metadata shows the result of the moves. Raises CommandError if it shows other replicas."""
    short, long = deadline.for_step(METADATA_LAG_S), deadline.for_step(FAILOVER_S)
    while True:
        now = deadline.retry(lambda: Survey(before.pool))
        kept = [key for key in targets if key in now.partitions and now.topic_ids[key[0]] == before.topic_ids[key[0]]]
        if not (other := [f"{key[0]}-{key[1]}" for key in kept if now.partitions[key].replicas != targets[key]]):
            return
        # Metadata that still shows the moves is only late, for example because the controller has changed.
        shows_moves = all(set(targets[key]) <= set(now.partitions[key].replicas) for key in kept)
        if (long if shows_moves else short).has_passed:
            raise CommandError(f"another command has cancelled or replaced the moves of {some_of(other)}")
        time.sleep(POLL_S)


def _laggards(survey: Survey, moves: Mapping[Key, Move]) -> str:
    found = set[int]()
    for key in moves.keys() & survey.partitions.keys():
        found |= set(moves[key].target) - set(survey.partitions[key].isr)
    return f". Brokers that are not in sync: {', '.join(map(str, sorted(found)))}" if found else ""


class _Meter:
    def __init__(self, pool: Pool, partitions: int) -> None:
        self._pool = pool
        self._partitions = partitions
        self.progress = Progress("copying", 0, has_bar=True)
        # The bytes that each partition has to copy, including the moves that have ended.
        self._sizes: dict[Key, int] = {}
        self._pace = Pace()
        self._cause = ""
        self._began_s = self._due_s = time.monotonic()

    def show(self, moves: Mapping[Key, Move], left: int, is_last: bool) -> None:
        progress = self.progress
        if time.monotonic() < self._due_s and not is_last:
            return
        with suppress(CommandError):  # Missing sizes must not end the wait.
            self._measure(moves, causes := Causes(Survey(self._pool)))
            # A new replica needs a moment to start, which is not an obstacle.
            if moves and (is_last or time.monotonic() - self._began_s > GRACE_S):
                self._explain(moves, causes, is_last)
        self._due_s = time.monotonic() + (MEASURE_S if progress.is_enabled else PLAIN_LINE_S)
        moved = f"{self._partitions - left} of {count_text(self._partitions, 'partition')} moved"
        if progress.is_enabled:
            progress.advance(0, moved)
        else:
            print(f"{progress.plain_line()}; {moved}", file=sys.stderr, flush=True)

    def _measure(self, moves: Mapping[Key, Move], causes: Causes) -> None:
        is_first, missing = not self._sizes, 0
        for key, move in moves.items():
            found = copy_progress(causes.survey, key, move.adding, causes.disks)
            self._sizes[key] = found["total"] or self._sizes.get(key, 0)
            missing += self._sizes[key] - found["copied"]
        self.progress.total = sum(self._sizes.values())
        self.progress.done = self.progress.total - missing
        self._pace.add(time.monotonic(), missing)
        self.progress.outlook = f"{duration_text(self._pace.left_s)} left" if self._pace.left_s else ""
        if is_first:
            self.progress.restart_rate()  # An earlier run may have copied a part already.

    def _explain(self, moves: Mapping[Key, Move], causes: Causes, is_last: bool) -> None:
        """Prints the cause on a line of its own, because it would not fit next to the bar."""
        if cause := causes.obstacles(moves):
            self.progress.outlook = "waiting"
        elif self._pace.is_stalled:
            self.progress.outlook, cause = "no progress", causes.throttle(moves) or SLOW_COPY
        elif is_last:
            cause = causes.throttle(moves)
        if cause and cause != self._cause:
            self._cause = cause
            self.progress.clear()
            warn(f"moves are held up: {cause}")
