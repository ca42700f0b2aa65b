"""Reads CSV, as spreadsheets and `kstore log export` write it."""

import csv
import re
from collections.abc import Callable, Iterable, Iterator, Mapping
from itertools import chain, dropwhile

from kstore.cli.commands.produce.streams import TooLongError
from kstore.cli.values.json_records import DECODER, is_export
from kstore.model import JsonObject
from kstore.text_file import guess_delimiter

DELIMITERS = ",;\t|"
QUOTED = re.compile(r'"[^"]*"')
# A number, an amount, a date or time, a mail address, a URL, a UUID or a truth value.
DATA = re.compile(r"[-+$€£.]*\d[-+\d.,:/ TZE%€]*|\S+@\S+\.\w+|https?://.*|[\dA-F-]{36}|true|false", re.IGNORECASE)
MAX_CELL_LENGTH = 2**31 - 1


def read_rows(
    lines: Iterable[str], delimiter: str | None, columns: list[str] | None, warn: Callable[[str], None], longest: int
) -> Iterator[tuple[range, dict[str, str | None]]]:
    """Each row with the numbers of its lines. An empty cell without quotes is None. Raises ValueError.

    With `columns` the file has no header. Raises TooLongError for a row with more than `longest` characters.
    """
    rows = _read_cells(lines, delimiter, warn, longest, has_header=not columns)
    header_lines, header = (range(0), columns) if columns else next(rows, (range(1, 2), []))
    header_line = header_lines.start
    names = [(each or "").strip() for each in header]
    origin = "--columns" if columns else f"the header in line {header_line}"
    if not columns and (data := next((name for name in names if DATA.fullmatch(name[:100])), None)):
        warn(
            f"line {header_line} is taken as the header, but {data!r:.40} looks like data; if the file has no header,"
            " use --columns"
        )
    while names and not names[-1]:
        names.pop()  # spreadsheets save empty columns at the end
    if len(set(names)) < len(names):
        raise ValueError(f"line {header_line}: the header has a name twice: {names!r:.200}")
    for numbers, cells in rows:
        number = numbers.start
        if len(cells) < len(names) or any(cells[len(names) :]):
            hint = "; remove any title above the header" if len(names) == 1 and not columns else ""
            raise ValueError(f"line {number} has {len(cells)} cells, but {origin} has {len(names)}{hint}")
        if len(names) > 1 and cells[1:] == header[1:] and (cells[0] or "").lstrip("\ufeff") == header[0]:
            cure = "leave out --columns" if columns else "give each file its own -f"
            raise ValueError(f"line {number} repeats the header; {cure}")
        yield numbers, dict(zip(names, cells, strict=False))


def _read_cells(
    lines: Iterable[str], delimiter: str | None, warn: Callable[[str], None], longest: int, *, has_header: bool
) -> Iterator[tuple[range, list[str | None]]]:
    numbered = dropwhile(lambda each: not each[1].strip(), enumerate(lines, 1))
    number, first = next(numbered, (1, ""))
    if first.lstrip("[ ").startswith('{"'):
        raise ValueError(f"line {number} is JSON, not a CSV header; use --input-format json")
    if delimiter is None:
        delimiter, doubt = guess_delimiter(first, DELIMITERS)
        if doubt:
            warn(f"{doubt}; choose with --delimiter")
    if first.strip(' "\r\n') == f"sep={delimiter}":  # Excel's hint
        first = "\n"
    bare_header = QUOTED.sub('"', first).rstrip(f"{delimiter} \r\n")
    is_padded = (
        has_header and delimiter != " " and 0 < bare_header.count(delimiter) == bare_header.count(f"{delimiter} ")
    )
    # The lines of the present row, because the module csv of Python 3.11 does not tell which cells had quotes.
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
                yield range(number, number + len(taken)), list(_with_nulls(cells, text, is_padded))
            number += len(taken)
            taken.clear()
    except csv.Error as error:
        raise ValueError(f"line {number}: {error}; check the quotes of this row") from None


def _with_nulls(cells: Iterable[str], text: str, is_padded: bool) -> Iterator[str | None]:
    """Finds each cell in the `text` of its row. Only a quote at the beginning of a cell has a meaning."""
    position = 0
    for cell in cells:
        while is_padded and text.startswith(" ", position):
            position += 1
        quotes = 2 + cell.count('"') if text.startswith('"', position) else 0
        yield cell if cell or quotes else None
        position += len(cell) + quotes + 1


def record_fields(row: Mapping[str, str | None]) -> JsonObject:
    """A row whose columns are the fields of a record, with the types of its JSON. Raises ValueError."""
    guard = "'" if is_export(row) else ""  # it keeps a spreadsheet from running the cell
    fields: JsonObject = {name: cell and cell.removeprefix(guard) for name, cell in row.items()}
    for name, cell in fields.items():
        if not cell:
            fields[name] = cell if name in ("key", "value", "payload") and not row.get(f"{name}_base64") else None
        elif name in ("partition", "timestamp") and cell.strip().isdecimal():
            fields[name] = int(cell)
        elif name == "headers":
            try:
                fields[name] = DECODER.decode(cell)
            except ValueError:
                raise ValueError(f'headers must be JSON such as {{"h": "1"}}, not {cell!r:.60}') from None
    return fields
