"""The command `kstore`: topics, records and groups of a running broker, and log directories without one."""

import os
import signal
import sys
from collections.abc import Sequence
from typing import TextIO

from kstore.cli.commands import completion, groups, quotas
from kstore.cli.commands.access import acls, certs, users
from kstore.cli.commands.cluster import command as cluster
from kstore.cli.commands.completers import complete_if_asked
from kstore.cli.commands.consume import command as consume
from kstore.cli.commands.produce import command as produce
from kstore.cli.commands.remote import command as remote
from kstore.cli.commands.topics import command as topics
from kstore.cli.commands.transactions import command as transactions
from kstore.cli.console import command as console
from kstore.cli.logs import command as log
from kstore.cli.terminal import habits
from kstore.cli.terminal.arguments import Parser
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import one_line

GROUPS = (
    topics,
    produce,
    consume,
    groups,
    transactions,
    cluster,
    console,
    acls,
    users,
    quotas,
    certs,
    log,
    remote,
    completion,
)
FAILED, USAGE = 1, 2
SIGNAL_STATUS = 128  # plus the signal's number, like a shell's status of a process that a signal ended


class EndedBySignal(KeyboardInterrupt):
    """SIGTERM or SIGHUP asks the command to end. A consumer then leaves its group, and a producer waits for
    responses."""

    def __init__(self, number: int) -> None:
        super().__init__()
        self.number = number


def build_parser() -> Parser:
    from kstore import __version__

    parser = Parser(
        prog="kstore",
        description="Manages the topics, records and groups of a running kstore or Kafka cluster.\n`kstore log`"
        " works on log directories, and needs no broker.",
        epilog="`kstore COMMAND --help` shows a command's options and examples.\nExit status: 0 success; 1 refused"
        " or failed; 2 invalid usage.",
    )
    parser.add_argument("--version", action="version", version=f"kstore {__version__}")
    commands = parser.add_subparsers(metavar="COMMAND", required=True, title="commands")
    for group in GROUPS:
        group.add_commands(commands)
    return parser


def main(arguments: Sequence[str] | None = None) -> int:
    if arguments is None:
        for number in (signal.SIGTERM, signal.SIGHUP):
            if signal.getsignal(number) is signal.SIG_DFL:  # `nohup` has SIGHUP ignored
                signal.signal(number, on_signal)
    if sys.stdout is None:
        # Records would count as printed, and the first file that is opened would get the descriptor.
        print("kstore: standard output is closed; to discard it, write >/dev/null", file=sys.stderr)
        return FAILED
    status, message = run(arguments)
    try:
        sys.stdout.flush()  # before the message on standard error
    except BrokenPipeError:
        discard_output(sys.stdout)  # the reader has closed the pipe, like `head`
    except OSError as error:
        discard_output(sys.stdout)
        status, message = FAILED, message or f"standard output: {error.strerror}"
    if message:
        try:
            # The message of a broker may contain names that other users have chosen.
            print("kstore:", "\n".join(map(one_line, message.split("\n"))), file=sys.stderr)
        except OSError:
            discard_output(sys.stderr)  # the terminal is closed
    return status


def on_signal(number: int, _frame: object) -> None:
    signal.signal(number, signal.SIG_DFL)  # a second signal ends the process at once
    raise EndedBySignal(number)


def run(arguments: Sequence[str] | None) -> tuple[int, str]:
    """Runs the command. Returns the exit status and the error message."""
    try:
        parser = build_parser()
        complete_if_asked(parser)
        options = habits.parse(parser, sys.argv[1:] if arguments is None else arguments)
        return options.run(options), ""
    except habits.NoCommandError as error:
        print(error, file=sys.stderr)
        return USAGE, ""
    except CommandError as error:
        return error.status, str(error)
    except UnicodeEncodeError as error:
        if error.encoding.lower().replace("_", "-") != "utf-8":
            return FAILED, f"standard output cannot show {error.object!r} in {error.encoding}"
        return USAGE, f"{error.object!r} is not valid UTF-8 text"
    except EndedBySignal as asked:
        return SIGNAL_STATUS + asked.number, str(asked)
    except KeyboardInterrupt as interrupt:
        return SIGNAL_STATUS + signal.SIGINT, str(interrupt)
    except BrokenPipeError:
        return 0, ""
    except OSError as error:
        # Errors of files have a file name. Without one, the error is from standard output.
        return FAILED, f"{error.filename or 'standard output'}: {error.strerror or error}"


def discard_output(stream: TextIO) -> None:
    """Redirects the stream to /dev/null, so that the flush at exit does not fail again."""
    os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())


if __name__ == "__main__":
    sys.exit(main())
