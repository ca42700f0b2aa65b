"""Closes the library's objects: at the end of a `with` block, and several at once."""

from abc import abstractmethod
from collections.abc import Callable, Iterable, Iterator
from contextlib import ExitStack
from types import TracebackType
from typing import Self

from kstore._native.signals import uninterrupted
from kstore.log.dirs.dir_lock import locks_of_this_thread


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
    """Makes all calls, then raises the first error. The other errors are added to it as notes.

    An interrupt is raised at once, because later calls would close what the interrupted one still needs. The caller
    repeats all calls then (`Monitor.run_to_end`).
    """
    first: Exception | None = None
    for close in closes:
        try:
            close()
        except Exception as error:
            if first is None:
                first = error
            else:
                first.add_note(f"another error: {error!r}")
    if first is not None:
        raise first


class Parts[Resource]:
    """The objects that their owner closes. Threads and signal handlers share it without a lock.

    Each change is one operation of a dict, so an open object never falls out.
    """

    def __init__(self, has_ended: Callable[[Resource], bool]) -> None:
        self._has_ended = has_ended
        self._parts: dict[Resource, None] = {}
        self._sweep_size = 0

    def __iter__(self) -> Iterator[Resource]:
        return iter(self._parts.copy())

    def add(self, part: Resource) -> None:
        """Also forgets the objects that have ended, whenever the number has doubled."""
        if len(self._parts) >= self._sweep_size:
            for ended in filter(self._has_ended, self):
                self._parts.pop(ended, None)
            self._sweep_size = 2 * len(self._parts)
        self._parts[part] = None


def take[Resource](undo: ExitStack, create: Callable[[], Resource], release: Callable[[Resource], object]) -> Resource:
    """Creates a resource that `undo` releases. No signal handler runs between the two."""
    created: list[Resource] = []
    undo.callback(lambda: [release(resource) for resource in created])

    def create_and_note() -> None:
        locks = locks_of_this_thread()
        try:
            created.append(create())
        except BaseException:
            # A half-built object would keep its directory locked until the next garbage collection.
            for lock in locks_of_this_thread() - locks:
                lock.release()
            raise

    uninterrupted(create_and_note)
    return created[0]


def open_or_undo[Resource](open_it: Callable[[ExitStack], Resource]) -> Resource:
    """Calls `open_it`. If that does not return, the resources that it has taken are released."""
    undo = ExitStack()
    try:
        return open_it(undo)
    except BaseException:
        uninterrupted(undo.close)
        raise
