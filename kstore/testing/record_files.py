"""Reads records from JSON Lines and CSV files, as editors and spreadsheets save them."""

import csv
import io
import json
import re
import warnings
from collections.abc import Iterator
from pathlib import Path

from kstore.testing.records import TopicRecord
from kstore.text_file import decode_text, guess_delimiter

DELIMITERS = ",;\t|"
# Not str.splitlines, which also splits at characters that a JSON string may contain.
LINE_END = re.compile(r"\r\n|\r|\n")


def read_records(path: Path, key: str | None, encoding: str) -> list[TopicRecord]:
    """One record for each line or row. `key` names the field for its key. Raises ValueError, OSError."""
    readers = {".jsonl": _json_lines, ".ndjson": _json_lines, ".csv": _csv_rows, ".tsv": _csv_rows}
    if path.suffix.lower() not in readers:
        raise ValueError(f"{path}: the name must end in one of {', '.join(readers)}")
    try:
        return list(readers[path.suffix.lower()](decode_text(path.read_bytes(), encoding), key))
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None


def _json_lines(text: str, key: str | None) -> Iterator[TopicRecord]:
    for number, line in enumerate(map(str.strip, LINE_END.split(text)), 1):
        if not line:
            continue
        try:
            fields = json.loads(line)
        except json.JSONDecodeError as error:
            raise ValueError(f"line {number} is not JSON: {error.msg} at column {error.colno}") from None
        yield TopicRecord(line, _key_of(fields, key, number))


def _csv_rows(text: str, key: str | None) -> Iterator[TopicRecord]:
    first_line = LINE_END.split(text.lstrip(), maxsplit=1)[0]
    delimiter, doubt = guess_delimiter(first_line, DELIMITERS)
    if doubt:
        warnings.warn(f"{doubt}; put the names in quotes, or begin the file with a line such as sep=;", stacklevel=2)
    if first_line == f"sep={delimiter}":  # Excel's hint
        text = text.replace(first_line, "", 1)
    reader = csv.reader(io.StringIO(_without_padding(text, delimiter), newline=""), delimiter=delimiter, strict=True)
    rows = (row for row in reader if "".join(row).strip())
    try:
        names = _column_names(next(rows, []))
        for row in rows:
            if len(row) < len(names) or "".join(row[len(names) :]).strip():
                raise ValueError(f"line {reader.line_num} has {len(row)} cells, the header has {len(names)}")
            fields = dict(zip(names, row, strict=False))
            yield TopicRecord(fields, _key_of(fields, key, reader.line_num))
    except csv.Error as error:
        raise ValueError(f"line {reader.line_num}: {error}") from None


def _without_padding(text: str, delimiter: str) -> str:
    """Removes the spaces on both sides of each cell. Those within quotes stay."""
    inner = f"[^{re.escape(delimiter)}\r\n]"
    cell = rf'(?<!{inner}) *(?:("(?:[^"]|"")*+") *(?!{inner})|({inner}*))'
    return re.sub(cell, lambda found: found[1] or found[2].rstrip(" "), text)


def _column_names(header: list[str]) -> list[str]:
    names = [name.strip() for name in header]
    while names and not names[-1]:
        names.pop()  # spreadsheets save empty columns at the end
    if len(set(names)) < len(names):
        raise ValueError(f"the header has a name twice: {names}")
    return names


def _key_of(fields: object, key: str | None, line: int) -> object:
    if key is None:
        return None
    if not isinstance(fields, dict) or key not in fields:
        raise ValueError(f"line {line} has no field {key!r}: {fields!r:.200}")
    return fields[key]
