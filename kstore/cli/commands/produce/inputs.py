"""Turns the files of `kstore produce` into records: lines, rows of CSV, or JSON."""

import argparse
import io
import sys
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import nullcontext
from functools import lru_cache, partial
from typing import NamedTuple, cast

from kstore.cli.commands.produce.json_items import read_items
from kstore.cli.commands.produce.limits import Limits
from kstore.cli.commands.produce.places import Place
from kstore.cli.commands.produce.streams import hint_for_lines, unpacked, watched
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import warn
from kstore.cli.terminal.progress import Progress
from kstore.cli.values.json_records import (
    ALL_FIELDS,
    DECODER,
    RecordToSend,
    has_record_fields,
    is_export,
    json_text,
    naming_errors,
    own_names,
    parse_bytes,
    parse_record,
    record_to_send,
    resembles_export,
    with_own_names,
)
from kstore.common.csv_rows import Layout, Spelling, read_rows
from kstore.common.text_file import MARGIN, TooLongError, read_lines, text_lines
from kstore.model import JsonObject

DEFAULT_LIMITS = Limits()
AS_VALUE = (
    "all fields together are written as the value; add --json to use them as the key, value and headers of the record"
)
EDITED_EXPORT = (
    "restore the fields of the export to write its keys, headers and timestamps, or add --as-values to write each whole"
    " row as a value"
)
INCOMPLETE_EXPORT = (
    "looks like an export, but lacks a field or has an invalid partition or offset; add --json to use its key, value"
    " and headers, or --as-values to write each whole row as a value"
)
EMPTY_CELL = (
    'the value is empty, which would delete the key in a compacted topic; write "" for empty text, or send a tombstone'
    ' as JSON with "value": null'
)
SPELLING = Spelling("--delimiter", "--columns", "--has-header")


class Input(NamedTuple):
    place: Place
    record: RecordToSend


def read_records(
    options: argparse.Namespace,
    progress: Progress,
    limits: Limits = DEFAULT_LIMITS,
    on_waiting: Callable[[], bool] = lambda: True,
) -> Iterator[Input]:
    """Raises UsageError, and CommandError for a record that is too large. It does not read all of such a record."""
    for name in options.files or ["-"]:
        source, last = "standard input" if name == "-" else name, None
        try:
            with nullcontext(_raw_stdin()) if name == "-" else io.FileIO(name) as file, naming_errors(source):
                for last in _read_file(watched(file, progress, on_waiting), source, options, limits):
                    yield last
        except TooLongError as error:
            place = Place(source, error.line)
            raise CommandError(f"{place}: {options.topic}: {limits.too_large_text}{error.hint}") from None
        except MemoryError:
            raise CommandError(f"{_after(last, source)}: there is not enough memory for the document") from None
        except OSError as error:
            raise UsageError(f"{_after(last, source)}: {error.strerror or error}") from None
        except (EOFError, zlib.error) as error:
            raise UsageError(f"{_after(last, source)}: the gzip data is damaged: {error}") from None


def _raw_stdin() -> io.RawIOBase:
    """Without Python's buffer, in which data could wait while the descriptor has none."""
    return cast(io.RawIOBase, getattr(sys.stdin.buffer, "raw", sys.stdin.buffer))


def _after(last: Input | None, source: str) -> str:
    return source if last is None else f"{source}, after {last.place.end_text.removeprefix(f'{source}, ')}"


def _read_file(file: io.BufferedReader, source: str, options: argparse.Namespace, limits: Limits) -> Iterable[Input]:
    if options.whole:
        if len(content := file.read(limits.record_bytes + 1)) > limits.record_bytes:
            raise TooLongError(0)
        return [Input(Place(source), RecordToSend(None, content, []))]
    if not file.peek():
        return []  # a terminal reports its end only once
    longest = limits.text_bytes
    if not options.json and options.input_format in (None, "lines"):
        longest = limits.record_bytes + len((options.key_separator or "").encode())
    if options.input_format is None:
        if not options.json and (hint := hint_for_lines(source, file.peek())):
            warn(f"{source}: {hint}")
        pieces = iter(partial((unpacked(file) if options.json else file).readline, longest + MARGIN), b"")
        return _of_lines(read_lines(pieces), source, options, longest)
    lines = text_lines(unpacked(file), longest)
    if options.input_format == "lines":
        return _of_lines((each.rstrip("\r\n").encode() for each in lines), source, options, longest)
    return (_of_csv if options.input_format == "csv" else _of_json)(lines, source, options, longest)


