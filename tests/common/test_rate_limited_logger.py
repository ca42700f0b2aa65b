"""Repeated log lines are written once, then counted."""

import logging

import pytest

from kstore.common import rate_limited_logger
from kstore.common.rate_limited_logger import RateLimitedLogger


def test_similar_lines_are_left_out_and_counted(
    caplog: pytest.LogCaptureFixture, monkeypatch: pytest.MonkeyPatch
) -> None:
    now = 100.0
    monkeypatch.setattr(rate_limited_logger.time, "monotonic", lambda: now)
    lines = RateLimitedLogger(logging.getLogger("test"), 10)
    for _ in range(5):
        lines.log("disk", logging.WARNING, "no room for %s", "x")
        lines.log("other", logging.WARNING, "another thing")
    assert [record.getMessage() for record in caplog.records] == ["no room for x", "another thing"]
    now += 10
    lines.log("disk", logging.WARNING, "no room for %s", "y")
    assert caplog.messages[-1] == "no room for y (4 similar lines left out)"


def test_memory_is_limited(caplog: pytest.LogCaptureFixture) -> None:
    lines = RateLimitedLogger(logging.getLogger("test"), 10)
    for number in range(3 * rate_limited_logger.MAX_SUBJECTS):
        lines.log(number, logging.WARNING, "%d", number)
        lines.log(number, logging.WARNING, "%d", number)
    assert len(lines._logged_at) <= rate_limited_logger.MAX_SUBJECTS
    assert len(lines._left_out) <= rate_limited_logger.MAX_SUBJECTS
