"""`kstore log verify`: prints each finding of the library's checks immediately, and then a summary.

Text output shows the first ten findings of a kind per file, JSON output shows all.
"""

import sys
from collections import Counter
from collections.abc import Callable, Sequence
from functools import partial

from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import count_text, one_line, print_json
from kstore.cli.terminal.progress import Progress
from kstore.common.units import size_text
from kstore.errors import ConfigError
from kstore.operations.verifying.findings import Finding, Findings
from kstore.operations.verifying.verify import check_directories

COUNTED = (("partitions", "partition"), ("segments", "segment"), ("batches", "batch"), ("records", "record"))
SHOWN_OF_A_KIND = 10


class PrintedFindings(Findings):
    def __init__(self, progress: Progress, *, as_json: bool) -> None:
        super().__init__()
        self._progress = progress
        self._as_json = as_json
        self._counts: Counter[tuple[str, str]] = Counter()

    def add(self, finding: Finding) -> None:
        super().add(finding)
        self._progress.clear()
        if self._as_json:
            fields = {name: value for name, value in finding._asdict().items() if value is not None}
            print_json({"type": "finding", **fields})
            return
        severity, code, file, position, message = finding
        self._counts[file, code] += 1
        if self._counts[file, code] <= SHOWN_OF_A_KIND:
            where = "" if position is None else f" position {position}:"
            sys.stdout.write(one_line(f"{severity.upper()} [{code}] {file}:{where} {message}") + "\n")

    def end_of_file(self, file: str) -> None:
        """Prints how many findings of a file were not shown."""
        for key in [key for key in self._counts if key[0] == file]:
            hidden = self._counts.pop(key) - SHOWN_OF_A_KIND
            if hidden > 0:
                sys.stdout.write(f"... [{key[1]}] {one_line(file)}: and {hidden} more\n")


def verify(paths: Sequence[str], *, as_json: bool, quiet: bool) -> Findings:
    """Checks local paths. Raises UsageError for a directory without log files, OSError."""
    try:
        return print_check(partial(check_directories, paths), as_json=as_json, quiet=quiet)
    except ConfigError as error:
        raise UsageError(str(error)) from None


def print_check(check: Callable[[Findings, Progress], None], *, as_json: bool, quiet: bool) -> Findings:
    with Progress("verifying", 0, enabled=not quiet) as progress:
        check(findings := PrintedFindings(progress, as_json=as_json), progress)
    if not quiet:
        print_summary(findings, progress.total, as_json=as_json)
    return findings


def print_summary(findings: Findings, total: int, *, as_json: bool) -> None:
    if as_json:
        counts = {name: findings.checked[name] for name, _ in COUNTED}
        row = {"type": "summary", **counts, "bytes": total, "damage": findings.damage, "notices": findings.notices}
        print_json(row)
        return
    without_damage = "sound" if findings.is_complete else "INCOMPLETE"
    verdict = f"{findings.damage} DAMAGED" if findings.damage else without_damage
    notices = f", {count_text(findings.notices, 'notice')}" if findings.notices else ""
    counts_text = ", ".join(count_text(findings.checked[name], noun) for name, noun in COUNTED)
    sys.stdout.write(f"{verdict}{notices}: {counts_text}, {size_text(total)}\n")
