"""A fault that waits for a request: which requests it matches, what it does to them, and how often it has happened."""

from __future__ import annotations  # `inspect.signature` must not evaluate the names that are imported late.

import threading
from collections.abc import Callable, Mapping
from typing import TYPE_CHECKING, NamedTuple, TypedDict

from kstore.errors import NONE
from kstore.errors.names import ERROR_CODES, error_name
from kstore.protocol.api_keys import Api, api_name
from kstore.protocol.error_responses.layouts import PARTITION, TOPIC, WITHOUT_ERRORS, has_level
from kstore.server.apis import APIS
from kstore.testing.child.forwarding import Forwarding, forwarded
from kstore.testing.refusals import Refusals
from kstore.testing.waiting import CLIENT_TIMEOUT_S, in_thread, poll

if TYPE_CHECKING:
    from kstore.server.connections.connection import Connection, Request
    from kstore.testing.faults.targets import DecodedRequest

ERROR, DELAY, NO_ANSWER, DISCONNECT, WRONG_CHECKSUM = "error", "delay", "no_answer", "disconnect", "wrong_checksum"
# The errors that librdkafka and confluent-kafka name otherwise than Kafka (rdkafka.h).
LIBRDKAFKA_NAMES = {
    name: ERROR_CODES[kafka_name]
    for name, kafka_name in (
        ("INVALID_MSG", "CORRUPT_MESSAGE"),
        ("INVALID_MSG_SIZE", "INVALID_FETCH_SIZE"),
        ("MSG_SIZE_TOO_LARGE", "MESSAGE_TOO_LARGE"),
        ("NOT_LEADER_FOR_PARTITION", "NOT_LEADER_OR_FOLLOWER"),
        ("STALE_CTRL_EPOCH", "STALE_CONTROLLER_EPOCH"),
        ("TOPIC_EXCEPTION", "INVALID_TOPIC_EXCEPTION"),
        ("UNKNOWN", "UNKNOWN_SERVER_ERROR"),
        ("UNKNOWN_TOPIC_OR_PART", "UNKNOWN_TOPIC_OR_PARTITION"),
    )
}


class Selection(TypedDict, total=False):
    """The keyword arguments that select the requests for a fault. A request must match all that are given."""

    api: str
    """The name of the API, such as "Produce". Without it, a fault with a limited number of `times` skips ApiVersions
    and Metadata, which every client sends first."""
    client_id: str
    """The `client.id` of the client that sends the request."""
    topic: str
    """A topic that the request refers to."""
    partition: int
    """A partition that the request refers to."""
    broker: int
    """The id of the broker that receives the request."""
    nth: int
    """The fault begins with this matching request. The default is 1, the first one."""
    times: int | None
    """How many requests get the fault. The default is 1, and None means all of them."""


class Selector(NamedTuple):
    """Selects `times` requests (None: all) from the `nth` on, counting only requests that match every given field."""

    api: str | None = None
    client_id: str | None = None
    topic: str | None = None
    partition: int | None = None
    broker: int | None = None
    nth: int = 1
    times: int | None = 1

    @property
    def names_targets(self) -> bool:
        return self.topic is not None or self.partition is not None

    def has_target(self, topic: str | None, partition: int | None) -> bool:
        return self.topic in (None, topic) and self.partition in (None, partition)


class Action(NamedTuple):
    kind: str
    # The broker handles the request first, and only the response is affected.
    after_work: bool = False
    error_code: int = NONE
    delay_s: float = 0.0
    # The batch with this offset gets the wrong checksum. None selects the first batch of the response.
    offset: int | None = None


