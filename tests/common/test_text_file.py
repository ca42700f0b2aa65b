"""Text files of users are UTF-8, and UTF-16 is refused with the remedy."""

import codecs
import io

import pytest

from kstore.common.text_file import EncodingError, decode_text, read_lines, text_lines

TEXT = "key=värde\r\nmore=日本\r\n"
SAVED = {
    "utf-8": TEXT.encode(),
    "utf-8 with a mark": codecs.BOM_UTF8 + TEXT.encode(),
}


@pytest.mark.parametrize("data", SAVED.values(), ids=SAVED)
def test_mark_is_not_text(data: bytes) -> None:
    assert decode_text(data) == TEXT
    assert list(read_lines(data.splitlines(keepends=True))) == ["key=värde".encode(), "more=日本".encode()]


@pytest.mark.parametrize("data", [TEXT.encode("utf-16"), codecs.BOM_UTF16_BE + TEXT.encode("utf-16-be")])
def test_utf16_is_refused_by_each_reader(data: bytes) -> None:
    for read in (decode_text, lambda _: list(read_lines([data])), lambda _: list(text_lines(io.BytesIO(data), 99))):
        with pytest.raises(EncodingError, match="the file is UTF-16; save it as UTF-8"):
            read(data)


@pytest.mark.parametrize("encoding", ["utf-16-le", "utf-16-be"])
def test_utf16_without_a_mark_does_not_pass_for_latin1(encoding: str) -> None:
    with pytest.raises(EncodingError, match="UTF-16"):
        decode_text("port=1\n".encode(encoding), "latin-1")


def test_text_without_a_mark_has_the_expected_encoding() -> None:
    assert decode_text(b"\xe9", "latin-1") == "é"
    with pytest.raises(EncodingError, match="line 2 is not UTF-8; save the file as UTF-8"):
        decode_text(b"a\nb\xe9\n")


def test_lines_without_a_mark_keep_their_bytes() -> None:
    lines = [b"\xe9\r\n", b"\n", b" a\rb \n", b"\xef\xbb\xbfx"]
    assert list(read_lines(lines)) == [b"\xe9", b"", b" a\rb ", b"\xef\xbb\xbfx"]
    assert list(read_lines([])) == []
    assert list(read_lines([codecs.BOM_UTF8])) == []


@pytest.mark.parametrize(
    ("text", "lines"),
    [
        ("a\rb", ["a\rb"]),
        ("a\r", ["a\r"]),
        ("a\r\r\nb\r", ["a\r", "b"]),
        ("a\nb\r", ["a", "b\r"]),
        ("a\r\nb\nc\r\nd\r", ["a", "b", "c", "d\r"]),
    ],
)
def test_carriage_return_is_data_unless_it_ends_a_line_of_windows(text: str, lines: list[str]) -> None:
    assert list(read_lines(io.BytesIO(text.encode()))) == [line.encode() for line in lines]


def test_line_comes_before_the_next_is_read() -> None:
    chunks = iter([codecs.BOM_UTF8 + b"a\n", b"b\n"])
    assert (next(read_lines(chunks)), list(chunks)) == (b"a", [b"b\n"])
