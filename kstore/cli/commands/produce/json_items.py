"""Reads the elements of a JSON array, or JSON documents that follow each other."""

import json
import re
from collections.abc import Iterator

from kstore.cli.commands.produce.records import DECODER

SPACE = re.compile(r"\s*")


def read_items(lines: Iterator[str]) -> Iterator[tuple[str, object]]:
    """Each item with its place. JSON Lines are read one by one, and other JSON at once. Raises ValueError."""
    for number, line in enumerate(lines, 1):
        if not line.strip():
            continue
        try:
            item = DECODER.decode(line)
        except json.JSONDecodeError:
            yield from _read_documents(re.sub(r"\r\n?", "\n", line + "".join(lines)), number)
        else:
            yield from _items_of(item, number)


def _read_documents(text: str, first_line: int) -> Iterator[tuple[str, object]]:
    number, start, end = first_line, 0, 0
    while (space := SPACE.match(text, end)) and space.end() < len(text):
        number, start = number + text.count("\n", start, space.end()), space.end()
        try:
            item, end = DECODER.raw_decode(text, start)
        except json.JSONDecodeError as error:
            place = f"line {first_line + error.lineno - 1}, column {error.colno}"
            raise ValueError(f"{place}: not JSON at {text[error.pos : error.pos + 20]!r}: {error.msg}") from None
        yield from _items_of(item, number)


def _items_of(document: object, line: int) -> Iterator[tuple[str, object]]:
    if isinstance(document, list):
        yield from ((f"element {index} of the array in line {line}", each) for index, each in enumerate(document, 1))
    else:
        yield f"line {line}", document
