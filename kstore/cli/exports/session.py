"""A connection to a cluster that outlasts elections."""

import time
from collections.abc import Callable, Iterable, Iterator
from itertools import batched
from typing import Concatenate

from kstore.cli.clients.broker_connection import UnsupportedRequestError
from kstore.cli.clients.cluster_client import ClusterClient
from kstore.cli.clients.pool import RETRY_S
from kstore.cli.clients.refusals import PermanentError
from kstore.cli.clients.survey import Survey
from kstore.cli.terminal.errors import CommandError

# The topics, groups or quotas in one request. More would need much memory, or take longer than the timeout.
CHUNK_SIZE = 100


class Session:
    def __init__(self, client: ClusterClient, wait_s: float) -> None:
        self.client = client
        self.wait_s = wait_s
        self.survey = Survey(client)

    def retry[**Arguments, Result](
        self,
        attempt: Callable[Concatenate[Survey, Arguments], Result],
        *arguments: Arguments.args,
        **options: Arguments.kwargs,
    ) -> Result:
        """Repeats `attempt` with new metadata while it raises CommandError, for up to `wait_s`."""
        deadline, has_failed = time.monotonic() + self.wait_s, False
        while True:
            try:
                if has_failed:
                    self.survey = Survey(self.client)
                return attempt(self.survey, *arguments, **options)
            except CommandError as error:
                if isinstance(error, PermanentError | UnsupportedRequestError) or time.monotonic() > deadline:
                    raise
            if has_failed:
                time.sleep(RETRY_S)
            has_failed = True


def chunks[Item](items: Iterable[Item], size: int = CHUNK_SIZE) -> Iterator[list[Item]]:
    return map(list, batched(items, size))
