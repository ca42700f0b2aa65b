"""Closes the library's objects: at the end of a `with` block, and several at once."""

from abc import abstractmethod
from collections.abc import Callable, Iterable
from types import TracebackType
from typing import Self


class Closable:
    """A context manager that refuses a closed object, and closes it at the end."""

    @abstractmethod
    def _check(self) -> None:
        """Raises ClosedError or ForkedError if the object cannot be used."""

    @abstractmethod
    def close(self) -> None:
        """A second call does nothing."""

    def __enter__(self) -> Self:
        self._check()
        return self

    def __exit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        self.close()


def close_all(closes: Iterable[Callable[[], object]]) -> None:
    """Makes all calls, then raises the first error. The other errors are added to it as notes."""
    first: BaseException | None = None
    for close in closes:
        try:
            close()
        except BaseException as error:
            if first is None:
                first = error
            else:
                first.add_note(f"another error: {error!r}")
    if first is not None:
        raise first
