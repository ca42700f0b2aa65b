"""The bytes of an input. All functions return data as it arrives, because the input may be a pipe."""

import io
import re
import select
from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.cli.terminal.pipes import Receipts
from kstore.cli.terminal.progress import Progress
from kstore.cli.values.json_records import resembles_export

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

GZIP_MAGIC = b"\x1f\x8b\x08"
BUFFER_BYTES = 64 * 1024
WAIT_S = 0.1
# While records await their acknowledgement, the writer of a pipe may await its receipt.
SHORT_WAIT_S = 0.004
# A name of a field of JSON, or a cell of a CSV header.
NAME = re.compile(r'(?:^|(?<=[{,;\t])) ?"?(\w+)"?(?=[:,;\t\r]|$)')


class _Watched(io.RawIOBase):
    def __init__(self, file: io.RawIOBase, progress: Progress, on_waiting: Callable[[], bool]) -> None:
        self._file = file
        self._progress = progress
        self._on_waiting = on_waiting
        self._receipts = Receipts(file)

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: WriteableBuffer) -> int:
        size = None
        while size is None:  # Another process may have taken the data from an input that does not block.
            if self._on_waiting():
                with self._receipts.all_written():
                    is_ready = self._is_ready(WAIT_S)
            else:
                is_ready = self._is_ready(SHORT_WAIT_S)
            size = self._file.readinto(buffer) if is_ready else None
        self._progress.done += size
        return size

    def _is_ready(self, wait_s: float) -> bool:
        return not isinstance(self._file, io.FileIO) or bool(select.select([self._file], [], [], wait_s)[0])


def watched(file: io.RawIOBase, progress: Progress, on_waiting: Callable[[], bool]) -> io.BufferedReader:
    """Counts the bytes. It calls `on_waiting` before each read, and repeatedly while no input arrives.

    That returns true if all records so far are acknowledged.
    """
    return io.BufferedReader(_Watched(file, progress, on_waiting), BUFFER_BYTES)


def unpacked(file: io.BufferedReader) -> io.BufferedReader:
    """Reading it raises OSError, EOFError or zlib.error if the gzip is damaged."""
    import gzip

    return io.BufferedReader(gzip.GzipFile(fileobj=file)) if file.peek().startswith(GZIP_MAGIC) else file


def hint_for_lines(name: str, head: bytes) -> str | None:
    """A notice for an input that is read as lines, but whose name or first bytes tell another format."""
    if head.startswith(GZIP_MAGIC):
        return "this is gzip, but its bytes are sent as lines; --input-format lines, csv or json unpacks it"
    if head.startswith((b"PAR1\x15", b"PK\x03\x04", b"Obj\x01", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh91AY")):
        return "this is not text, but its bytes are sent as lines; convert it to CSV or JSON, or use --whole"
    text, name = head.decode("utf-8-sig", "replace").lstrip(), name.lower()
    if name.endswith((".csv", ".tsv")) or text.startswith(("partition,offset,timestamp,", "sep=")):
        return "this looks like CSV, but each line is sent as it is; --input-format csv reads its rows"
    if re.match(r'\{("topic":"[^"]*",)?"partition":\d+,"offset":', text):
        return "this looks like an export, but each line is sent as a value; --input-format json restores its records"
    if re.match(r"\[\s*\{|[\[{] *[\r\n]", text) or (name.endswith(".json") and text.startswith("[")):
        return "this looks like one JSON document, but each line is sent as it is; --input-format json reads it"
    if resembles_export(tuple(NAME.findall(text.partition("\n")[0]))):
        return "this looks like an export, but each line is sent as a value; --input-format csv or json reads it"
    if "\r" in text.rstrip() and "\n" not in text.rstrip():
        return "its lines end in CR, so all are sent as one record; --input-format lines splits them"
    return None
