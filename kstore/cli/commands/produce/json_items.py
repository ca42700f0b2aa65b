"""Reads the elements of a JSON array, or JSON documents that follow each other."""

import json
import re
import sys
from collections.abc import Iterator
from itertools import chain, islice
from typing import NamedTuple

from kstore.cli.values.json_records import DECODER
from kstore.common.text_file import TooLongError

SPACE = re.compile(r"\s*")
END_OF_LINE = re.compile(r"[^\S\n]*\n")
STRING = re.compile(r'"(?:[^"\\]++|\\.)*+"?')
# An open document is checked whenever it has grown by this factor, so that a missing bracket is noticed early.
GROWTH = 4


class Item(NamedTuple):
    """A document, or an element of it. The other fields are those of `Place`."""

    content: object
    line: int
    last_line: int
    part: int
    is_element: bool = False


def read_items(lines: Iterator[str], *, needs_objects: bool, longest: int = sys.maxsize) -> Iterator[Item]:
    """An array among other documents is one item, if it may be one. Raises ValueError.

    `lines` are those of `text_lines`. Raises TooLongError for a document with more than `longest` characters, unless it
    is an array.
    """
    documents = _read_documents(lines, longest)
    first = list(islice(documents, 1))
    if first and isinstance(first[0].content, list) and not needs_objects:
        first += islice(documents, 1)
    splits_arrays = needs_objects or (len(first) == 1 and isinstance(first[0].content, list))
    for document in chain(first, documents):
        if splits_arrays and isinstance(document.content, list):
            for element, each in enumerate(document.content, 1):
                yield Item(each, document.line, document.last_line, element, is_element=True)
        else:
            yield document


def _read_documents(lines: Iterator[str], longest: int) -> Iterator[Item]:
    """Keeps only the text of the present document. `number` is the line of `start`."""
    lines = _with_line_feeds(lines, longest)
    number, previous = 1, Item(None, 0, 0, 0)
    for text in lines:
        start = end = 0
        while (space := SPACE.match(text, end)) and space.end() < len(text):
            number, start = number + text.count("\n", start, space.end()), space.end()
            is_cut, is_array = text[-1] != "\n", text[start] == "["
            if is_cut and (is_array or len(text) - start <= longest):
                rest = _rest_of_line(lines) if is_array else next(lines)
                text, start, end = text[start:] + rest, 0, 0
                continue
            try:
                content, end = DECODER.raw_decode(text, start)
            except json.JSONDecodeError as error:
                is_open = error.pos >= len(text) or (is_cut and _is_caused_by_cut(error))
                if is_open and not is_array and len(text) - start > longest:
                    raise TooLongError(number) from None
                if not is_open or not (more := "".join(_next_lines(text[start:], lines))):
                    raise ValueError(_error_text(error, start, number)) from None
                text, start, end = text[start:] + more, 0, 0
            else:
                shares_a_line = previous.last_line == number or not END_OF_LINE.match(text, end)
                part = previous.part + 1 if previous.line == number else int(shares_a_line)
                yield (previous := Item(content, number, number + text.count("\n", start, end), part))
        number += text.count("\n", start)


def _with_line_feeds(lines: Iterator[str], longest: int) -> Iterator[str]:
    """Ends each line with LF. So only the pieces of a long line lack it, and another piece always follows them."""
    is_cut = False
    for line in lines:
        is_cut = len(line) > longest and line[-1] != "\n"
        yield line if is_cut else line.rstrip("\r\n") + "\n"
    if is_cut:
        yield "\n"


def _rest_of_line(lines: Iterator[str]) -> str:
    pieces = [next(lines)]
    while pieces[-1][-1] != "\n":
        pieces.append(next(lines))
    return "".join(pieces)


def _is_caused_by_cut(error: json.JSONDecodeError) -> bool:
    return error.msg.startswith("Unterminated string") or len(error.doc) - error.pos < len("-Infinity")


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
