"""Shell completion of `kstore`. `kstore completion bash|zsh|fish` prints the script for the shell.

argcomplete runs the command to get the possible completions, so they always match the installed version. Topics and
groups come from the broker, which has one second to respond.
"""

import argparse
import os
from typing import TYPE_CHECKING

if TYPE_CHECKING:
    from confluent_kafka.admin import AdminClient

    from kstore.cli.clients.librdkafka import Connection

COMPLETION_TIMEOUT = 1.0


def complete_if_asked(parser: argparse.ArgumentParser) -> None:
    """If a shell has started this process to complete a line, completes it and exits."""
    if "_ARGCOMPLETE" not in os.environ:
        return
    import argcomplete

    argcomplete.autocomplete(parser)


def complete_topics(prefix: str, parsed_args: argparse.Namespace, **_: object) -> list[str]:
    connection, admin = ask(parsed_args)
    return [topic for topic in connection.metadata(admin).topics if topic.startswith(prefix)]


def complete_groups(prefix: str, parsed_args: argparse.Namespace, **_: object) -> list[str]:
    connection, admin = ask(parsed_args)
    connection.metadata(admin)
    found = admin.list_consumer_groups(request_timeout=COMPLETION_TIMEOUT).result()
    return [group.group_id for group in found.valid if group.group_id.startswith(prefix)]


def ask(parsed_args: argparse.Namespace) -> "tuple[Connection, AdminClient]":
    from kstore.cli.clients.librdkafka import Connection

    parsed_args.timeout = COMPLETION_TIMEOUT
    connection = Connection(parsed_args)
    return connection, connection.admin()


def add_topic(parser: argparse.ArgumentParser, *, nargs: str | None = None) -> None:
    """Adds the argument TOPIC, as `topic` for one or as `topics` for several."""

    if nargs is None:
        argument = parser.add_argument("topic", metavar="TOPIC")
    else:
        argument = parser.add_argument("topics", metavar="TOPIC", nargs=nargs)
    argument.completer = complete_topics  # type: ignore[attr-defined]
