"""Reads text files of users. A byte-order mark determines the encoding and is removed.

Editors and shells on Windows write UTF-8 and UTF-16 with such a mark.
"""

import codecs
import sys
from collections.abc import Iterable, Iterator
from itertools import chain

# UTF-32 first, because its mark begins with the one of UTF-16.
MARKS = (
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
    (codecs.BOM_UTF8, "utf-8"),
)
# UTF-16 without a mark is detected in the first bytes, because every other one is 0.
DETECTION_BYTES = 64


class EncodingError(ValueError):
    """A text file cannot be decoded. The message has the expected encoding and the remedy."""


def split_mark(data: bytes) -> tuple[bytes, str | None]:
    """`data` without its byte-order mark, and the encoding that the mark names."""
    for mark, encoding in MARKS:
        if data.startswith(mark):
            return data.removeprefix(mark), encoding
    return data, None


def decode_text(data: bytes, default: str = "utf-8") -> str:
    """Decodes a whole file. `default` is the encoding if none is detected. Raises EncodingError."""
    data, encoding = split_mark(data)
    return _decoded(data, encoding or _unmarked_utf16(data) or default)


def _decoded(data: bytes, encoding: str) -> str:
    try:
        return data.decode(encoding)
    except UnicodeDecodeError as error:
        line = data.count(b"\n", 0, error.start) + 1
        raise EncodingError(f"line {line} is not {encoding.upper()}; save the file as UTF-8") from None


def _unmarked_utf16(data: bytes) -> str | None:
    start = data[:DETECTION_BYTES]
    if len(start) >= 2 and not any(start[1::2]) and all(start[0::2]):
        return "utf-16-le"
    if len(start) >= 2 and not any(start[0::2]) and all(start[1::2]):
        return "utf-16-be"
    return None


def read_lines(chunks: Iterable[bytes], longest: int = sys.maxsize) -> Iterator[bytes]:
    """The lines of a file in UTF-8, without line ends. `chunks` are the lines of a file opened with "rb".

    Lines end in LF or CR LF, and are yielded as they are read. Without a byte-order mark, their bytes are not changed.
    A last line without LF loses its CR only if all lines before it ended in CR LF. Raises EncodingError.

    A caller that refuses lines of more than `longest` bytes may pass them in pieces, and gets a piece that is too long.
    """
    iterator = iter(chunks)
    first, encoding = split_mark(next(iterator, b""))
    lines: Iterator[bytes] = chain((first,) if first else (), iterator)
    if encoding is not None and encoding != "utf-8":
        lines = _decoded_lines(lines, encoding, longest)
    is_from_windows: bool | None = None
    for line in lines:
        if line.endswith(b"\r\n"):
            is_from_windows = is_from_windows is not False
            yield line[:-2]
        elif line.endswith(b"\n"):
            is_from_windows = False
            yield line[:-1]
        else:
            yield line.removesuffix(b"\r") if is_from_windows else line


def _decoded_lines(chunks: Iterable[bytes], encoding: str, longest: int) -> Iterator[bytes]:
    """Decodes `chunks`, which may end within a line, into lines with their ends."""
    decoder = codecs.getincrementaldecoder(encoding)()
    unfinished, number = "", 1
    try:
        for chunk in chunks:
            *lines, unfinished = (unfinished + decoder.decode(chunk)).split("\n")
            for line in lines:
                yield f"{line}\n".encode()
                number += 1
            if len(unfinished) > longest + len("\r"):
                yield unfinished.encode()
                unfinished = ""
        unfinished += decoder.decode(b"", final=True)
    except UnicodeError:
        raise EncodingError(f"line {number} is not {encoding.upper()}; save the file as UTF-8") from None
    if unfinished:
        yield unfinished.encode()


def guess_delimiter(first_line: str, candidates: str) -> tuple[str, str | None]:
    """The most frequent candidate outside of quotes, and a doubt if the line has others too."""
    bare = "".join(first_line.split('"')[::2])
    delimiter = max(candidates, key=bare.count)
    others = " and ".join(repr(each) for each in candidates if each != delimiter and each in bare)
    return delimiter, f"the cells are split at {delimiter!r}, but the first row also has {others}" if others else None
