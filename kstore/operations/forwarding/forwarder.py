"""Reads the position at the destination, sends transactions, and begins again after any error.

A new producer first ends the open transaction of the one before it. The position that it then reads is exactly the end
of the committed records, whatever has become of that transaction (KIP-98).
"""

import logging
import math
import threading
from collections.abc import Callable
from contextlib import closing, suppress
from time import monotonic
from typing import NamedTuple

from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ForwardError
from kstore.operations.forwarding.clients import (
    STEP_S,
    AttemptFailedError,
    ClientConfig,
    Clients,
    SetupError,
    StoppedError,
)
from kstore.operations.forwarding.destination import Destination, ExpiredError, LossError, RefusedError
from kstore.operations.forwarding.origin import Origin, Portion, reset_advice
from kstore.operations.forwarding.pace import Pace
from kstore.operations.forwarding.position import Position

CONNECT_S = 120
# A new connection reads the topic's settings again, and notices a loss at the destination while the log is idle.
RENEWAL_S = 3600
# While the forwarder keeps up, new records wait so long for others to share their transaction.
LINGER_S = 0.5
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.1, 10
# Shorter failures are ordinary, for example while a new topic gets its leader.
QUIET_S = 3
TIME_TO_REACT_MS = 300_000


class Route(NamedTuple):
    config: ClientConfig
    topic: str
    transactional_id: str

    def __str__(self) -> str:
        return f"the topic {self.topic} at {self.config['bootstrap.servers']}"


class Forwarder:
    """Its methods raise KstoreError and OSError."""

    def __init__(self, origin: Origin, route: Route, stop: threading.Event, timeout_s: float | None) -> None:
        self._origin = origin
        self._route = route
        self._stop = stop
        self._timeout_s = math.inf if timeout_s is None else timeout_s
        self._pace = Pace()
        self._rarely = RateLimitedLogger(logging.getLogger(__name__), seconds=600)
        self._has_connected = False
        self._working_s = monotonic()
        self.sent = 0

    def run(self, until: int | None) -> None:
        self._origin.begin()
        self._repeat(lambda destination: self._follow(destination, until))

    def reset(self, offset: int) -> None:
        nothing = Portion([], self._origin.place_at(offset), 0, is_full=False)

        def store(destination: Destination) -> bool:
            destination.send(nothing, Position(self._origin.log_id, nothing.place, restore_id=self._origin.restore_id))
            self._origin.reset(offset)
            return True

        self._repeat(store)

    def _repeat(self, work: Callable[[Destination], bool]) -> None:
        """`work` returns False if it needs a new connection."""
        with suppress(StoppedError):
            while not self._stop.is_set():
                try:
                    if self._attempt(work):
                        return
                except AttemptFailedError as error:
                    self._on_failure(error)

    def _attempt(self, work: Callable[[Destination], bool]) -> bool:
        config, topic, transactional_id = self._route
        clients = Clients(config, self._stop, self._on_delay)
        clients.allow(min(CONNECT_S, self._timeout_s))
        with closing(Destination(clients, topic, transactional_id)) as destination:
            destination.open(self._pace.timeout_s)
            if self._origin.is_served_as(destination.cluster_id, topic):
                raise ForwardError(f"{self._origin.path} is a part of {self._route}: name another broker or topic")
            self._has_connected = True
            return work(destination)

    def _on_failure(self, error: AttemptFailedError) -> None:
        failing_s = monotonic() - self._working_s
        if failing_s >= self._timeout_s or (isinstance(error, SetupError) and not self._has_connected):
            raise ForwardError(f"cannot forward to {self._route}: {error}") from None
        self._on_delay(str(error))
        self._stop.wait(max(FIRST_PAUSE_S, min(failing_s / 4, LONGEST_PAUSE_S)))

    def _on_delay(self, reason: str) -> None:
        if monotonic() - self._working_s > QUIET_S:
            line = "%s: records are waiting for %s: %s"
            self._rarely.log(None, logging.WARNING, line, self._origin.path, self._route, reason)

    def _follow(self, destination: Destination, until: int | None) -> bool:
        origin, pace, renewal_s = self._origin, self._pace, monotonic() + RENEWAL_S
        try:
            position = origin.resume(destination.read_position(), str(self._route))
            while not self._stop.is_set() and (until is None or position.place.offset < until):
                is_stale = monotonic() > renewal_s or destination.timeout_s != pace.timeout_s
                if is_stale or destination.is_disturbed() or origin.offset != position.place.offset:
                    return False
                if (portion := origin.read(pace.max_bytes, pace.max_records)) is None:
                    self._wait(until)
                    continue
                position = self._send(destination, portion, position)
                if not portion.is_full and until is None:
                    self._stop.wait(LINGER_S)
        except LossError as error:
            advice = reset_advice(origin.start_offset, "send again what the log still has, which can repeat records")
            raise ForwardError(
                f"{self._route} has lost records: {error}. {advice}. To accept the loss, reset to {origin.offset}"
            ) from None
        except RefusedError:
            return False
        return True

    def _wait(self, until: int | None) -> None:
        if until is None:
            self._working_s = monotonic()
        elif monotonic() - self._working_s >= self._timeout_s:
            raise ForwardError(f"{self._origin.path} has an open transaction at offset {self._origin.offset}")
        self._origin.wait(STEP_S)

    def _send(self, destination: Destination, portion: Portion, position: Position) -> Position:
        began_s = monotonic()
        try:
            position = destination.send(portion, position)
        except AttemptFailedError:
            self._pace.on_failure(portion, monotonic() - began_s)
            if self._pace.timeout_s > destination.timeout_s:  # A large record gets its longer attempt.
                self._working_s = monotonic()
            raise
        except RefusedError as error:
            if len(portion.records) > 1:
                self._pace.on_refusal(portion)
                raise
            offset = portion.place.offset - 1 if not portion.records else portion.records[0].offset
            advice = reset_advice(offset + 1, "skip the record")
            if isinstance(error, ExpiredError):
                following = self._origin.first_since(error.oldest_kept_ms + TIME_TO_REACT_MS)
                advice = reset_advice(max(offset + 1, following), "skip the records that are about to expire")
            raise ForwardError(
                f"{self._route} does not take the record at offset {offset} of {self._origin.path}: {error}. Change"
                f" the topic's settings, and start again. {advice}"
            ) from None
        self._working_s = monotonic()
        self._pace.on_commit(portion, self._working_s - began_s)
        self._origin.commit(position.place)
        self.sent += len(portion.records)
        return position
