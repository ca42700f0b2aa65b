"""The broker writes the same lines as the usual formatter of `logging`."""

import io
import logging
import sys
from typing import Any

import pytest

from kstore.server.metrics.log_lines import LineHandler, ShortRecord, configure_logging

USUAL = logging.Formatter("%(asctime)s level=%(levelname)s logger=%(name)s %(message)s")


def failure() -> Any:
    try:
        raise ValueError("broken")
    except ValueError:
        return sys.exc_info()


@pytest.mark.parametrize(
    ("message", "arguments", "exc_info"),
    [
        ("100 % plain", (), None),
        ("%s: offset=%d", ("t-0", 7), None),
        ("%(a)s", ({"a": 1},), None),
        ("%s", ({"a": 1},), None),
        ("%s", ({},), None),
        ("failed", (), failure()),
    ],
)
def test_line_equals_the_usual_one(message: str, arguments: Any, exc_info: Any) -> None:
    stream = io.StringIO()
    handler, expected = LineHandler(stream), ""
    fields = ("kstore.x", logging.WARNING, "", 0, message, arguments, exc_info)
    for second, millisecond in ((0, 0), (0, 875), (1, 125)):
        short, usual = ShortRecord(*fields), logging.LogRecord(*fields)
        short.created = usual.created = 1_800_000_000 + second + millisecond / 1000
        usual.msecs = millisecond
        handler.handle(short)
        expected += f"{USUAL.format(usual)}\n"
    assert stream.getvalue() == expected


def test_closed_output_raises_nothing(capsys: pytest.CaptureFixture[str]) -> None:
    stream = io.StringIO()
    stream.close()
    LineHandler(stream).handle(ShortRecord("kstore.x", logging.INFO, "", 0, "lost", (), None))
    assert "Message: 'lost'" in capsys.readouterr().err


def test_process_with_its_own_handlers_keeps_its_records(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(logging.getLogger(), "handlers", [logging.NullHandler()])
    configure_logging()
    assert logging.getLogRecordFactory() is logging.LogRecord


def test_filters_can_hold_back_a_line() -> None:
    """The watchdog of hung disks adds one, because a line may block the thread that writes it."""
    stream = io.StringIO()
    handler = LineHandler(stream)
    handler.addFilter(lambda _record: False)
    handler.handle(ShortRecord("kstore.x", logging.INFO, "", 0, "held back", (), None))
    assert stream.getvalue() == ""
