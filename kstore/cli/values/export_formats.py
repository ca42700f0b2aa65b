"""Writes records as Parquet, CSV or JSON Lines, for `log export` and `consume -o`. A writer returns their number."""

import codecs
import os
import re
import sys
from base64 import b64encode
from collections.abc import Callable, Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import nullcontext
from typing import TYPE_CHECKING, BinaryIO, Protocol

from kstore._native.batches.record import Record
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import count_text, encode_json, one_line, terminal_text
from kstore.cli.terminal.replacing import replacing
from kstore.cli.values.decoder import PARTS, Content
from kstore.cli.values.json_lines import (
    CHECKSUM_FIELDS,
    DETAIL_FIELDS,
    Decode,
    checksum_of,
    details_of,
    export_line,
    header_rows,
)
from kstore.common.times import timestamp_text
from kstore.embedded.reading.piece import Piece
from kstore.errors import KstoreError
from kstore.model import JsonObject

if TYPE_CHECKING:
    import pyarrow as pa

# Takes the number of a partition.
type Decoders = Callable[[int], Decode]

FORMATS = {".parquet": "parquet", ".csv": "csv", ".jsonl": "jsonl", ".ndjson": "jsonl"}
# Readers skip row groups by the statistics of the first columns. A dictionary of keys or values rarely pays.
PARQUET_OPTIONS = {
    "compression": "zstd",
    "use_dictionary": ["partition"],
    "write_statistics": ["partition", "offset", "timestamp", "key"],
    "column_encoding": dict.fromkeys(("offset", "timestamp"), "DELTA_BINARY_PACKED"),
}
CSV_HEADER = "partition,offset,timestamp,key,value,headers,key_base64,value_base64"
# A spreadsheet runs a cell that begins like this.
FORMULA = r"[=+\-@＝＋－＠]"
# It reads such a cell as a number, an amount, a date or a time, and shows it in its own way: 007, 1.10, 1e5, 1/2.
NUMBER = r"(?=[^\w;\r\n]*+\d)(?:(?:[\d-]++T)?[\d.,:/%$€£()\- ]++|[\d.,]++[eE][+-]?\d++ *+)"
# The names of months in English, German, French and Spanish, with their short forms.
MONTH = (
    "jan(?:uary?|v|vier)?|feb(?:ruary?|rero)?|f[ée]vr(?:ier)?|mar(?:ch|s|zo)?|märz?|mrz|apr(?:il)?|avr(?:il)?|ma[yi]"
    "|mayo|jun(?:e|io?)?|juin|jul(?:y|io?)?|juil(?:let)?|aug(?:ust)?|août|sep(?:t|tember|tembre|tiembre)?"
    "|o[ck]t(?:ober|obre|ubre)?|nov(?:ember|embre|iembre)?|d[eé][cz](?:ember|embre)?|ene(?:ro)?|abr(?:il)?|ago(?:sto)?"
    "|dic(?:iembre)?"
)
WEEKDAY = "(?:mon|tues?|wed(?:nes)?|thu(?:rs?)?|fri|sat(?:ur)?|sun)(?:day)?"
# It does the same with numbers beside such words and signs: Jan 5, MARCH1, 12:30 PM, ¥5.
WORD = rf"(?:{MONTH}|{WEEKDAY}|[ap]\.?m|(?<= )[ap])(?![^\W\d])|[¥₩₹₽￥年月日년월일]"
WORDED_NUMBER = rf"(?=[^\d;\r\n]{{0,30}}+\d)(?i:(?:[\d.,:/\- ]*+(?:{WORD})){{1,4}}+)[\d.,:/\- ]*+"
# These become a truth value or an error.
CONSTANT = r"(?i:true|false|wahr|falsch|vrai|faux|verdadero|falso|#(?:n/a|(?:div/0|null|num|ref|value)!|name\?))"
CONVERTED = f"(?:{NUMBER}|{WORDED_NUMBER}|{CONSTANT})"
# It keeps the digits of a number that has no needless zero, and no more than 15 of them.
PLAIN_NUMBER = r"(?![\d.]{16})(?:0|[1-9]\d*+)(?:\.\d*[1-9])?"
# An apostrophe in front prevents both. Text that begins with one gets another, so that a program can remove it.
CHANGED_BY_SPREADSHEETS = re.compile(rf"['\t\r\n]|\s*+{FORMULA}|(?!{PLAIN_NUMBER}\Z)\s*+{CONVERTED}\s*+\Z")
# A spreadsheet that splits at semicolons ignores our quotes. So new cells begin inside the text, where no apostrophe
# can protect them.
CELL_END = r"[;\r\n]"
CHANGED_INSIDE = re.compile(
    rf'{CELL_END}(?:[^\S\r\n]|")*+(?:{FORMULA}|(?!{PLAIN_NUMBER}{CELL_END}){CONVERTED}{CELL_END})'
)
CONTROLS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")


