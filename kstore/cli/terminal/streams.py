"""The standard streams of a command, which may be closed or full.

Most commands only report on their work, so a failing output must not stop them: `kstore log verify DIR | head -1` still
checks all files. Commands such as `consume` have no other work than their output. They set `needs_output`, write to the
real stream, and end when it fails.
"""

import os
import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager, redirect_stderr, redirect_stdout
from typing import TextIO, cast

from kstore.cli.terminal.output import warn

CLOSED_OUTPUT = "standard output is closed; to discard it, write >/dev/null"


class TolerantStream:
    """Discards all text from the first error on. A reader that has left, as `head` does, is not a failure."""

    def __init__(self, stream: TextIO, on_failure: Callable[[OSError], None] | None = None) -> None:
        self._stream = stream
        self._on_failure = on_failure
        self.has_failed = False

    def write(self, text: str) -> int:
        try:
            self._stream.write(text)
        except OSError as error:
            self._on_error(error)
        return len(text)

    def flush(self) -> None:
        try:
            self._stream.flush()
        except OSError as error:
            self._on_error(error)

    def _on_error(self, error: OSError) -> None:
        discard_output(self._stream)
        self.has_failed = not isinstance(error, BrokenPipeError)
        if self.has_failed and self._on_failure is not None:
            self._on_failure(error)

    def __getattr__(self, name: str) -> object:
        return getattr(self._stream, name)


@contextmanager
def tolerant_stdout() -> Iterator[TolerantStream]:
    """If the stream `has_failed` afterwards, the user has been told, and the command must not exit with 0."""

    def report(error: OSError) -> None:
        warn(f"standard output: {error.strerror}; the output is incomplete, but the command finishes its other work")

    stream = TolerantStream(sys.stdout, report)
    with redirect_stdout(cast(TextIO, stream)):
        try:
            yield stream
        finally:
            stream.flush()


@contextmanager
def tolerant_stderr() -> Iterator[None]:
    """A message that cannot be printed changes neither the work nor the exit status."""
    with redirect_stderr(cast(TextIO, TolerantStream(sys.stderr))):
        yield


def replace_closed_streams() -> None:
    """Replaces a closed standard input or error, because the next file or socket would get its descriptor."""
    if sys.stdin is None:
        # It is open for writing only, so that reading fails. A closed input is not an empty one.
        sys.stdin = os.fdopen(os.open(os.devnull, os.O_WRONLY))
    if sys.stderr is None:
        sys.stderr = os.fdopen(os.open(os.devnull, os.O_WRONLY), "w", errors="backslashreplace")


def discard_output(stream: TextIO) -> None:
    """Redirects the stream to /dev/null, so that the flush at exit does not fail again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())
