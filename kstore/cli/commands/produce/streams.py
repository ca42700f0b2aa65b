"""The bytes and the text of an input. All functions return data as it arrives, because the input may be a pipe."""

import io
import re
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kstore.cli.terminal.progress import Progress
from kstore.text_file import EncodingError, split_mark

if TYPE_CHECKING:
    from _typeshed import WriteableBuffer

GZIP_MAGIC = b"\x1f\x8b\x08"
BUFFER_BYTES = 64 * 1024
# The decoder puts surrogates in the place of invalid bytes.
NO_TEXT = re.compile("[\udc80-\udcff]")


class _Counting(io.RawIOBase):
    def __init__(self, file: io.BufferedIOBase, progress: Progress) -> None:
        self._file = file
        self._progress = progress

    def readable(self) -> bool:
        return True

    def readinto(self, buffer: "WriteableBuffer") -> int:
        size = self._file.readinto1(buffer)
        self._progress.done += size
        return size


def counted(file: io.BufferedIOBase, progress: Progress) -> io.BufferedReader:
    return io.BufferedReader(_Counting(file, progress), BUFFER_BYTES)


def unpacked(file: io.BufferedReader) -> io.BufferedReader:
    """Reading it raises OSError, EOFError or zlib.error if the gzip is damaged."""
    import gzip

    return io.BufferedReader(gzip.GzipFile(fileobj=file)) if file.peek().startswith(GZIP_MAGIC) else file


def text_lines(file: io.BufferedReader) -> Iterator[str]:
    """The lines with their ends, which may be LF, CR LF or CR. Raises EncodingError."""
    rest, marked = split_mark(head := file.peek())
    file.read(len(head) - len(rest))
    encoding, number = marked or "utf-8", 1
    try:
        for line in io.TextIOWrapper(file, encoding, "surrogateescape", newline=""):
            if "\0" in line:
                raise EncodingError(f"line {number} has a NUL character; if the file is UTF-16, save it as UTF-8")
            if NO_TEXT.search(line):
                raise UnicodeError
            yield line
            number += 1
    except UnicodeError:
        raise EncodingError(f"line {number} is not {encoding.upper()}; save the file as UTF-8") from None


def hint_for_lines(name: str, head: bytes) -> str | None:
    """A notice for an input that is read as lines, but whose name or first bytes tell another format."""
    if head.startswith(GZIP_MAGIC):
        return "this is gzip, but its bytes are sent as lines; --input-format lines, csv or json unpacks it"
    if head.startswith((b"PAR1\x15", b"PK\x03\x04", b"Obj\x01", b"\x28\xb5\x2f\xfd", b"\xfd7zXZ", b"BZh91AY")):
        return "this is not text, but its bytes are sent as lines; convert it to CSV or JSON, or use --whole"
    data, encoding = split_mark(head)
    text, name = data.decode(encoding or "utf-8", "replace").lstrip(), name.lower()
    if name.endswith((".csv", ".tsv")) or text.startswith(("partition,offset,timestamp,", "sep=")):
        return "this looks like CSV, but each line is sent as it is; --input-format csv reads its rows"
    if re.match(r'\{("topic":"[^"]*",)?"partition":\d+,"offset":', text):
        return "this looks like an export, but each line is sent as a value; --input-format json restores its records"
    if re.match(r"\[\s*\{|[\[{] *[\r\n]", text) or (name.endswith(".json") and text.startswith("[")):
        return "this looks like one JSON document, but each line is sent as it is; --input-format json reads it"
    if "\r" in text.rstrip() and "\n" not in text.rstrip():
        return "its lines end in CR, so all are sent as one record; --input-format lines splits them"
    return None
