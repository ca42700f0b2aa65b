"""Shell completion of `kstore`. `kstore completion bash|zsh|fish` prints the script for the shell.

argcomplete runs the command to get the possible completions, so they always match the installed version. Topics and
groups come from the broker, which has one second to respond.
"""

import argparse
import os

COMPLETION_TIMEOUT = 1.0


def complete_if_asked(parser: argparse.ArgumentParser) -> None:
    """If a shell has started this process to complete a line, completes it and exits."""
    if "_ARGCOMPLETE" not in os.environ:
        return
    import argcomplete

    argcomplete.autocomplete(parser)


def complete_topics(prefix: str, parsed_args: argparse.Namespace, **_: object) -> list[str]:
    from kstore.cli.clients.pool import Pool

    parsed_args.timeout = COMPLETION_TIMEOUT
    with Pool.from_options(parsed_args) as pool:
        return [each.name for each in pool.metadata().topics if each.name and each.name.startswith(prefix)]


def complete_groups(prefix: str, parsed_args: argparse.Namespace, **_: object) -> list[str]:
    from kstore.cli.clients.survey import short_survey
    from kstore.cli.inspection.groups import list_groups

    parsed_args.timeout = COMPLETION_TIMEOUT
    with short_survey(parsed_args) as survey:
        return [name for name in list_groups(survey, waits=False) if name.startswith(prefix)]


def add_topic(parser: argparse.ArgumentParser, *, nargs: str | None = None) -> None:
    """Adds the argument TOPIC, as `topic` for one or as `topics` for several."""

    if nargs is None:
        argument = parser.add_argument("topic", metavar="TOPIC")
    else:
        argument = parser.add_argument("topics", metavar="TOPIC", nargs=nargs)
    argument.completer = complete_topics  # type: ignore[attr-defined]
