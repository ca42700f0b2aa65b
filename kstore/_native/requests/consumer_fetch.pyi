"""The most frequent request: a consumer has all records of its partitions, waits, and gets the next ones."""

from collections.abc import Callable, Mapping
from typing import Any

from kstore._native.hot_fields import PartitionFields, TopicTrafficFields
from kstore._native.network.connection import Request
from kstore._native.requests.fetch_session import FetchSessions
from kstore._native.requests.purgatory import Purgatory

class ConsumerFetches:
    """Responds to fetches of consumers that wait at the end of their partitions.

    This is the short path for the usual case: partitions that this broker leads, records in the page cache, no errors,
    no open transactions. All else is left to the general path in `handlers/fetch.py`, which gives the same responses.
    """

    def __init__(
        self,
        *,
        partitions: Mapping[tuple[str, int], PartitionFields],
        traffic: Mapping[str, TopicTrafficFields],
        name_of: Callable[[bytes | None], str | None],
        sessions: FetchSessions,
        purgatory: Purgatory,
        fail_request: Callable[[Request, Exception], None],
        may_read: Callable[[Request, str], bool] | None,
        respond_to_follower: Callable[[Any, Request], object],
        respond_otherwise: Callable[..., object],
    ) -> None:
        """Creates the handler. `respond_otherwise(request, payload, fetch_context, has_waited=...)` is the general path
        for a consumer.

        `may_read(request, topic)` asks the authorizer. It is None if there is none.
        """

    @property
    def respond_otherwise(self) -> Callable[..., object]: ...
    def __call__(self, context: object, request: Request) -> object: ...
