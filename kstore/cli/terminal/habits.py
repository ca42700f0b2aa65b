"""Rewrites command lines as users of rpk, kcat and Kafka's scripts type them, and names the closest word for a typo."""

import argparse
import re
from collections.abc import Iterable, Sequence

from kstore.cli.terminal.errors import UsageError

OTHER_NAMES = {
    "topic": "topics",
    "group": "groups",
    "transaction": "transactions",
    "acl": "acls",
    "user": "users",
    "quota": "quotas",
    "ls": "list",
    "health": "status",
    "info": "status",
    "metadata": "status",
}
# rpk has these commands below `topic`.
RECORD_COMMANDS = ("produce", "consume")
# Commands of rpk whose counterparts take other arguments.
RPK_COMMANDS = {
    "groups seek": "groups reset-offsets GROUP --topic TOPIC --to beginning --execute",
    "groups offset-delete": "groups delete GROUP --topic TOPIC",
    "topics trim-prefix": "topics empty TOPIC --until OFFSET",
    "topics add-partitions": "topics alter TOPIC --partitions TOTAL",
    "topics alter-config": "topics alter TOPIC --config KEY=VALUE",
    "cluster partitions": "topics reassign",
    "cluster quotas": "quotas",
    "cluster txn": "transactions",
    "acls create": "acls add",
    "acls user": "users",
    "users create": "users add",
}
# Options of rpk, kcat and Kafka's scripts. The message names ours, if the command has it.
FOREIGN_OPTIONS = {
    "-o": "--from",
    "--offset": "--from",
    "--num": "--count",
    "--max-messages": "--count",
    "--topic-config": "--config",
    "--set": "--config",
    "-F": "--config",
}
ADDRESS_OPTIONS = ("--brokers", "--broker-list", "--bootstrap-servers")
# These options have a value, and may stand before the command.
CONNECTION_OPTIONS = ("-b", "--bootstrap-server", "--config", "--command-config", "--timeout", "-X")
# argparse would take their value -1h for an option.
PLACE_OPTIONS = ("--from", "--until", "--to", "--at", "--idle-since")


class NoCommandError(UsageError):
    """Its text is the list of the commands."""


def subcommands(parser: argparse.ArgumentParser) -> dict[str, argparse.ArgumentParser]:
    found = (each for each in parser._actions if isinstance(each, argparse._SubParsersAction))
    return next((each.choices for each in found), {})


def did_you_mean(word: str, known: Iterable[str]) -> str:
    """The end of a message, or nothing if no word is similar."""
    import difflib

    closest = difflib.get_close_matches(word, list(known), n=1)
    return f"; did you mean {closest[0]}?" if closest else ""


def with_topic_key_hint(refusal: str, keys: Iterable[str]) -> str:
    """Only the broker refuses one of `keys`, because it may know more of them than this command."""
    from kstore.log.topic_keys import TOPIC_KEYS

    hints = (did_you_mean(key.lower(), TOPIC_KEYS) for key in keys if key not in TOPIC_KEYS and key in refusal)
    return refusal + next(hints, "")


def parse(parser: argparse.ArgumentParser, arguments: Sequence[str]) -> argparse.Namespace:
    """Raises UsageError."""
    rest, command, early = list(arguments), list[str](), list[str]()
    while (choices := subcommands(_parser_of(parser, command))) and rest:
        word = rest[0] = _with_own_address_option(rest[0])
        if word in CONNECTION_OPTIONS and len(rest) > 1:
            early, rest = early + rest[:2], rest[2:]
        elif word.partition("=")[0] in CONNECTION_OPTIONS or (word.startswith("-b") and len(word) > 2):
            early.append(rest.pop(0))
        elif word == "help":
            rest = [*rest[1:], "--help"]
        elif word == "version" and not command:
            rest[0] = "--version"
        elif word == "security" and not command:
            rest.pop(0)  # rpk has `acl` and `user` below it
        elif word in RECORD_COMMANDS and command == ["topics"]:
            command = []
        elif word.startswith("-"):
            early = []
            break
        else:
            command.append(_command(rest.pop(0), choices, _parser_of(parser, command).prog))
    last = _parser_of(parser, command)
    if choices and not rest:
        raise NoCommandError(last.format_help().rstrip())
    known = [name for each in last._actions for name in each.option_strings if name.startswith("--")]
    if "--bootstrap-server" in known and "--brokers" not in known:
        end = rest.index("--") if "--" in rest else len(rest)
        rest[:end] = map(_with_own_address_option, rest[:end])
    options, unknown = parser.parse_known_args([*command, *early, *_with_joined_places(rest)])
    if unknown:
        name = unknown[0].partition("=")[0]
        name = FOREIGN_OPTIONS[name] if FOREIGN_OPTIONS.get(name) in known else name
        hint = did_you_mean(name, known) if name.startswith("--") else ""
        last.error(f"unrecognized arguments: {' '.join(unknown)}{hint}")
    return options


def _with_own_address_option(word: str) -> str:
    name, equals, value = word.partition("=")
    return f"--bootstrap-server{equals}{value}" if name in ADDRESS_OPTIONS else word


def _parser_of(parser: argparse.ArgumentParser, command: Sequence[str]) -> argparse.ArgumentParser:
    for word in command:
        parser = subcommands(parser)[word]
    return parser


def _command(word: str, choices: dict[str, argparse.ArgumentParser], prog: str) -> str:
    for name in (word, OTHER_NAMES.get(word)):
        if name in choices:
            return name
    if counterpart := RPK_COMMANDS.get(f"{prog.partition(' ')[2]} {word}"):
        raise UsageError(f"{word!r} is a command of rpk; use `kstore {counterpart}`")
    hint = did_you_mean(word, choices)
    if not hint and (owners := [name for name, each in choices.items() if word in subcommands(each)]):
        hint = f"; did you mean {owners[0]} {word}?"
    raise UsageError(f"{word!r} is not a command{hint} (see `{prog} --help`)")


def _with_joined_places(words: Sequence[str]) -> list[str]:
    joined: list[str] = []
    for word in words:
        if joined and joined[-1] in PLACE_OPTIONS and "--" not in joined and re.match(r"-\d", word):
            joined[-1] += f"={word}"
        else:
            joined.append(word)
    return joined
