"""Writes a repeated log line once, and then at most every few seconds with the number of lines that were left out.

A full disk or missing file descriptors can refuse thousands of requests per second. The log must not fill the disk
then.
"""

import logging
import time

MAX_SUBJECTS = 1000


class RateLimitedLogger:
    """A logger that limits repeated lines. `seconds` is the time between two lines about the same subject."""

    __slots__ = ("_interval_s", "_left_out", "_logged_at", "_logger")

    def __init__(self, logger: logging.Logger, seconds: float = 10) -> None:
        self._logger = logger
        self._interval_s = seconds
        self._logged_at: dict[object, float] = {}
        self._left_out: dict[object, int] = {}

    def log(
        self, subject: object, level: int, message: str, *arguments: object, exc_info: Exception | None = None
    ) -> None:
        """Logs `message`, unless a line about the same subject was logged a short time ago. Thread-safe."""
        now = time.monotonic()
        if now - self._logged_at.get(subject, -self._interval_s) < self._interval_s:
            self._left_out[subject] = self._left_out.get(subject, 0) + 1
            return
        if len(self._logged_at) >= MAX_SUBJECTS:
            self._forget(now)
        self._logged_at[subject] = now
        left_out = self._left_out.pop(subject, 0)
        suffix = f" ({left_out} similar lines left out)" if left_out else ""
        self._logger.log(level, message + suffix, *arguments, exc_info=exc_info)

    def _forget(self, now: float) -> None:
        """Drops old subjects, or all if none is old, because clients must not be able to fill the memory."""
        self._logged_at = {subject: at for subject, at in self._logged_at.copy().items() if now - at < self._interval_s}
        if len(self._logged_at) >= MAX_SUBJECTS:
            self._logged_at.clear()
        self._left_out = {
            subject: count for subject, count in self._left_out.copy().items() if subject in self._logged_at
        }
