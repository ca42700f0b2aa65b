"""Runs Shop.java, a Kafka Streams application that checks its own results."""

import json
import subprocess
from pathlib import Path
from typing import Any, NamedTuple, Self

from tests.judge.java import JudgeError, java_command

CUSTOMERS = 20_000  # the rows of its table


class Outcome(NamedTuple):
    """The orders in the output, and the results that differ from what was sent."""

    orders: int
    duplicates: int = 0
    wrong_counts: int = 0
    wrong_sums: int = 0


class Shop:
    """The process. It is ready for orders inside a `with` block. Its methods raise JudgeError if it fails."""

    def __init__(self, version: str, bootstrap: str, guarantee: str, directory: Path) -> None:
        java = java_command(version, heap="512m")
        self._command = [*java, "Shop", bootstrap, guarantee, str(directory / "state")]
        self._log = directory / "shop.log"

    def __enter__(self) -> Self:
        self._log.parent.mkdir(parents=True, exist_ok=True)
        with self._log.open("wb") as log:
            pipe = subprocess.PIPE
            self._process = subprocess.Popen(self._command, stdin=pipe, stdout=pipe, stderr=log, text=True)
        try:
            self._read()
        except BaseException:
            self.__exit__()
            raise
        return self

    def __exit__(self, *_error: object) -> None:
        self._process.kill()
        self._process.communicate()

    def order(self, count: int, *, per_second: int) -> dict[str, Any]:
        """Sends orders and waits for their results. Returns `commits`, `seconds` and `client_cpu_seconds`."""
        return self._ask(f"order {count} {per_second}")

    def restore(self) -> int:
        """Starts the application again without its state. Returns the number of records that it has restored."""
        return int(self._ask("restore")["restored"])

    def close(self) -> Outcome:
        return Outcome(**self._ask("close"))

    def _ask(self, command: str) -> dict[str, Any]:
        print(command, file=self._process.stdin, flush=True)
        return self._read()

    def _read(self) -> dict[str, Any]:
        assert self._process.stdout is not None
        line = self._process.stdout.readline()
        if not line.startswith("{"):
            raise JudgeError(f"Shop.java has failed: {line}\n{self._log.read_text('utf-8', 'replace')[-4000:]}")
        found: dict[str, Any] = json.loads(line)
        return found
