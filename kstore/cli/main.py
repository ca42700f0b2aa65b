"""The command `kstore`: topics, records and groups of a running broker, and log directories without one."""

import argparse
import signal
import sys
from collections.abc import Sequence

from kstore.cli.commands import acls, certs, completion, forward, quotas, users
from kstore.cli.commands.cluster import command as cluster
from kstore.cli.commands.consume import command as consume
from kstore.cli.commands.groups import command as groups
from kstore.cli.commands.log import command as log
from kstore.cli.commands.produce import command as produce
from kstore.cli.commands.remote import command as remote
from kstore.cli.commands.topics import command as topics
from kstore.cli.commands.transactions import command as transactions
from kstore.cli.console import command as console
from kstore.cli.inspection.completers import complete_if_asked
from kstore.cli.terminal import habits
from kstore.cli.terminal.arguments import Parser
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import one_line
from kstore.cli.terminal.streams import (
    CLOSED_OUTPUT,
    discard_output,
    replace_closed_streams,
    tolerant_stderr,
    tolerant_stdout,
)

GROUPS = (
    topics,
    produce,
    consume,
    forward,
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
        print(f"kstore: {CLOSED_OUTPUT}", file=sys.stderr)
        return FAILED
    replace_closed_streams()
    with tolerant_stderr():
        status, message = run(arguments)
        try:
            sys.stdout.flush()  # before the message on standard error
        except BrokenPipeError:
            discard_output(sys.stdout)  # the reader has closed the pipe, like `head`
        except OSError as error:
            discard_output(sys.stdout)
            status, message = FAILED, message or f"standard output: {error.strerror}"
        except KeyboardInterrupt as interrupt:
            discard_output(sys.stdout)
            status = status_after(interrupt)
        if message:
            # The message of a broker may contain names that other users have chosen.
            print("kstore:", "\n".join(map(one_line, message.split("\n"))), file=sys.stderr)
    return status


def on_signal(number: int, _frame: object) -> None:
    signal.signal(number, signal.SIG_DFL)  # a second signal ends the process at once
    raise EndedBySignal(number)


def status_after(interrupt: KeyboardInterrupt) -> int:
    return SIGNAL_STATUS + (interrupt.number if isinstance(interrupt, EndedBySignal) else signal.SIGINT)


def run(arguments: Sequence[str] | None) -> tuple[int, str]:
    """Runs the command. Returns the exit status and the error message."""
    try:
        parser = build_parser()
        complete_if_asked(parser)
        options = habits.parse(parser, sys.argv[1:] if arguments is None else arguments)
        return (run_until_output_fails if options.needs_output else run_to_the_end)(options), ""
    except habits.NoCommandError as error:
        print(error, file=sys.stderr)
        return USAGE, ""
    except CommandError as error:
        return error.status, str(error)
    except UnicodeEncodeError as error:
        if error.encoding.lower().replace("_", "-") != "utf-8":
            return FAILED, f"standard output cannot show {error.object!r} in {error.encoding}"
        return USAGE, f"{error.object!r} is not valid UTF-8 text"
    except KeyboardInterrupt as interrupt:
        return status_after(interrupt), str(interrupt)
    except OSError as error:
        return FAILED, f"{error.filename}: {error.strerror}" if error.filename else error.strerror or str(error)


def run_until_output_fails(options: argparse.Namespace) -> int:
    try:
        status: int = options.run(options)
    except BrokenPipeError:
        return 0
    except OSError as error:
        error.filename = error.filename or "standard output"  # Errors of other files have a name.
        raise
    return status


def run_to_the_end(options: argparse.Namespace) -> int:
    try:
        with tolerant_stdout() as output:
            status: int = options.run(options)
    except KeyboardInterrupt as interrupt:
        interrupt.args = interrupt.args or ("interrupted; check what the command has done before you repeat it",)
        raise
    return FAILED if output.has_failed else status


if __name__ == "__main__":
    sys.exit(main())
