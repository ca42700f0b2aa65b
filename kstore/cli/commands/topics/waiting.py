"""Waits for the end of moves, and shows their progress: as a bar on a terminal, and as plain lines in a pipe."""

import sys
import time
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from typing import NamedTuple, TypeVar

from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.refusals import DeniedError
from kstore.cli.clients.survey import Survey
from kstore.cli.commands.topics import log_dirs
from kstore.cli.commands.topics.log_dirs import DirectoryMove
from kstore.cli.figures.disks import read_disks
from kstore.cli.figures.moves import copy_progress, list_moves
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text
from kstore.cli.terminal.places import Key
from kstore.cli.terminal.progress import Progress
from kstore.model import JsonObject

POLL_S = 0.2
MEASURE_S = 1.0
PLAIN_LINE_S = 10.0
# A short step gets so long, which is enough for a new controller to take over.
FAILOVER_S = 60
# The brokers spend at most this share of their time on the questions of this command.
BUSY_SHARE = 0.2

Value = TypeVar("Value")


class Deadline(NamedTuple):
    """The limit of --wait, which all steps of a command share."""

    seconds: float
    end_s: float

    @classmethod
    def after(cls, seconds: float) -> "Deadline":
        return cls(seconds, time.monotonic() + seconds)

    def with_failover(self) -> "Deadline":
        """The same, or a later one that leaves the time for a failover."""
        return self._replace(end_s=max(self.end_s, time.monotonic() + FAILOVER_S))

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
                raise CommandError(f"not finished after {self.seconds:g} s: {obstacle}")
            time.sleep(min(pause_s, left_s, PLAIN_LINE_S))


def through_failover(step: Callable[[], Value]) -> Value:
    """Repeats a step that fails, for example because the controller changes. Raises CommandError."""
    results: list[Value] = []
    Deadline.after(FAILOVER_S).wait_until(lambda: results.append(step()))
    return results[0]


def wait_for_moves(
    client: ClusterClient,
    targets: Mapping[Key, Sequence[int]],
    deadline: Deadline,
    directories: Sequence[DirectoryMove] = (),
) -> None:
    """Returns when the controller has finished the moves. Raises CommandError at the deadline."""
    meter = _Meter(client, len(targets))

    def find_obstacle() -> str | None:
        rows = [row for row in list_moves(client) if (row["topic"], row["partition"]) in targets]
        left = {(row["topic"], row["partition"]) for row in rows}
        left |= {each.key for each in log_dirs.unfinished_moves(client, directories)}
        if not left:
            return None
        meter.show(rows, len(left))
        laggards = _laggards(client, rows) if time.monotonic() >= deadline.end_s else ""
        return f"{count_text(len(left), 'partition')} still being moved; see `kstore topics reassign --list`{laggards}"

    try:
        deadline.wait_until(find_obstacle)
    finally:
        meter.progress.clear()
    if targets:
        print(f"done: {count_text(len(targets), 'partition')} moved", file=sys.stderr)


def _laggards(client: ClusterClient, rows: Sequence[JsonObject]) -> str:
    partitions, found = Survey(client).partitions, set[int]()
    for row in rows:
        if (partition := partitions.get((row["topic"], row["partition"]))) is not None:
            found |= set(row["replicas"]) - {*row["removing"], *partition.isr}
    return f". Brokers that are not in sync: {', '.join(map(str, sorted(found)))}" if found else ""


class _Meter:
    def __init__(self, client: ClusterClient, partitions: int) -> None:
        self._client = client
        self._partitions = partitions
        self.progress = Progress("copying", 0, has_bar=True)
        # The bytes that each partition has to copy, including the moves that have ended.
        self._sizes: dict[Key, int] = {}
        self._due_s = 0.0

    def show(self, rows: Sequence[JsonObject], left: int) -> None:
        progress = self.progress
        if time.monotonic() < self._due_s:
            return
        self._due_s = time.monotonic() + (MEASURE_S if progress.is_enabled else PLAIN_LINE_S)
        with suppress(CommandError):  # Missing sizes must not end the wait.
            self._measure(rows)
        moved = f"{self._partitions - left} of {count_text(self._partitions, 'partition')} moved"
        if progress.is_enabled:
            progress.advance(0, moved)
        else:
            print(f"{progress.plain_line()}; {moved}", file=sys.stderr, flush=True)

    def _measure(self, rows: Sequence[JsonObject]) -> None:
        disks, is_first = read_disks(Survey(self._client, [])), not self._sizes
        missing = 0
        for row in rows:
            key = (row["topic"], row["partition"])
            found = copy_progress(key, row["adding"], disks)
            self._sizes[key] = found["total"]
            missing += found["total"] - found["copied"]
        self.progress.total = sum(self._sizes.values())
        self.progress.done = self.progress.total - missing
        if is_first:
            self.progress.restart_rate()  # An earlier run may have copied a part already.
