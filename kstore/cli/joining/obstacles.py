"""The reasons why a broker cannot join yet. One run collects all that it can see."""

from collections.abc import Iterator
from contextlib import contextmanager

from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import count_text
from kstore.errors import ConfigError


class Obstacles:
    def __init__(self) -> None:
        self.texts: list[str] = []
        self._kind: type[CommandError] = UsageError

    def add(self, text: str, kind: type[CommandError] = UsageError) -> None:
        """The first obstacle decides the exit status."""
        if not self.texts:
            self._kind = kind
        self.texts += [line for line in text.splitlines() if line not in self.texts]

    @contextmanager
    def noting(self, remedy: str = "") -> Iterator[None]:
        """An error of the block becomes an obstacle."""
        try:
            yield
        except ConfigError as error:
            self.add(f"{error}. {remedy}" if remedy else str(error))
        except CommandError as error:
            self.add(str(error), type(error))

    def raise_if_any(self) -> None:
        if self.texts:
            heading = f"nothing was changed, because of {count_text(len(self.texts), 'obstacle')}:"
            raise self._kind("\n- ".join([heading, *self.texts]))
