"""Reads the position at the destination, sends transactions, and begins again after any error.

A new producer first ends the open transaction of the one before it. The position that it then reads is exactly the end
of the committed records, whatever has become of that transaction (KIP-98).
"""

import logging
import math
import threading
from collections.abc import Callable, Sequence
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
from kstore.operations.forwarding.destination import Destination, LossError, RefusedError, ThrottledError
from kstore.operations.forwarding.origin import Origin, Portion, reset_advice
from kstore.operations.forwarding.pace import Pace
from kstore.operations.forwarding.position import Position, transactional_id_of

CONNECT_S = 120
# A new connection reads the topic's settings again, and notices a loss at the destination while the log is idle.
RENEWAL_S = 3600
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.1, 10
# Shorter failures are ordinary, for example while a new topic gets its leader.
QUIET_S = 3


class Route(NamedTuple):
    config: ClientConfig
    topic: str
    # None for the id of the sender.
    name: str | None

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
        # The brokers that the destination has named last. A new attempt needs them if the first address has failed.
        self._brokers: Sequence[str] = ()
        self._paused_until_s = 0.0
        self._working_s = monotonic()
        self.sent = 0

    def run(self, until: int | None, every_s: float) -> None:
        self._origin.begin()
        self._repeat(lambda destination: self._follow(destination, until, every_s))

    def reset(self, offset: int) -> None:
        origin = self._origin
        nothing = Portion([], origin.place_at(offset), 0, is_full=False)

        def store(destination: Destination) -> bool:
            if self._route.name is None and self._belongs_to_other_copy(destination):
                origin.become_new_sender()
                return False
            origin.note_sending(nothing.place)
            destination.send(nothing, Position(origin.sender_id, nothing.place))
            origin.reset(offset)
            return True

        self._repeat(store)

    def _belongs_to_other_copy(self, destination: Destination) -> bool:
        """True if a clone may still need the position. One that cannot be read is replaced, as the user has asked."""
        with suppress(ForwardError):
            return (position := destination.read_position()) is not None and self._origin.is_foreign(position)
        return False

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
        config, topic, name = self._route
        transactional_id = transactional_id_of(name or self._origin.sender_id, topic)
        clients = Clients(config, self._brokers, self._stop, self._on_delay)
        clients.allow(min(CONNECT_S, self._timeout_s))
        with closing(Destination(clients, topic, transactional_id)) as destination:
            destination.open(self._pace.timeout_s)
            if self._origin.is_served_as(destination.cluster_id, topic):
                raise ForwardError(f"{self._origin.path} is a part of {self._route}: name another broker or topic")
            self._has_connected, self._brokers = True, destination.brokers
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

    def _follow(self, destination: Destination, until: int | None, every_s: float) -> bool:
        origin, pace, renewal_s = self._origin, self._pace, monotonic() + RENEWAL_S
        try:
            found = destination.read_position()
            destination.check_losses(found)
            position = origin.resume(found, str(self._route), is_named=self._route.name is not None)
            while (until is None or position.place.offset < until) and self._pause():
                is_stale = monotonic() > renewal_s or destination.timeout_s != pace.timeout_s
                if is_stale or destination.is_disturbed() or origin.offset != position.place.offset:
                    return False
                began_s = monotonic()
                if (portion := origin.read(pace.max_bytes, pace.max_records)) is None:
                    self._wait(until)
                    continue
                position = self._send(destination, portion, position)
                if not portion.is_full and until is None:
                    # A record that has just missed this transaction also has to wait for the end of the next one.
                    self._paused_until_s = max(self._paused_until_s, began_s + every_s - 2 * (monotonic() - began_s))
        except LossError as error:
            advice = reset_advice(origin.start_offset, "send again what the log still has, which can repeat records")
            raise ForwardError(
                f"{self._route} has lost records: {error}. {advice}. To accept the loss, reset to {origin.offset}"
            ) from None
        except RefusedError, ThrottledError:
            return False
        return True

    def _pause(self) -> bool:
        """Waits for more records, or for the end of a quota's delay. False if the forwarder is stopped."""
        if (left_s := self._paused_until_s - monotonic()) > 0:
            self._stop.wait(min(left_s, threading.TIMEOUT_MAX))
            self._working_s += left_s
        return not self._stop.is_set()

    def _wait(self, until: int | None) -> None:
        if until is None:
            self._working_s = monotonic()
        elif monotonic() - self._working_s >= self._timeout_s:
            raise ForwardError(f"{self._origin.path} has an open transaction at offset {self._origin.offset}")
        self._origin.wait(STEP_S)

    def _send(self, destination: Destination, portion: Portion, position: Position) -> Position:
        self._origin.note_sending(position.place, portion.place)
        began_s = monotonic()
        try:
            position = destination.send(portion, position, is_throttled=self._pace.is_throttled)
        except ThrottledError:
            self._working_s, self._paused_until_s = monotonic(), destination.throttled_until_s
            self._pace.on_throttle(portion, destination.throttled_until_s - began_s)
            raise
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
            raise ForwardError(
                f"{self._route} does not take the record at offset {offset} of {self._origin.path}: {error}. Change"
                f" the topic's settings, and start again. {advice}"
            ) from None
        self._working_s = monotonic()
        self._paused_until_s = max(self._working_s, destination.throttled_until_s)
        is_throttled = destination.throttled_until_s > began_s
        self._pace.on_commit(portion, self._paused_until_s - began_s, is_throttled=is_throttled)
        self._origin.commit(position.place)
        self.sent += len(portion.records)
        return position