def _of_lines(lines: Iterable[bytes], source: str, options: argparse.Namespace, longest: int) -> Iterator[Input]:
    """Without keys and JSON, an empty line is an empty value, like in Kafka."""
    separator, is_json = (options.key_separator or "").encode(), options.json
    for number, line in enumerate(lines, 1):
        if len(line) > longest:
            raise TooLongError(number)
        if (is_json or separator not in line) and not line.strip():
            continue
        place = Place(source, number)
        yield Input(place, _parse_json(line, place) if is_json else _split(line, separator, place))


def _parse_json(line: bytes, where: Place) -> RecordToSend:
    try:
        return parse_record(line.decode(), where)
    except UnicodeDecodeError:
        raise UsageError(f"{where}: is not UTF-8") from None


def _split(line: bytes, separator: bytes, where: Place) -> RecordToSend:
    if not separator:
        return RecordToSend(None, line, [])
    key, found, value = line.partition(separator)
    if not found:
        raise UsageError(f"{where}: has no {separator.decode()!r} between key and value")
    return RecordToSend(key, value, [])


def _of_csv(lines: Iterator[str], source: str, options: argparse.Namespace, longest: int) -> Iterator[Input]:
    was_export = False
    layout = Layout(SPELLING, options.delimiter, options.columns, options.has_header)
    rows = read_rows(lines, layout, _refuse_guess, longest)
    for numbers, row in rows:
        with naming_errors(where := Place(source, numbers[0], numbers[-1])):
            if was_export and not (options.json or is_export(row)):
                raise ValueError("the partition and the offset of an export must be whole numbers")
            was_export = not options.as_values and is_export(row)
            is_record = options.json or was_export
            fields = _record_fields(row) if is_record else {name: cell or "" for name, cell in row.items()}
            record = _record_of_item(fields, options)
            if record.value is None and not (was_export and "value_base64" in fields):
                raise ValueError(EMPTY_CELL)
            yield Input(where, record)


def _refuse_guess(doubt: str) -> None:
    raise ValueError(doubt)


def _record_fields(row: Mapping[str, str | None]) -> JsonObject:
    """A row whose columns are the fields of a record, with the types of its JSON. Raises ValueError."""
    is_own = row.keys() <= ALL_FIELDS
    row = row if is_own else with_own_names(dict(row))
    # It keeps a spreadsheet from running the cell. Other tools do not write it.
    guard = "'" if is_export(row) and (is_own or "value_base64" in row) else ""
    fields: JsonObject = {name: cell and cell.removeprefix(guard) for name, cell in row.items()}
    for name, cell in fields.items():
        if not cell:
            fields[name] = cell if name in ("key", "value") and not row.get(f"{name}_base64") else None
        elif name in ("partition", "timestamp") and cell.strip().removeprefix("-").isdecimal():
            fields[name] = int(cell)
        elif name == "headers":
            try:
                fields[name] = DECODER.decode(cell)
            except ValueError:
                raise ValueError(f'headers must be JSON such as {{"h": "1"}}, not {cell!r:.60}') from None
    return fields


def _of_json(lines: Iterator[str], source: str, options: argparse.Namespace, longest: int) -> Iterator[Input]:
    needs_objects = options.json or options.key_field is not None
    for item, line, last_line, part, is_element in read_items(lines, needs_objects=needs_objects, longest=longest):
        with naming_errors(where := Place(source, line, last_line, part, is_element)):
            yield Input(where, _record_of_item(item, options))


def _record_of_item(item: object, options: argparse.Namespace) -> RecordToSend:
    """An item is a whole record in an export and with --json, and otherwise a value. Raises ValueError."""
    fields, key_field = item if isinstance(item, dict) else {}, options.key_field
    if options.json or (not options.as_values and is_export(fields)):
        if key_field is not None:
            raise ValueError("an export has its own keys: leave out --key-field")
        return record_to_send(item)
    if options.keep_partitions:
        raise ValueError("is not a record of an export, so --keep-partitions needs --json")
    warnings = () if options.as_values else _check_plain_row(tuple(fields))
    if key_field is not None and key_field not in fields:
        raise ValueError(f"has no field {key_field!r}; its fields are {list(fields)!r:.200}")
    key = parse_bytes({"key": fields.get(key_field)}, "key")
    return RecordToSend(key, json_text(item).encode(), [], warnings=warnings)


@lru_cache(16)
def _check_plain_row(names: tuple[str, ...]) -> tuple[str, ...]:
    """The warnings for a row with these fields that becomes a value. Raises ValueError for an edited export."""
    own = own_names(names).values()
    if resembles_export(names) and ("partition" in own or "offset" in own):
        unknown = [name for name in names if own_names(names)[name] is None]
        if not unknown:
            raise ValueError(INCOMPLETE_EXPORT)
        raise ValueError(f"looks like an export, but an export has no field {unknown[0]!r:.60}; {EDITED_EXPORT}")
    return (AS_VALUE,) if has_record_fields(names) and ("key" in own or "offset" in own) else ()