class Records(Protocol):
    """A writer calls one of the two methods, once. They raise CommandError or KstoreError if records are missing."""

    def pieces(self) -> Iterator[tuple[int, Piece]]:
        """Each piece with the number of its partition. A piece must be used up before the next one is taken."""

    def batches(self) -> Iterator[pa.RecordBatch]:
        """The same records with the columns of a scan."""


def format_of(path: str) -> str | None:
    return FORMATS.get(os.path.splitext(path)[1].lower())


def write_records(source: Records, kind: str, path: str | None, decoders: Decoders | None) -> int:
    """Writes to standard output, or replaces the file once it is complete and synced. Raises CommandError, OSError."""
    try:
        with nullcontext(sys.stdout.buffer) if path is None else replacing(path) as out:
            count = WRITERS[kind](source, out, decoders)
            out.flush()
    except KstoreError as error:
        raise CommandError(str(error)) from error
    except KeyboardInterrupt as interrupt:
        interrupt.args = ("interrupted before the export was complete; repeat the command",)
        raise
    return count


def report_written(count: int, path: str) -> None:
    print(f"{count_text(count, 'record')} written to {one_line(path)}", file=sys.stderr)


def write_parquet(source: Records, out: BinaryIO, decoders: Decoders | None) -> int:
    """A thread compresses each batch while the next one is read."""
    try:
        from kstore.embedded.reading.views.arrow import SCHEMA
    except ImportError as error:
        raise CommandError(str(error)) from error
    from pyarrow.parquet import ParquetWriter

    schema, batches, count = SCHEMA, source.batches(), 0
    if decoders is not None:
        schema, batches = _decoded_batches(schema, batches, decoders)
    with ParquetWriter(out, schema, **PARQUET_OPTIONS) as writer, ThreadPoolExecutor(1) as thread:
        writing: Future[None] = thread.submit(lambda: None)
        for batch in batches:
            writing.result()
            writing, count = thread.submit(writer.write_batch, batch), count + batch.num_rows
        writing.result()
    return count


def _decoded_batches(
    plain: pa.Schema, batches: Iterator[pa.RecordBatch], decoders: Decoders
) -> tuple[pa.Schema, Iterator[pa.RecordBatch]]:
    """`key` and `value` become text, which is null for other bytes. The bytes move to `key_bytes` and `value_bytes`."""
    import pyarrow as pa

    kept = [each.with_name(f"{each.name}_bytes") if each.name in PARTS else each for each in plain]
    schema = pa.schema([*kept, *(pa.field(name, pa.string()) for name in (*PARTS, *DETAIL_FIELDS))])

    def added_cells(row: JsonObject) -> list[str | None]:
        headers = [(each["key"], each["value"]) for each in row["headers"]]
        record = Record(row["offset"], -1, row["key"], row["value"], headers)
        contents = [decoders(row["partition"])(record, part) for part in PARTS]
        texts = [each.text if each and (each.form or each.text.encode() == each.data) else None for each in contents]
        return [*texts, *_details(contents)]

    def decoded(batch: pa.RecordBatch) -> pa.RecordBatch:
        added = zip(*map(added_cells, batch.drop_columns("timestamp").to_pylist()), strict=True)
        return pa.record_batch([*batch.columns, *(pa.array(each, pa.string()) for each in added)], schema=schema)

    return schema, map(decoded, batches)


