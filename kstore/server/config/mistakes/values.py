"""Mistakes that come from the habits of other formats and of shells.

A properties file has no comment behind a value, no quotes, no variables and no UTF-8. A message never shows a secret.
"""

import os
import re
from collections.abc import Iterator, Sequence
from typing import NamedTuple

from kstore.log.file_table import META_PROPERTIES
from kstore.log.topic_keys import BROKER_SYNONYMS
from kstore.server.config.config_keys import base_name, is_shown, may_hold_secret
from kstore.server.config.properties_file import Property

OPENING_QUOTES, CLOSING_QUOTES = "\"'\u201c\u201e\u2018", "\"'\u201d\u201c\u2019"
DIRECTORY_KEYS = ("log.dir", "log.dirs", "metadata.log.dir")


class Mistake(NamedTuple):
    text: str
    is_error: bool  # Records would go to another directory than the intended one, or be deleted.


def mistakes_in(properties: Sequence[Property]) -> list[Mistake]:
    """The probable mistakes in the file or the arguments."""
    mistakes = []
    effective: dict[str, Property] = {}
    for entry in properties:
        earlier = effective.get(entry.key)
        if earlier and _source(earlier) == _source(entry) and earlier.value.strip() != entry.value.strip():
            mistakes.append(_overruled(earlier, f"{entry.origin} sets it again", _keeps_records(earlier)))
        effective[entry.key] = entry
    for entry in effective.values():
        shown = "the value " if may_hold_secret(entry.key, entry.value) else f"{entry.value.strip()!r} "
        for mistake in _mistakes_of(entry):
            text, is_error = f"{entry.origin}: {entry.key}: {shown}{mistake}", _is_wrong_directory(entry)
            if is_error and any(os.path.exists(f"{each.strip()}/{META_PROPERTIES}") for each in entry.value.split(",")):
                text += ". A directory with exactly this name contains a broker's data, so rename that one too"
            mistakes.append(Mistake(text, is_error))
    return mistakes + list(_hidden_synonyms(effective))


def _is_wrong_directory(entry: Property) -> bool:
    """For a value with a mistake. A program's path may contain anything, but no shell has expanded such a beginning."""
    if entry.origin == "--data-dir":
        return entry.value.startswith(("~", "$", *OPENING_QUOTES))
    return entry.key in DIRECTORY_KEYS


def _keeps_records(entry: Property) -> bool:
    return entry.key.startswith("log.retention.") and entry.value.strip() == "-1"


def _overruled(entry: Property, reason: str, is_error: bool) -> Mistake:
    if is_error:
        text = f"{entry.value.strip()!r} has no effect, because {reason}; remove one of the two"
        return Mistake(f"{entry.origin}: {entry.key}: {text}", True)
    return Mistake(f"{entry.origin}: {entry.key}: has no effect, because {reason}", False)


def _source(entry: Property) -> str:
    """The file or the option. A later source is meant to replace values of an earlier one."""
    return entry.origin.rpartition(":")[0] or entry.origin


def _hidden_synonyms(effective: dict[str, Property]) -> Iterator[Mistake]:
    """Keys that lose against one in another unit, although they come later or ask to keep all records."""
    order = list(effective)
    groups = [["log.dirs", "log.dir"], *([name for name, _ in each] for each in BROKER_SYNONYMS.values())]
    for group in groups:
        given = [effective[name] for name in group if name in effective and effective[name].value.strip()]
        for loser in given[1:]:
            winner = given[0]
            if _keeps_records(loser) and not _keeps_records(winner):
                yield _overruled(loser, f"{winner.origin} sets {winner.key}={winner.value.strip()}", True)
            elif order.index(loser.key) > order.index(winner.key):
                is_unused = loser.key == "log.dir" and loser.value.strip() not in map(
                    str.strip, winner.value.split(",")
                )
                yield _overruled(loser, f"{winner.key} is set too", is_unused and not may_hold_secret(*loser[:2]))


def _mistakes_of(entry: Property) -> Iterator[str]:
    value, name = entry.value.strip(), base_name(entry.key)
    is_path = name in DIRECTORY_KEYS or name.endswith(".location")
    items = [each.strip() for each in value.split(",")] if is_path else []
    is_utf8 = _is_utf8_read_as_latin1(entry.value)
    if is_utf8:
        yield r"is UTF-8, but was read as Latin-1; write such characters as \uXXXX"
    if "#" in value and _has_comment(value) and entry.origin != "--data-dir":
        yield "includes the text after #; a comment needs a line of its own"
    if any(len(each) > 1 and each[0] in OPENING_QUOTES and each[-1] in CLOSING_QUOTES for each in (value, *items)):
        yield "includes its quotes; leave them out"
    if is_shown(entry.key) and not is_utf8 and not value.isprintable():
        yield r"has an invisible character; a backslash is written as \\"
    if is_shown(entry.key) and "=" in value and re.search(r"\w\.[a-z.]+ ?=", value) and not name.endswith(".rules"):
        yield "seems to include the next line, because its line ends with a backslash"
    if is_path and any(each.startswith(("~", "$", "%")) or "${" in each for each in items):
        yield "is used literally, without expanding a home directory or variables; write the full path"
    if name in ("log.dir", "log.dirs") and any(
        mark in each.partition("#")[0] for each in items for mark in (";", " /", ":/")
    ):
        yield "has a directory with a separator in its name; only commas separate directories"


def _has_comment(value: str) -> bool:
    return re.search(r"(?:^|\s)#", re.sub(r'"[^"]*"', '""', value)) is not None


def _is_utf8_read_as_latin1(value: str) -> bool:
    try:
        return not value.isascii() and bool(value.encode("latin-1").decode("utf-8"))
    except UnicodeError:
        return False
