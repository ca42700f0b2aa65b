"""Reads CSV, as spreadsheets and `kstore log export` write it, for `kstore produce` and the fixtures."""

import csv
import re
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from itertools import chain, dropwhile
from typing import NamedTuple

from kstore.common.text_file import TooLongError

DELIMITERS = ",;\t|"
QUOTED = re.compile(r'"[^"]*"')
# A number, an amount, a date or time, a mail address, a URL, a UUID or a truth value.
DATA = re.compile(r"[-+$€£.]*\d[-+\d.,:/ TZE%€]*|\S+@\S+\.\w+|https?://.*|[\dA-F-]{36}|true|false", re.IGNORECASE)
MAX_CELL_LENGTH = 2**31 - 1


class Spelling(NamedTuple):
    """How the caller's users write the fields of `Layout`, for the messages."""

    delimiter: str
    columns: str
    has_header: str


class Layout(NamedTuple):
    """What the user has said about a file. With `columns` it has no header, unless it `has_header`."""

    spelling: Spelling
    delimiter: str | None = None
    columns: Sequence[str] | None = None
    has_header: bool = False


def read_rows(
    lines: Iterable[str], layout: Layout, warn: Callable[[str], None], longest: int
) -> Iterator[tuple[range, dict[str, str | None]]]:
    """Each row with the numbers of its lines. An empty cell without quotes is None.

    Raises ValueError, and TooLongError for a row with more than `longest` characters.
    """
    spelling, columns = layout.spelling, layout.columns
    rows = _read_cells(lines, layout, warn, longest)
    header: list[str | None] = list(columns or ())
    header_lines = range(0)
    if layout.has_header or not columns:
        header_lines, header = next(rows, (range(1, 2), []))
    names = columns or _column_names(header, header_lines.start, layout)
    origin = spelling.columns if columns else f"the header in line {header_lines.start}"
    may_repeat = len(names) > 1 or not header_lines
    for numbers, cells in rows:
        number = numbers.start
        if len(cells) < len(names) or any(cells[len(names) :]):
            hint = "; remove any title above the header" if len(names) == 1 and not columns else ""
            raise ValueError(f"line {number} has {len(cells)} cells, but {origin} has {len(names)}{hint}")
        if may_repeat and cells[1:] == header[1:] and (cells[0] or "").lstrip("\ufeff") == (header[0] or ""):
            cure = "read each file by itself" if header_lines else f"add {spelling.has_header}"
            raise ValueError(f"line {number} repeats the header; {cure}")
        may_repeat = len(names) > 1  # In a single column, a later cell may well equal the name.
        yield numbers, dict(zip(names, cells, strict=False))


def _column_names(header: Sequence[str | None], line: int, layout: Layout) -> list[str]:
    names, spelling = [(each or "").strip() for each in header], layout.spelling
    if not layout.has_header and (data := next((name for name in names if DATA.fullmatch(name[:100])), None)):
        raise ValueError(
            f"line {line} should be the header, but {data!r:.40} looks like data; name the columns with"
            f" {spelling.columns}, or confirm the header with {spelling.has_header}"
        )
    while names and not names[-1]:
        names.pop()  # spreadsheets save empty columns at the end
    for name, count in Counter(names).items():
        if count > 1:
            numbers = [number for number, each in enumerate(names, 1) if each == name]
            raise ValueError(
                f"line {line}: the columns {numbers[0]} and {numbers[1]} are both named {name!r:.60}; give all"
                f" {len(names)} columns new names with {spelling.columns} and {spelling.has_header}"
            )
    return names


def _guess_delimiter(first_line: str, option: str, warn: Callable[[str], None]) -> str:
    """The most frequent one outside of quotes."""
    bare = "".join(first_line.split('"')[::2])
    delimiter = max(DELIMITERS, key=bare.count)
    if others := " and ".join(repr(each) for each in DELIMITERS if each != delimiter and each in bare):
        warn(f"the delimiter looks like {delimiter!r}, but the first row also has {others}; choose with {option}")
    return delimiter


def _read_cells(
    lines: Iterable[str], layout: Layout, warn: Callable[[str], None], longest: int
) -> Iterator[tuple[range, list[str | None]]]:
    numbered = dropwhile(lambda each: not each[1].strip(), enumerate(lines, 1))
    number, first = next(numbered, (1, ""))
    if first.lstrip("[ ").startswith('{"'):
        raise ValueError(f"line {number} is JSON, not a CSV header; read the file as JSON")
    delimiter = layout.delimiter or _guess_delimiter(first, layout.spelling.delimiter, warn)
    if first.strip(' "\r\n') == f"sep={delimiter}":  # Excel's hint
        first = "\n"
    bare_header = QUOTED.sub('"', first).rstrip(f"{delimiter} \r\n")
    count = bare_header.count(delimiter) if delimiter != " " and (layout.has_header or not layout.columns) else 0
    # The header shows whether spaces after a delimiter, and before it, are only for the eye.
    is_padded = 0 < count == bare_header.count(f"{delimiter} ")
    is_aligned = is_padded and f" {delimiter}" in bare_header
    # The lines of the present row. The module csv does not tell which cells had quotes, and those keep their spaces.
    taken: list[str] = []

    def take() -> Iterator[str]:
        length = 0
        for line in chain([first], (line for _, line in numbered)):
            length = len(line) + (length if taken else 0)
            if length > longest:
                raise TooLongError(number, "; check the quotes of this row" if taken else "")
            taken.append(line)
            yield line

    csv.field_size_limit(MAX_CELL_LENGTH)
    try:
        for cells in csv.reader(take(), delimiter=delimiter, strict=True, skipinitialspace=is_padded):
            if '"' in (text := "".join(taken)) or "".join(cells).strip():
                yield range(number, number + len(taken)), list(_with_nulls(cells, text, is_padded, is_aligned))
            number += len(taken)
            taken.clear()
    except csv.Error as error:
        raise ValueError(f"line {number}: {error}; check the quotes of this row") from None


def _with_nulls(cells: Iterable[str], text: str, is_padded: bool, is_aligned: bool) -> Iterator[str | None]:
    """Finds each cell in the `text` of its row. Only a quote at the beginning of a cell has a meaning."""
    position = 0
    for cell in cells:
        while is_padded and text.startswith(" ", position):
            position += 1
        quotes = 2 + cell.count('"') if text.startswith('"', position) else 0
        yield cell if quotes else (cell.rstrip(" ") if is_aligned else cell) or None
        position += len(cell) + quotes + 1
