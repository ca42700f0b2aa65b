"""Findings of `kstore log verify` and their output.

*Damage* means that data is unreadable, lost, duplicated or not found. It changes the exit status. A *notice* is unusual
but harmless, for example a left-over file that the next start removes or rebuilds. Text output shows the first ten
findings of a kind per file, JSON output shows all.
"""

import io
from collections import Counter
from typing import TextIO

from kstore.cli.terminal.output import encode_json, one_line
from kstore.cli.terminal.progress import Progress
from kstore.model import JsonObject

DAMAGE = "damage"
NOTICE = "notice"
SHOWN_OF_A_KIND = 10


class Findings:
    """Prints each finding immediately. `damage` and `notices` count them."""

    def __init__(self, out: TextIO, *, as_json: bool = False, progress: Progress | None = None) -> None:
        self._out = out
        self._progress = progress
        self._as_json = as_json
        self._counts: Counter[tuple[str, str]] = Counter()
        self.damage = 0
        self.notices = 0
        self.checked: Counter[str] = Counter()

    def damaged(self, file: str, code: str, message: str, position: int | None = None) -> None:
        self.damage += 1
        self._print_finding(DAMAGE, file, code, message, position)

    def note(self, file: str, code: str, message: str, position: int | None = None) -> None:
        self.notices += 1
        self._print_finding(NOTICE, file, code, message, position)

    def _print_finding(self, severity: str, file: str, code: str, message: str, position: int | None) -> None:
        if self._progress is not None:
            self._progress.clear()
        if self._as_json:
            row: JsonObject = {"type": "finding", "severity": severity, "code": code, "file": file}
            if position is not None:
                row["position"] = position
            self._out.write(encode_json(row | {"message": message}) + "\n")
            return
        self._counts[file, code] += 1
        if self._counts[file, code] <= SHOWN_OF_A_KIND:
            where = "" if position is None else f" position {position}:"
            self._out.write(f"{severity.upper()} [{code}] {file}:{where} {one_line(message)}\n")

    def add(self, other: "Findings", text: str) -> None:
        """Adds the findings of `other`, whose output is `text`."""
        if self._progress is not None and text:
            self._progress.clear()
        self._out.write(text)
        self.damage += other.damage
        self.notices += other.notices
        self.checked += other.checked

    def buffered(self) -> "tuple[Findings, io.StringIO]":
        """A new instance that collects its output in memory."""
        out = io.StringIO()
        return Findings(out, as_json=self._as_json), out

    def end_of_file(self, file: str) -> None:
        """Prints how many findings of a file were not shown."""
        for key in [key for key in self._counts if key[0] == file]:
            hidden = self._counts.pop(key) - SHOWN_OF_A_KIND
            if hidden > 0:
                self._out.write(f"... [{key[1]}] {file}: and {hidden} more\n")
