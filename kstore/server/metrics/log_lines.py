"""The lines of the broker's output: `2026-01-31 12:00:00,123 level=INFO logger=NAME message`.

Each join of a group writes a line, and a change of leaders writes thousands. The usual record and formatter of
`logging` take about 25 calls for one, mostly for fields that these lines do not have.
"""

import logging
import sys
import time
from collections.abc import Mapping
from typing import Any, TextIO


class ShortRecord(logging.LogRecord):
    """A record that names no source file, thread or process. Only `LineHandler` can format it."""

    # `Handler.handleError` and `repr` read these.
    pathname = filename = ""
    lineno = 0

    def __init__(
        self,
        name: str,
        level: int,
        pathname: str,
        lineno: int,
        msg: object,
        args: Any,
        exc_info: Any,
        func: str | None = None,
        sinfo: str | None = None,
    ) -> None:
        self.name, self.levelno, self.msg, self.created = name, level, msg, time.time()
        self.args, self.exc_info, self.stack_info = args, exc_info, sinfo
        if args and len(args) == 1 and isinstance(args[0], Mapping) and args[0]:
            self.args = args[0]


class LineHandler(logging.Handler):
    """Writes each line at once. A traceback follows its line."""

    def __init__(self, stream: TextIO) -> None:
        super().__init__()
        self._stream = stream
        self._second = -1
        self._second_text = ""

    def emit(self, record: logging.LogRecord) -> None:
        try:
            second, millisecond = divmod(int(1000 * record.created), 1000)
            if second != self._second:
                self._second, self._second_text = second, time.strftime("%Y-%m-%d %H:%M:%S", time.localtime(second))
            level = logging.getLevelName(record.levelno)
            text = f"{self._second_text},{millisecond:03} level={level} logger={record.name} {record.getMessage()}\n"
            if record.exc_info:
                text += f"{logging.Formatter().formatException(record.exc_info)}\n"
            if record.stack_info:
                text += f"{record.stack_info}\n"
            self._stream.write(text)
            self._stream.flush()
        except Exception:
            self.handleError(record)


def configure_logging() -> None:
    """Sends INFO and above to standard error, unless the process has its own handlers."""
    root = logging.getLogger()
    if root.handlers:
        return
    logging._srcfile = None  # No search for the caller (Python's Logging HOWTO, "Optimization").
    logging.setLogRecordFactory(ShortRecord)
    root.addHandler(LineHandler(sys.stderr))
    root.setLevel(logging.INFO)