class Fault(Forwarding):
    """A fault that a test has injected. Methods such as `Faults.error` and `Faults.delay` return it."""

    _forwarded_attributes = ("action", "selector", "count", "matched")

    def __init__(self, action: Action, selector: Selector) -> None:
        """Raises ValueError if the fault can never happen."""
        self.action = action
        self.selector = selector
        self.count = 0
        """How often the fault has happened."""
        self.matched = 0
        """The number of requests that have matched the fault's selection, including the ones before the `nth`."""
        self._is_removed = False
        self._api_key = None
        if selector.nth < 1 or (selector.times is not None and selector.times < 1):
            raise ValueError(f"nth={selector.nth} and times={selector.times} must be at least 1")
        if selector.api is None:
            return
        self._api_key = look_up("api", selector.api, {api_name(key): key for key in APIS})
        for kind, value in ((TOPIC, selector.topic), (PARTITION, selector.partition)):
            if value is not None and not has_level(self._api_key, kind):
                raise ValueError(f"{kind}={value!r}: {selector.api} requests cannot be selected by {kind}")
        if action.kind == ERROR and self._api_key in WITHOUT_ERRORS:
            raise ValueError(f"{selector.api} requests cannot get an error; use disconnect")

    @property
    @forwarded
    def has_happened(self) -> bool:
        """True if the fault has happened as often as `times` asks, or at least once with `times=None`."""
        return self.count >= (self.selector.times or 1)

    @property
    @forwarded
    def is_active(self) -> bool:
        """True until the fault is removed, or has happened as often as `times` asks."""
        return not self._is_removed and (self.selector.times is None or not self.has_happened)

    @forwarded
    def wait(self, timeout_s: float = CLIENT_TIMEOUT_S) -> None:
        """Waits until the fault has happened. Raises AssertionError if that takes more than `timeout_s`."""
        if not poll(lambda: self.has_happened, timeout_s):
            raise AssertionError(f"after {timeout_s:g} s: {self}")

    wait_async = in_thread(wait)
    """The same as `wait`, for use with `await`."""

    @forwarded
    def remove(self) -> None:
        """Turns the fault off. The test still fails if the fault has not happened by then."""
        self._is_removed = True

    @forwarded
    def matches_api(self, api_key: int) -> bool:
        if self._api_key is not None:
            return self._api_key == api_key
        # Every client begins with these two, and they would use up the fault.
        return self.selector.times is None or api_key not in (Api.API_VERSIONS, Api.METADATA)

    def matches_header(self, request: DecodedRequest) -> bool:
        return (
            self.matches_api(request.header.api_key)
            and self.selector.client_id in (None, request.header.client_id)
            and self.selector.broker in (None, request.context.node_id)
        )

    @forwarded
    def __repr__(self) -> str:
        action, defaults = self.action, Selector._field_defaults
        words = [repr(error_name(action.error_code))] if action.kind == ERROR else []
        words += [f"{name}={value!r}" for name, value in self.selector._asdict().items() if value != defaults[name]]
        return f"{action.kind}({', '.join(words)}) happened {self.count} times, {self.matched} requests matched"


class FaultList:
    """The faults of all brokers of a test. Their threads share it."""

    def __init__(self) -> None:
        self.faults: list[Fault] = []
        self.refusals = Refusals()
        # Connections that get no more responses.
        self.unanswered: set[Connection] = set()
        # Requests that have a fault, and no response yet.
        self.unfinished: set[Request] = set()
        self._lock = threading.Lock()

    def is_holding_up(self, connection: Connection) -> bool:
        return any(request.connection is connection for request in self.unfinished.copy())

    def take(self, request: DecodedRequest, matches: Callable[[Fault], bool]) -> Fault | None:
        """Counts the request for all faults that match it, and returns the oldest one that is due."""
        with self._lock:
            matching = [
                each for each in self.faults if each.is_active and each.matches_header(request) and matches(each)
            ]
            for fault in matching:
                fault.matched += 1
            due = next((each for each in matching if each.matched >= each.selector.nth), None)
            if due is not None:
                due.count += 1
            return due


def error_code_of(error: str | int) -> int:
    if isinstance(error, str) and error.startswith(("_", "RD_KAFKA_RESP_ERR__")):
        raise ValueError(f"error={error!r} is an internal error of librdkafka, which no broker can send")
    code = (
        error
        if isinstance(error, int)
        else look_up("error", str(error).removeprefix("RD_KAFKA_RESP_ERR_"), ERROR_CODES | LIBRDKAFKA_NAMES)
    )
    if code == NONE or not -1 <= code < 2**15:
        raise ValueError(f"error={error!r} is not an error code of the protocol")
    return code


def look_up(what: str, name: str, known: Mapping[str, int]) -> int:
    """Finds a name whatever its case and underscores. Raises ValueError with the closest one."""
    import difflib

    spellings = {each.replace("_", "").lower(): each for each in known}
    wanted = str(name).replace("_", "").lower()
    if wanted not in spellings:
        (closest,) = difflib.get_close_matches(wanted, spellings, n=1, cutoff=0)
        raise ValueError(f"{what}={name!r} is unknown; did you mean {spellings[closest]!r}?")
    return known[spellings[wanted]]
