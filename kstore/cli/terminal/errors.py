"""Errors of a command: one line that says what to do, and an exit status for scripts.

0  success; for `log verify`: no damage
1  refused, failed or timed out; for `log verify`: damage was found, or the check is incomplete
2  wrong command line, or a file or directory that cannot be read
"""

from collections.abc import Iterator
from contextlib import contextmanager

from kstore.errors import KstoreError

FAILED = 1
USAGE = 2


class CommandError(Exception):
    """Ends the command with one line on standard error."""

    status = FAILED


class ProviderError(CommandError):
    """The OAuth provider has sent no token, so it is no use to try another broker."""


class UsageError(CommandError):
    """The command line, or a file that it names, is invalid."""

    status = USAGE


@contextmanager
def reporting(path: str, kind: type[CommandError] = CommandError) -> Iterator[None]:
    """Turns the errors of the library into one line."""
    try:
        yield
    except OSError as error:
        raise UsageError(f"{error.filename or path}: {error.strerror or error}") from error
    except (KstoreError, ValueError) as error:
        raise kind(str(error)) from None
