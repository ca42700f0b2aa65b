"""Reads the elements of a JSON array, or JSON documents that follow each other."""

import json
import re
from collections.abc import Iterator
from itertools import chain, islice
from typing import NamedTuple

from kstore.cli.commands.produce.records import DECODER

SPACE = re.compile(r"\s*")
STRING = re.compile(r'"(?:[^"\\]++|\\.)*+"?')
# An open document is checked whenever it has grown by this factor, so that a missing bracket is noticed early.
GROWTH = 4


class Document(NamedTuple):
    line: int
    content: object


def read_items(lines: Iterator[str], *, needs_objects: bool) -> Iterator[tuple[str, object]]:
    """Each item with its place. An array among other documents is one item, if it may be one. Raises ValueError."""
    documents = _read_documents(lines)
    first = list(islice(documents, 1))
    if first and isinstance(first[0].content, list) and not needs_objects:
        first += islice(documents, 1)
    splits_arrays = needs_objects or (len(first) == 1 and isinstance(first[0].content, list))
    for line, content in chain(first, documents):
        if splits_arrays and isinstance(content, list):
            for index, each in enumerate(content, 1):
                yield f"element {index} of the array in line {line}", each
        else:
            yield f"line {line}", content


def _read_documents(lines: Iterator[str]) -> Iterator[Document]:
    """Keeps only the text of the present document. `number` is the line of `start`."""
    lines = (each.rstrip("\r\n") + "\n" for each in lines)
    number = 1
    for text in lines:
        start = end = 0
        while (space := SPACE.match(text, end)) and space.end() < len(text):
            number, start = number + text.count("\n", start, space.end()), space.end()
            try:
                content, end = DECODER.raw_decode(text, start)
            except json.JSONDecodeError as error:
                if error.pos < len(text) or not (more := "".join(_next_lines(text[start:], lines))):
                    raise ValueError(_error_text(error, start, number)) from None
                text, start, end = text[start:] + more, 0, 0
            else:
                yield Document(number, content)
        number += text.count("\n", start)


def _next_lines(beginning: str, lines: Iterator[str]) -> Iterator[str]:
    """The lines up to the end of an open document, or up to its next check."""
    depth, length = _open_brackets(beginning), len(beginning)
    while depth > 0 and length < GROWTH * len(beginning) and (line := next(lines, "")):
        yield line
        depth, length = depth + _open_brackets(line), length + len(line)


def _open_brackets(text: str) -> int:
    bare = STRING.sub("", text)
    return bare.count("[") + bare.count("{") - bare.count("]") - bare.count("}")


def _error_text(error: json.JSONDecodeError, start: int, first_line: int) -> str:
    line = first_line + error.doc.count("\n", start, error.pos)
    document = f"the document from line {first_line} on: " if line > first_line else ""
    found = error.doc[error.pos : error.pos + 20]
    return f"{document}line {line}, column {error.colno}: not JSON at {found!r}: {error.msg}"
