"""Writes the records of a scan as Parquet, CSV or JSON Lines. Each function returns the number of records."""

import codecs
import re
from base64 import b64encode
from collections.abc import Callable, Iterator
from typing import TYPE_CHECKING, BinaryIO

from kstore._native.batches.record import Record
from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import encode_json, terminal_text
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
from kstore.embedded.reading.views.scan import Scan
from kstore.model import JsonObject

if TYPE_CHECKING:
    import pyarrow as pa

# Takes the number of a partition.
type Decoders = Callable[[int], Decode]

CSV_HEADER = "partition,offset,timestamp,key,value,headers,key_base64,value_base64"
# A spreadsheet runs a cell that begins like this.
FORMULA = r"[=+\-@＝＋－＠]"
# It reads such a cell as a number, an amount, a date or a time, and shows it in its own way: 007, 1.10, 1e5, 1/2.
NUMBER = r"(?=[^\w;\r\n]*+\d)(?:(?:[\d-]++T)?[\d.,:/%$€£()\- ]++|[\d.,]++[eE][+-]?\d++ *+)"
# It keeps the digits of a number that has no needless zero, and no more than 15 of them.
PLAIN_NUMBER = r"(?![\d.]{16})(?:0|[1-9]\d*+)(?:\.\d*[1-9])?"
# An apostrophe in front prevents both. Text that begins with one gets another, so that a program can remove it.
CHANGED_BY_SPREADSHEETS = re.compile(rf"['\t\r\n]|\s*+{FORMULA}|(?!{PLAIN_NUMBER}\Z)\s*+{NUMBER}\s*+\Z")
# A spreadsheet that splits at semicolons ignores our quotes. So new cells begin inside the text, where no apostrophe
# can protect them.
CELL_END = r"[;\r\n]"
CHANGED_INSIDE = re.compile(rf'{CELL_END}(?:[^\S\r\n]|")*+(?:{FORMULA}|(?!{PLAIN_NUMBER}{CELL_END}){NUMBER}{CELL_END})')
CONTROLS = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f]")


def write_parquet(scan: Scan, out: BinaryIO, decoders: Decoders | None) -> int:
    try:
        batches = scan.to_reader()
    except ImportError as error:
        raise CommandError(str(error)) from error
    from pyarrow.parquet import ParquetWriter

    if decoders is not None:
        batches = _decoded_batches(batches, decoders)
    count = 0
    with ParquetWriter(out, batches.schema, compression="zstd") as writer:
        for batch in batches:
            writer.write_batch(batch)
            count += batch.num_rows
    return count


def _decoded_batches(batches: pa.RecordBatchReader, decoders: Decoders) -> pa.RecordBatchReader:
    """`key` and `value` become text, which is null for other bytes. The bytes move to `key_bytes` and `value_bytes`."""
    import pyarrow as pa

    kept = [each.with_name(f"{each.name}_bytes") if each.name in PARTS else each for each in batches.schema]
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

    return pa.RecordBatchReader.from_batches(schema, map(decoded, batches))


def _details(contents: list[Content | None]) -> list[str | None]:
    return [None if each is None else str(each) for content in contents for each in details_of(content)]


def write_json_lines(scan: Scan, out: BinaryIO, decoders: Decoders | None) -> int:
    """The rows have the form that `kstore produce --json` reads."""
    count = 0
    for partition, record in _records(scan):
        out.write(export_line(partition, record, decoders(partition) if decoders else None).encode())
        count += 1
    return count


def write_csv(scan: Scan, out: BinaryIO, decoders: Decoders | None) -> int:
    """Null is an empty cell, and empty text is `""`. For that, the module csv would quote every other cell too."""
    is_terminal = out.isatty()
    header = ",".join([CSV_HEADER, *(DETAIL_FIELDS + CHECKSUM_FIELDS if decoders else ())])
    # Excel needs the byte order mark to recognize UTF-8.
    out.write((b"" if is_terminal else codecs.BOM_UTF8) + f"{header}\r\n".encode())
    count = 0
    for partition, record in _records(scan):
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


def _records(scan: Scan) -> Iterator[tuple[int, Record]]:
    return ((partition, record) for partition, piece in scan._pieces() for record in piece)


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
