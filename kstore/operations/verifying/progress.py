"""The progress of the checks in bytes, which the command shows."""

from typing import Protocol


class Progress(Protocol):
    total: int
    done: int

    def advance(self, done: int, detail: str | None = None) -> None:
        """Adds to `done`. `detail` names the file that is being read."""


class SilentProgress:
    total = done = 0

    def advance(self, done: int, detail: str | None = None) -> None:
        self.done += done
