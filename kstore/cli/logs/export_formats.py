"""Writes the records of a scan as Parquet, CSV or JSON Lines. Each function returns the number of records."""

import codecs
import re
from base64 import b64encode
from collections.abc import Iterator
from typing import BinaryIO

from kstore._native.batches.record import Record
from kstore.cli.logs.rows import put_bytes
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import encode_json, terminal_text, timestamp_text
from kstore.embedded.reading.scan import Scan
from kstore.model import JsonObject

CSV_HEADER = "partition,offset,timestamp,key,value,headers,key_base64,value_base64\r\n"
# A spreadsheet would run such text as a formula, or change it as a number: leading zeros, exponents, more than 15
# digits. An apostrophe prevents that. Text with a leading apostrophe gets one too, so that a program can remove it.
CHANGED_BY_SPREADSHEETS = re.compile(r"\s*[=+\-@＝＋－＠]|['\t\r\n]|\s*(0\d+|\d{16,}|[\d.]+[eE][+-]?\d+)\s*$")
CONTROLS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")


def write_parquet(scan: Scan, out: BinaryIO) -> int:
    try:
        batches = scan.to_reader()
    except ImportError as error:
        raise CommandError(str(error)) from error
    from pyarrow.parquet import ParquetWriter

    count = 0
    with ParquetWriter(out, batches.schema, compression="zstd") as writer:
        for batch in batches:
            writer.write_batch(batch)
            count += batch.num_rows
    return count


def write_json_lines(scan: Scan, out: BinaryIO) -> int:
    """The rows have the form that `kstore produce --json` reads."""
    count = 0
    for partition, record in _records(scan):
        timestamp = record.timestamp if record.timestamp >= 0 else None
        row: JsonObject = {"partition": partition, "offset": record.offset, "timestamp": timestamp}
        put_bytes(row, "key", record.key)
        put_bytes(row, "value", record.value)
        row["headers"] = _headers(record)
        out.write(f"{encode_json(row)}\n".encode())
        count += 1
    return count


def write_csv(scan: Scan, out: BinaryIO) -> int:
    """Null is an empty cell, and empty text is `""`. The module csv of Python 3.11 cannot tell them apart."""
    is_terminal = out.isatty()
    # Excel needs the byte order mark to recognize UTF-8.
    out.write((b"" if is_terminal else codecs.BOM_UTF8) + CSV_HEADER.encode())
    count = 0
    for partition, record in _records(scan):
        (key, key_base64), (value, value_base64) = _cells(record.key), _cells(record.value)
        timestamp = timestamp_text(record.timestamp) if record.timestamp >= 0 else ""
        headers = _quoted(encode_json(_headers(record))) if record.headers else ""
        line = f"{partition},{record.offset},{timestamp},{key},{value},{headers},{key_base64},{value_base64}"
        out.write(f"{terminal_text(line) if is_terminal else line}\r\n".encode())
        count += 1
    return count


def _records(scan: Scan) -> Iterator[tuple[int, Record]]:
    return ((partition, record) for partition, piece in scan._pieces() for record in piece)


def _headers(record: Record) -> list[JsonObject]:
    return [put_bytes({"key": name}, "value", value) for name, value in record.headers]


def _cells(data: bytes | None) -> tuple[str, str]:
    """The cell for text, and the cell for other bytes."""
    if data is None:
        return "", ""
    try:
        text = data.decode()
    except UnicodeDecodeError:
        return "", _quoted(b64encode(data).decode())
    return ("", _quoted(b64encode(data).decode())) if CONTROLS.search(text) else (_quoted(text), "")


def _quoted(text: str) -> str:
    guard = "'" if CHANGED_BY_SPREADSHEETS.match(text) else ""
    return '"' + guard + text.replace('"', '""') + '"'


WRITERS = {"parquet": write_parquet, "csv": write_csv, "jsonl": write_json_lines}
