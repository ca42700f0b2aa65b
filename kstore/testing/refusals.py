"""The errors that the brokers of a test have sent to clients, for the message of a failed assertion.

A producer reports them only to a callback, so a test often sees no more than an empty topic.
"""

import threading
from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from kstore.errors.kafka_words import own_words
from kstore.errors.names import error_codes, error_name
from kstore.protocol.api_keys import Api, api_name

MAX_KEPT, MAX_SHOWN = 1000, 5
# Every client meets these, and continues.
ROUTINE = error_codes(
    "NONE",
    "CONCURRENT_TRANSACTIONS",
    "COORDINATOR_LOAD_IN_PROGRESS",
    "COORDINATOR_NOT_AVAILABLE",
    "LEADER_NOT_AVAILABLE",
    "MEMBER_ID_REQUIRED",
    "REBALANCE_IN_PROGRESS",
)


class Refusal(NamedTuple):
    api: str
    client_id: str | None
    topic: str | None
    reason: str


class Refusals:
    """The threads of all brokers share it."""

    def __init__(self) -> None:
        self._counts: Counter[Refusal] = Counter()
        self._lock = threading.Lock()

    def add(self, api_key: int, client_id: str | None, topic: str | None, reason: str) -> None:
        refusal = Refusal(api_name(api_key), client_id, topic, reason[:300])
        with self._lock:
            if refusal in self._counts or len(self._counts) < MAX_KEPT:
                self._counts[refusal] += 1

    def add_response(self, api_key: int, client_id: str | None, response: object, names: Mapping[bytes, str]) -> None:
        for topic, reason in dict.fromkeys(_errors(response, None, names)):
            self.add(api_key, client_id, topic, reason)

    def clear(self) -> None:
        with self._lock:
            self._counts.clear()

    def lines(self, topics: Collection[str], first: str | None = None) -> list[str]:
        """Returns a sentence for each refusal, at most MAX_SHOWN, beginning with those of topic `first`.

        Metadata errors about unknown topics are left out for `topics`, because these exist by now.
        """
        with self._lock:
            counts = self._counts.copy()
        shown = [
            each
            for each in counts
            if each.api != api_name(Api.METADATA) or each.topic not in topics or "UNKNOWN_TOPIC" not in each.reason
        ]
        return [
            f"The broker refused {each.api} of client {each.client_id!r}"
            + ("" if each.topic is None else f" for topic {each.topic!r}")
            + ("" if counts[each] == 1 else f" {counts[each]} times")
            + f": {each.reason}"
            for each in sorted(shown, key=lambda each: each.topic != first)[:MAX_SHOWN]
        ]


def _errors(struct: object, topic: str | None, names: Mapping[bytes, str]) -> Iterator[tuple[str | None, str]]:
    """The errors of a response and of its parts, each with its topic."""
    topic = getattr(struct, "name", None) or names.get(getattr(struct, "topic_id", b"")) or topic
    code = getattr(struct, "error_code", 0) or getattr(struct, "partition_error_code", 0)
    if code not in ROUTINE:
        message = getattr(struct, "error_message", None)
        yield topic, error_name(code) + (f" ({own_words(message)})" if message else "")
    for name in getattr(struct, "__slots__", ()):
        parts = getattr(struct, name)
        for part in parts if isinstance(parts, list) else ():
            if not isinstance(part, int | str):
                yield from _errors(part, topic, names)