def _details(contents: list[Content | None]) -> list[str | None]:
    return [None if each is None else str(each) for content in contents for each in details_of(content)]


def write_json_lines(source: Records, out: BinaryIO, decoders: Decoders | None) -> int:
    """The rows have the form that `kstore produce --json` reads."""
    count = 0
    for partition, record in _records(source):
        out.write(export_line(partition, record, decoders(partition) if decoders else None).encode())
        count += 1
    return count


def write_csv(source: Records, out: BinaryIO, decoders: Decoders | None) -> int:
    """Null is an empty cell, and empty text is `""`. For that, the module csv would quote every other cell too."""
    is_terminal = out.isatty()
    header = ",".join([CSV_HEADER, *(DETAIL_FIELDS + CHECKSUM_FIELDS if decoders else ())])
    # Excel needs the byte order mark to recognize UTF-8.
    out.write((b"" if is_terminal else codecs.BOM_UTF8) + f"{header}\r\n".encode())
    count = 0
    for partition, record in _records(source):
        if decoders is None:
            (key, key_base64), (value, value_base64), details = _cells(record.key), _cells(record.value), ""
        else:
            contents = [decoders(partition)(record, part) for part in PARTS]
            (key, key_base64, key_checksum), (value, value_base64, value_checksum) = map(_decoded_cells, contents)
            details = "".join(f",{_quoted(_escaped(each))}" if each else "," for each in _details(contents))
            details += f",{key_checksum},{value_checksum}"
        timestamp = timestamp_text(record.timestamp) if record.timestamp >= 0 else ""
        headers = _quoted(_escaped(encode_json(header_rows(record)))) if record.headers else ""
        line = f"{partition},{record.offset},{timestamp},{key},{value},{headers},{key_base64},{value_base64}{details}"
        out.write(f"{terminal_text(line) if is_terminal else line}\r\n".encode())
        count += 1
    return count


def _records(source: Records) -> Iterator[tuple[int, Record]]:
    return ((partition, record) for partition, piece in source.pieces() for record in piece)


def _cells(data: bytes | None) -> tuple[str, str]:
    """The cell for text, and the cell for other bytes."""
    if data is None:
        return "", ""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return "", _quoted(b64encode(data).decode())
    if CONTROLS.search(text) or CHANGED_INSIDE.search(text):
        return "", _quoted(b64encode(data).decode())
    return _quoted(text), ""


def _decoded_cells(content: Content | None) -> tuple[str, str, str]:
    """The cells for the text, the bytes, and the checksum of the text."""
    if content is None or content.form is None:
        return *_cells(content.data if content else None), ""
    text = CONTROLS.sub(_unicode_escape, _escaped(content.text) if content.is_json else content.text)
    text, cell = ("", "") if CHANGED_INSIDE.search(text) else (text, _quoted(text))
    return cell, _quoted(b64encode(content.data).decode()), checksum_of(text, is_json=content.is_json)


def _escaped(text: str) -> str:
    """One line of JSON with the same value, or a remark, in which a spreadsheet finds no cell that it would change."""
    return re.sub(CELL_END, _unicode_escape, text) if CHANGED_INSIDE.search(text) else text


def _unicode_escape(character: re.Match[str]) -> str:
    return f"\\u{ord(character[0]):04x}"


def _quoted(text: str) -> str:
    guard = "'" if CHANGED_BY_SPREADSHEETS.match(text) else ""
    return '"' + guard + text.replace('"', '""') + '"'


WRITERS = {"parquet": write_parquet, "csv": write_csv, "jsonl": write_json_lines}
