"""The progress of a long command: one line on standard error, if that is a terminal, with total, rate and time left."""

import shutil
import sys
import time
from collections.abc import Callable
from typing import Self

from kstore.cli.terminal.output import one_line
from kstore.common.units import size_text

INTERVAL_S = 0.2
BAR_COLUMNS = 20
ERASE_LINE = "\r\x1b[K"


def duration_text(seconds: float) -> str:
    minutes, seconds = divmod(round(seconds), 60)
    return f"{minutes // 60} h {minutes % 60} min" if minutes >= 60 else f"{minutes}:{seconds:02}"


class Progress:
    """`total` is 0 if it is unknown. `amount_text` shows an amount with its unit."""

    def __init__(
        self,
        what: str,
        total: int,
        *,
        enabled: bool = True,
        has_bar: bool = False,
        amount_text: Callable[[int], str] = size_text,
    ) -> None:
        self.what = what
        self.total = total
        self.done = 0
        # Replaces the time left, for a caller that knows better. An empty text hides it.
        self.outlook: str | None = None
        self.is_enabled = enabled and sys.stderr.isatty()
        self._has_bar = has_bar
        self._amount_text = amount_text
        self._began_s = self._shown_s = time.monotonic()
        self._is_visible = False
        # The amount that does not count for the rate.
        self._done_before = 0

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_error: object) -> None:
        self.clear()

    def restart_rate(self) -> None:
        self._began_s, self._done_before = time.monotonic(), self.done

    def plain_line(self) -> str:
        """The progress without a bar, for a pipe."""
        return self.line(time.monotonic() - self._began_s, is_plain=True)

    def advance(self, done: int, detail: str | None = None) -> None:
        self.done += done
        if self.is_enabled and (now_s := time.monotonic()) - self._shown_s >= INTERVAL_S:
            self._shown_s, self._is_visible = now_s, True
            line = one_line(f"{self.line(now_s - self._began_s)}  {detail or ''}".rstrip())
            sys.stderr.write(ERASE_LINE + line[: shutil.get_terminal_size().columns - 1])
            sys.stderr.flush()

    def line(self, elapsed_s: float, *, is_plain: bool = False) -> str:
        rate, text = max(0, self.done - self._done_before) / max(elapsed_s, 1e-9), self._amount_text
        if not self.total:
            return f"{self.what}: {text(self.done)}, {text(round(rate))}/s"
        left = f", {duration_text(max(0, self.total - self.done) / rate)} left" if rate > 0 else ""
        if self.outlook is not None:
            left = self.outlook and f", {self.outlook}"
        percent = min(100, 100 * self.done // self.total)
        bar = f"[{'#' * (percent * BAR_COLUMNS // 100):.<{BAR_COLUMNS}}] " if self._has_bar and not is_plain else ""
        return f"{self.what}: {bar}{percent} % of {text(self.total)}, {text(round(rate))}/s{left}"

    def clear(self) -> None:
        if self._is_visible:
            self._is_visible = False
            sys.stderr.write(ERASE_LINE)
            sys.stderr.flush()
