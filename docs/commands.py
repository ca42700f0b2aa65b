"""Writes the reference of the commands from their own help: `make docs`.

It reads the parsers' declarations. argparse's formatted help would not do, because it depends on the version of Python,
the width of the terminal and the settings for colours.
"""

import argparse
import re
from collections import Counter
from collections.abc import Iterator
from itertools import groupby
from pathlib import Path
from textwrap import dedent
from typing import NamedTuple

from kstore.cli import main, server
from kstore.cli.terminal.habits import subcommands

PAGE = Path(__file__).parent / "reference" / "commands.md"
HEAD = """# Reference of the commands

<!-- `make docs` writes this page. -->

This page has the `--help` of [kstore-server](#kstore-server), and of [kstore](#kstore) with all its commands.
The guides to [the broker](../broker/run.md) and to [topics and records](../tools/start.md) show the ordinary uses."""
SHARED_HEAD = "## Shared options\n\nThe section of a command says which of these options it takes."
# The page describes these groups of options once, under the given heading. A command lists only those that differ.
SHARED = {"connection": "Connection options", "S3": "S3 options"}
# Text in backticks, or a word that Markdown would change or that a user types, such as an option or a variable.
LITERAL = re.compile(r"`[^`]*`|(?<![\w-])--?[a-zA-Z][\w-]*|\$\w+|[^\s(]*[*<\\][^\s,;)]*|\b__\w+")


class Row(NamedTuple):
    name: str
    meaning: str


def commands(parser: argparse.ArgumentParser) -> Iterator[argparse.ArgumentParser]:
    yield parser
    for each in subcommands(parser).values():
        yield from commands(each)


def as_markdown(text: str) -> str:
    return LITERAL.sub(lambda word: f"`{word[0].strip('`')}`", text)


def link(title: str) -> str:
    return f"[{title}](#{title.lower().replace(' ', '-')})"


def table(header: Row, rows: list[Row]) -> str:
    lines = [header, Row("---", "---"), *rows]
    return "\n".join("| " + " | ".join(cell.replace("|", r"\|") for cell in line) + " |" for line in lines)


def value_of(action: argparse.Action) -> str:
    """The placeholder of an argument's values, such as `TOPIC...`. It is empty for a flag."""
    if action.nargs == 0:
        return ""
    choices = action.choices and "{" + ",".join(map(str, action.choices)) + "}"
    name = str(action.metavar or choices or action.dest.upper())
    forms: dict[int | str | None, str] = {"?": f"[{name}]", "*": f"[{name}...]", "+": f"{name}..."}
    return forms.get(action.nargs, name)


def usage_of(action: argparse.Action) -> str:
    return " ".join([*action.option_strings[-1:], value_of(action)]).strip()


def synopsis(parser: argparse.ArgumentParser) -> str:
    """The command with all that it requires."""
    required = [usage_of(each) for each in parser._actions if each.option_strings and each.required]
    for group in parser._mutually_exclusive_groups:
        if group.required:
            required.append(f"({' | '.join(map(usage_of, group._group_actions))})")
    arguments = [usage_of(each) for each in parser._actions if not each.option_strings]
    has_options = any(each.option_strings and each.dest != "help" for each in parser._actions)
    return " ".join([parser.prog, *["[OPTIONS]"] * has_options, *required, *arguments])


def help_of(action: argparse.Action) -> str:
    if action.dest == "version":
        return "print the version"  # argparse's own text depends on the locale
    return as_markdown((action.help or "") % vars(action))


def rows_of(group: argparse._ArgumentGroup) -> list[Row]:
    """Leaves out `--help`, and the arguments about which the synopsis says all."""
    return [
        Row(f"`{' '.join([', '.join(action.option_strings), value_of(action)]).strip()}`", help_of(action))
        for action in group._group_actions
        if action.dest != "help" and action.help != argparse.SUPPRESS and (action.help or action.option_strings)
    ]


def shared_rows(parsers: list[argparse.ArgumentParser], title: str) -> list[Row]:
    """The options of the groups with this title, in the form that most commands have."""
    groups = [group for parser in parsers for group in parser._action_groups if group.title == title]
    return list(Counter(tuple(rows_of(group)) for group in groups).most_common(1)[0][0])


def shared_section(parsers: list[argparse.ArgumentParser], title: str) -> str:
    group = next(group for parser in parsers for group in parser._action_groups if group.title == title)
    options = table(Row("option", "meaning"), shared_rows(parsers, title))
    return "\n\n".join(filter(None, [f"### {SHARED[title]}", as_markdown(group.description or ""), options]))


def option_parts(parser: argparse.ArgumentParser, shared: dict[str, list[Row]]) -> Iterator[str]:
    positional, ordinary, *others = parser._action_groups
    if rows := rows_of(positional) + rows_of(ordinary):
        yield table(Row("argument or option", "meaning"), rows)
    for group in others:
        title, rows = group.title or "", rows_of(group)
        if title in shared:
            yield from shared_parts(title, rows, shared[title])
        elif rows:
            yield as_markdown(group.description or "")
            yield table(Row(title, "meaning"), rows)
    for exclusive in parser._mutually_exclusive_groups:
        names = ", ".join(f"`{action.option_strings[-1]}`" for action in exclusive._group_actions)
        if len(exclusive._group_actions) > 1 and not exclusive.required:
            yield f"These options exclude each other: {names}."


def shared_parts(title: str, rows: list[Row], usual: list[Row]) -> Iterator[str]:
    if [row.name for row in rows] == [row.name for row in usual]:
        different = [row for row in rows if row not in usual]
        ending = ", with these differences:" if different else "."
        yield f"It takes the [{title} options](#{SHARED[title].lower().replace(' ', '-')}){ending}"
        rows = different
    if rows:
        yield table(Row(title, "meaning"), rows)


def command_table(parser: argparse.ArgumentParser) -> str:
    """The subcommands with their summaries, or nothing."""
    summaries = [
        Row(link(f"{parser.prog} {choice.dest}"), as_markdown(choice.help or ""))
        for action in parser._actions
        if isinstance(action, argparse._SubParsersAction)
        for choice in action._choices_actions
    ]
    return table(Row("command", "purpose"), summaries) if summaries else ""


def text_of(help_text: str) -> str:
    """A description or an epilog. Its indented lines, such as the examples, keep their layout."""
    parts = []
    for is_indented, lines in groupby(help_text.splitlines(), lambda line: line.startswith(" ")):
        block = "\n".join(lines)
        if is_indented:
            parts.append(f"```text\n{dedent(block)}\n```")
        elif text := as_markdown(block.strip()):
            parts.append(text[:1].upper() + text[1:] + "." * text[-1:].isalnum())
    return "\n\n".join(parts)


def section(parser: argparse.ArgumentParser, shared: dict[str, list[Row]]) -> str:
    parts = [
        f"{'###' if len(parser.prog.split()) > 2 else '##'} {parser.prog}",
        f"```text\n{synopsis(parser)}\n```",
        text_of(parser.description or ""),
        command_table(parser),
        *option_parts(parser, shared),
        text_of(parser.epilog or ""),
    ]
    return "\n\n".join(filter(None, parts))


def all_commands() -> list[argparse.ArgumentParser]:
    return [server.build_parser(), *commands(main.build_parser())]


def page() -> str:
    parsers = all_commands()
    shared = {title: shared_rows(parsers, title) for title in SHARED}
    sections = [section(parser, shared) for parser in parsers]
    return "\n\n".join([HEAD, *sections, SHARED_HEAD, *(shared_section(parsers, title) for title in SHARED)]) + "\n"


if __name__ == "__main__":
    PAGE.write_text(page())
