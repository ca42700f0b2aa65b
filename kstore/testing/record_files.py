"""Reads records from JSON Lines and CSV files, as editors and spreadsheets save them."""

import io
import json
import warnings
from collections.abc import Iterable, Iterator
from pathlib import Path

from kstore.common.csv_rows import Layout, Spelling, read_rows
from kstore.common.text_file import text_lines
from kstore.testing.records import TopicRecord

JSON_SUFFIXES, CSV_SUFFIXES = (".jsonl", ".ndjson"), (".csv", ".tsv")
SPELLING = Spelling("delimiter=", "columns=", "has_header=True")


def read_records(path: Path, key: str | None, encoding: str, layout: Layout) -> list[TopicRecord]:
    """One record for each line or row. `key` names the field for its key. Raises ValueError, OSError."""
    if (suffix := path.suffix.lower()) not in (*JSON_SUFFIXES, *CSV_SUFFIXES):
        raise ValueError(f"{path}: the name must end in one of {', '.join(JSON_SUFFIXES + CSV_SUFFIXES)}")
    if suffix in JSON_SUFFIXES and layout != Layout(SPELLING):
        raise ValueError(f"{path}: delimiter, columns and has_header apply only to CSV")
    lines = text_lines(io.BytesIO(content := path.read_bytes()), len(content), encoding)
    try:
        if suffix in JSON_SUFFIXES:
            return list(_json_lines(lines, key))
        rows = read_rows(lines, layout, lambda text: warnings.warn(f"{path}: {text}", stacklevel=2), len(content))
        objects = ((numbers.start, {name: cell or "" for name, cell in row.items()}) for numbers, row in rows)
        return [TopicRecord(fields, _key_of(fields, key, line)) for line, fields in objects]
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None


def _json_lines(lines: Iterable[str], key: str | None) -> Iterator[TopicRecord]:
    for number, line in enumerate(map(str.strip, lines), 1):
        if not line:
            continue
        try:
            fields = json.loads(line)
        except json.JSONDecodeError as error:
            raise ValueError(f"line {number} is not JSON: {error.msg} at column {error.colno}") from None
        yield TopicRecord(line, _key_of(fields, key, number))


def _key_of(fields: object, key: str | None, line: int) -> object:
    if key is None:
        return None
    if not isinstance(fields, dict) or key not in fields:
        raise ValueError(f"line {line} has no field {key!r}: {fields!r:.200}")
    return fields[key]
