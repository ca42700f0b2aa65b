"""Errors of a command: one line that says what to do, and an exit status for scripts.

0  success; for `log verify`: no damage
1  refused, failed or timed out; for `log verify`: damage was found
2  wrong command line, or a file or directory that cannot be read
"""

FAILED = 1
USAGE = 2


class CommandError(Exception):
    """Ends the command with one line on standard error."""

    status = FAILED


class UsageError(CommandError):
    """The command line, or a file that it names, is invalid."""

    status = USAGE
