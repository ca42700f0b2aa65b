"""Reads text files of users. They are UTF-8, with or without a byte-order mark."""

import codecs
import io
import re
from collections.abc import Iterable, Iterator
from functools import partial
from itertools import chain
from typing import BinaryIO

UTF16_MARKS = (codecs.BOM_UTF16_LE, codecs.BOM_UTF16_BE)
IS_UTF16 = "the file is UTF-16; save it as UTF-8"
# A line is read up to so much beyond its limit: a byte-order mark, CR LF, and one more to notice the excess.
MARGIN = 6
# The decoder puts surrogates in the place of invalid bytes.
NO_TEXT = re.compile("[\udc80-\udcff]")


class EncodingError(ValueError):
    """A text file cannot be decoded. The message has the remedy."""


class TooLongError(Exception):
    """The row or document that begins in `line` is longer than its reader accepts."""

    def __init__(self, line: int, hint: str = "") -> None:
        super().__init__(line)
        self.line = line
        self.hint = hint


def decode_text(data: bytes, default: str = "utf-8") -> str:
    """Decodes a whole file. `default` is the encoding of a file without a byte-order mark. Raises EncodingError."""
    if data.startswith(UTF16_MARKS) or 0 in data[:2]:  # Latin-1 would accept it.
        raise EncodingError(IS_UTF16)
    try:
        return data.decode("utf-8-sig" if data.startswith(codecs.BOM_UTF8) else default)
    except UnicodeDecodeError as error:
        raise _not_text(error.object.count(b"\n", 0, error.start) + 1, error.encoding) from None


def text_lines(file: BinaryIO, longest: int, encoding: str = "utf-8") -> Iterator[str]:
    """The lines as they arrive, with their ends, which may be LF, CR LF or CR. Raises EncodingError.

    A line that is much longer than `longest` comes in several pieces, of which the first is too long as well.
    """
    text = io.TextIOWrapper(file, encoding, "surrogateescape", newline="")
    number = 1
    for line in iter(partial(text.readline, longest + MARGIN), ""):
        if number == 1 and line[:2].encode(errors="surrogateescape") in UTF16_MARKS:
            raise EncodingError(IS_UTF16)
        if "\0" in line:
            raise EncodingError(f"line {number} has a NUL character; if the file is UTF-16, save it as UTF-8")
        if NO_TEXT.search(line):
            raise _not_text(number, encoding)
        yield line.removeprefix("\ufeff") if number == 1 else line
        number += line[-1] in "\r\n"


def _not_text(line: int, encoding: str) -> EncodingError:
    return EncodingError(f"line {line} is not {encoding.upper()}; save the file as UTF-8")


def read_lines(chunks: Iterable[bytes]) -> Iterator[bytes]:
    """The lines of a file that was opened with "rb", without their ends and without a byte-order mark.

    Lines end in LF or CR LF, and need not be text. A last line without LF loses its CR only if all lines before it
    ended in CR LF. Raises EncodingError for UTF-16.
    """
    iterator = iter(chunks)
    if (first := next(iterator, b"").removeprefix(codecs.BOM_UTF8)).startswith(UTF16_MARKS):
        raise EncodingError(IS_UTF16)
    is_from_windows: bool | None = None
    for line in chain((first,) if first else (), iterator):
        if line.endswith(b"\r\n"):
            is_from_windows = is_from_windows is not False
            yield line[:-2]
        elif line.endswith(b"\n"):
            is_from_windows = False
            yield line[:-1]
        else:
            yield line.removesuffix(b"\r") if is_from_windows else line
