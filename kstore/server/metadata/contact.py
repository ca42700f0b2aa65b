"""Whether this broker reaches a peer that it needs. The status, a metric and the broker's output show lost contacts.

A contact is lost when its requests have failed for LOST_AFTER_S. Restarts and elections cause shorter failures.
"""

import math
from asyncio import get_running_loop
from collections.abc import Iterator
from typing import NamedTuple

LOST_AFTER_S = 10


class LostContact(NamedTuple):
    # None for the controller.
    broker_id: int | None
    # The activity that fails. The peer follows it in a message, as in "fetching from".
    purpose: str
    duration_s: float
    error: str

    def __str__(self) -> str:
        peer = "the controller" if self.broker_id is None else f"broker {self.broker_id}"
        return f"{self.purpose} {peer} fails: {self.error}"


class Contact:
    """The failures of one kind of request to one peer since its last success. Times are those of the event loop."""

    def __init__(self, broker_id: int | None, purpose: str, *, lapse_s: float = math.inf) -> None:
        """A failure is forgotten after `lapse_s` without another one, for requests that may never be repeated."""
        self._broker_id = broker_id
        self._purpose = purpose
        self._lapse_s = lapse_s
        self._first_s, self._last_s = math.inf, -math.inf
        self._error = ""

    def on_success(self) -> None:
        self._first_s = math.inf

    def on_failure(self, error: object, sent_s: float = math.inf) -> None:
        now_s = get_running_loop().time()
        if now_s - self._last_s > self._lapse_s:
            self.on_success()
        self._first_s, self._last_s, self._error = min(self._first_s, sent_s, now_s), now_s, str(error)

    def losses(self, due_s: float = math.inf) -> Iterator[LostContact]:
        """Yields one item if the contact is lost. `due_s` is when the request in flight should have had a response."""
        now_s = get_running_loop().time()
        # One failure that is not repeated does not become a loss by waiting.
        if self._last_s - self._first_s >= LOST_AFTER_S and now_s - self._last_s <= self._lapse_s:
            yield LostContact(self._broker_id, self._purpose, now_s - self._first_s, self._error)
        elif now_s - due_s >= LOST_AFTER_S:
            yield LostContact(self._broker_id, self._purpose, now_s - due_s, "no response")
