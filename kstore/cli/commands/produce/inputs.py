"""Turns the files of `kstore produce` into records: lines, rows of CSV, or JSON."""

import argparse
import io
import sys
import zlib
from collections.abc import Iterable, Iterator
from typing import NamedTuple, cast

from kstore.cli.commands.produce.csv_rows import read_rows, record_fields
from kstore.cli.commands.produce.json_items import read_items
from kstore.cli.commands.produce.records import (
    RecordToSend,
    has_record_fields,
    is_export,
    json_text,
    naming_errors,
    parse_bytes,
    parse_record,
    record_to_send,
)
from kstore.cli.commands.produce.streams import counted, hint_for_lines, text_lines, unpacked
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.progress import Progress
from kstore.text_file import read_lines

AS_VALUE = (
    "all fields together are written as the value; add --json to use them as the key, value and headers of the record"
)
EMPTY_CELL = 'a row without a value is a tombstone, which deletes its key in a compacted topic; "" is empty text'


class Input(NamedTuple):
    where: str
    record: RecordToSend


def read_records(options: argparse.Namespace, progress: Progress) -> Iterator[Input]:
    """Raises UsageError."""
    for name in options.files or ["-"]:
        source = "standard input" if name == "-" else name
        try:
            with (
                cast(io.BufferedIOBase, sys.stdin.buffer) if name == "-" else open(name, "rb") as file,
                naming_errors(source),
            ):
                yield from _read_file(counted(file, progress), source, options)
        except OSError as error:
            raise UsageError(f"{name}: {error.strerror or error}") from None
        except (EOFError, zlib.error) as error:
            raise UsageError(f"{source}: the gzip data is damaged: {error}") from None


def _read_file(file: io.BufferedReader, source: str, options: argparse.Namespace) -> Iterable[Input]:
    if options.whole:
        return [Input(source, RecordToSend(None, file.read(), []))]
    if not file.peek():
        return []  # a terminal reports its end only once
    if options.input_format is None:
        if not options.json and (hint := hint_for_lines(source, file.peek())):
            warn(f"{source}: {hint}")
        return _of_lines(read_lines(unpacked(file) if options.json else file), source, options)
    lines = text_lines(unpacked(file))
    if options.input_format == "lines":
        return _of_lines((each.rstrip("\r\n").encode() for each in lines), source, options)
    return (_of_csv if options.input_format == "csv" else _of_json)(lines, source, options)


def _of_lines(lines: Iterable[bytes], source: str, options: argparse.Namespace) -> Iterator[Input]:
    """Without keys and JSON, an empty line is an empty value, like in Kafka."""
    separator = (options.key_separator or "").encode()
    for number, line in enumerate(lines, 1):
        where = f"{source}, line {number}"
        if not line.strip() and (options.json or separator not in line):
            continue
        yield Input(where, _parse_json(line, where) if options.json else _split(line, separator, where))


def _parse_json(line: bytes, where: str) -> RecordToSend:
    try:
        return parse_record(line.decode(), where)
    except UnicodeDecodeError:
        raise UsageError(f"{where}: is not UTF-8") from None


def _split(line: bytes, separator: bytes, where: str) -> RecordToSend:
    if not separator:
        return RecordToSend(None, line, [])
    key, found, value = line.partition(separator)
    if not found:
        raise UsageError(f"{where}: has no {separator.decode()!r} between key and value")
    return RecordToSend(key, value, [])


def _of_csv(lines: Iterator[str], source: str, options: argparse.Namespace) -> Iterator[Input]:
    was_export = False
    for number, row in read_rows(lines, options.delimiter, options.columns, lambda text: warn(f"{source}: {text}")):
        with naming_errors(where := f"{source}, line {number}"):
            if was_export and not (options.json or is_export(row)):
                raise ValueError("the partition and the offset of an export must be whole numbers")
            was_export = is_export(row)
            is_record = options.json or was_export
            fields = record_fields(row) if is_record else {name: cell or "" for name, cell in row.items()}
            record = _record_of_item(fields, options)
            if record.value is None and has_record_fields(row) and not was_export:
                record = record._replace(warnings=(*record.warnings, EMPTY_CELL))
            yield Input(where, record)


def _of_json(lines: Iterator[str], source: str, options: argparse.Namespace) -> Iterator[Input]:
    for place, item in read_items(lines, needs_objects=options.json or options.key_field is not None):
        with naming_errors(where := f"{source}, {place}"):
            yield Input(where, _record_of_item(item, options))


def _record_of_item(item: object, options: argparse.Namespace) -> RecordToSend:
    """An item is a whole record in an export and with --json, and otherwise a value. Raises ValueError."""
    fields, key_field = item if isinstance(item, dict) else {}, options.key_field
    if options.json or is_export(fields):
        if key_field is not None:
            raise ValueError("an export has its own keys: leave out --key-field")
        return record_to_send(item)
    if options.keep_partitions:
        raise ValueError("is not a record of an export, so --keep-partitions needs --json")
    if key_field is not None and key_field not in fields:
        raise ValueError(f"has no field {key_field!r}; its fields are {list(fields)!r:.200}")
    key = parse_bytes({"key": fields.get(key_field)}, "key")
    warnings = (AS_VALUE,) if ("key" in fields or "offset" in fields) and has_record_fields(fields) else ()
    return RecordToSend(key, json_text(item).encode(), [], warnings=warnings)
