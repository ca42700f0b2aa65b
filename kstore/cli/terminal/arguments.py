"""Declares command lines with argparse, like `kstore-server`, and with examples in each help text.

A declaration imports nothing that only the command needs. `run` imports it, so that the help and errors appear at once.
"""

import argparse
from collections.abc import Callable
from typing import Any, NoReturn

from kstore.cli.terminal.errors import UsageError
from kstore.model import LONG_MAX

Run = Callable[[argparse.Namespace], int]
# The type of add_subparsers(), for which argparse has no public name.
Commands = Any


class Formatter(argparse.RawDescriptionHelpFormatter):
    """Keeps the line breaks of descriptions and examples."""

    def __init__(self, prog: str) -> None:
        super().__init__(prog, max_help_position=30)


class Parser(argparse.ArgumentParser):
    """Reports an error in one line, with the command that shows the help."""

    def __init__(self, **options: Any) -> None:
        options.setdefault("formatter_class", Formatter)
        options.setdefault("allow_abbrev", False)
        super().__init__(**options)

    def error(self, message: str) -> NoReturn:
        raise UsageError(f"{message} (see `{self.prog} --help`)")


def add_group(commands: Commands, name: str, summary: str) -> Commands:
    """Adds a command that only has subcommands, such as `topics`."""
    parser = commands.add_parser(name, help=summary, description=summary)
    return parser.add_subparsers(metavar="COMMAND", required=True, title="commands")


def add_command(
    commands: Commands,
    name: str,
    run: Run,
    *,
    summary: str,
    description: str = "",
    examples: str = "",
    needs_output: bool = False,
) -> argparse.ArgumentParser:
    """Adds a command. `run` gets the parsed arguments and returns the exit status.

    A command that `needs_output` ends when its output fails. Any other one finishes its work; see `streams.py`.
    """
    parser: argparse.ArgumentParser = commands.add_parser(
        name,
        help=summary,
        description=description or summary,
        epilog=f"examples:\n{indent(examples)}" if examples else None,
    )
    parser.set_defaults(run=run, needs_output=needs_output)
    return parser


def indent(text: str) -> str:
    return "\n".join(f"  {line}".rstrip() for line in text.strip("\n").splitlines())


def add_json(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--json", action="store_true", help="print one JSON document per line")


def integer(least: int, most: int = LONG_MAX) -> Callable[[str], int]:
    """An argument type for numbers from `least` to `most`."""

    def parse(text: str) -> int:
        value = int(text)
        if not least <= value <= most:
            raise argparse.ArgumentTypeError(f"{value} is not in [{least}, {most}]")
        return value

    parse.__name__ = "number"  # argparse uses this name in errors of int()
    return parse
