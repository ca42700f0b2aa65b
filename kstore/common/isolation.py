"""Keeps a fault in one item of a periodic task away from the other items, and from the next run."""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

from kstore.common.rate_limited_logger import RateLimitedLogger

failures = RateLimitedLogger(logging.getLogger(__name__))


@contextmanager
def isolated(what: str, *arguments: object) -> Iterator[None]:
    """Logs an unexpected exception of the block, and continues after it. `what` is a format for `arguments`."""
    try:
        yield
    except Exception as error:
        log_failure(error, what, *arguments)


def log_failure(error: Exception, what: str, *arguments: object) -> None:
    """The log line of `isolated`, for code that runs too often for a context manager."""
    failures.log(what, logging.ERROR, f"{what} failed", *arguments, exc_info=error)
