"""Lets programs and commands outlast throttling and short outages. Brokers repeat their failed work themselves."""

import logging
import math
import random
import threading
from collections.abc import Callable
from time import monotonic, sleep

from kstore.client.stores.background import Call, is_abandoned
from kstore.client.stores.store import NoResponseError, StoreBusyError
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import ClosedError

PATIENCE_S = 90
FIRST_PAUSE_S, LONGEST_PAUSE_S = 0.5, 8
# A pause checks at this interval whether the store was closed. An event would need a lock, which a signal handler
# must not take.
STEP_S = 0.1


class Patience:
    """It does not wait for a store that has never responded, because the address is probably wrong."""

    def __init__(self) -> None:
        self._has_responded = self._is_stopped = False
        self._rarely = RateLimitedLogger(logging.getLogger(__name__))

    def run[Result](self, request: Callable[[], Result]) -> Result:
        deadline_s, pause_s = math.inf, FIRST_PAUSE_S
        # Python handles no signal while its main thread is in the S3 client.
        is_main = threading.current_thread() is threading.main_thread()
        while True:
            try:
                result = Call(request).result() if is_main else request()
            except (StoreBusyError, NoResponseError) as error:
                deadline_s = min(deadline_s, monotonic() + PATIENCE_S)
                left_s = deadline_s - monotonic()
                if left_s <= 0 or is_abandoned() or not (self._has_responded or isinstance(error, StoreBusyError)):
                    raise
                self._rarely.log(None, logging.WARNING, "%s; retrying for up to %.0f s", str(error), left_s)
            else:
                self._has_responded = True
                return result
            self._pause(random.uniform(pause_s / 2, pause_s))
            pause_s = min(2 * pause_s, LONGEST_PAUSE_S)

    def stop(self) -> None:
        self._is_stopped = True

    def _pause(self, seconds: float) -> None:
        for _ in range(math.ceil(seconds / STEP_S)):
            sleep(STEP_S)
            if self._is_stopped:
                raise ClosedError("the store is closed")
