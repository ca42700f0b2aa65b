"""Shows keys and values on a terminal, as text or in hexadecimal."""

import sys

from kstore.cli.terminal.output import one_line, terminal_text

TIMESTAMP_TYPES = ("CreateTime", "LogAppendTime")
SHOWN_CHARACTERS = 100


def bytes_text(value: bytes | None, full: bool) -> str:
    """Bytes as quoted text or hexadecimal digits, shortened unless `full`."""
    if value is None:
        return "null"
    most = len(value) if full else 4 * SHOWN_CHARACTERS
    if value.isascii():
        # The fast path for most text, in which each byte is a character.
        size = len(value)
        shown = text_text(
            str(value if full or size <= SHOWN_CHARACTERS else value[: SHOWN_CHARACTERS + 1], "ascii"), full
        )
        return f"{shown} ({size} bytes)" if shown.endswith("…") else shown
    try:
        text = str(value[:most], "utf-8")
    except UnicodeDecodeError as error:
        # Show invalid UTF-8 as hex, unless the shortening may only have split the last character.
        if len(value) <= most or error.start < most - 4:
            return hex_text(value, full)
        text = str(value[: error.start], "utf-8")
    shown = text_text(text, full)
    return f"{shown} ({len(value)} bytes)" if shown.endswith("…") or len(value) > most else shown


def hex_text(value: bytes, full: bool) -> str:
    if full or len(value) <= SHOWN_CHARACTERS // 2:
        return "0x" + value.hex()
    return f"0x{value[: SHOWN_CHARACTERS // 2].hex()}… ({len(value)} bytes)"


def text_text(text: str, full: bool) -> str:
    """Quoted text on one line, without control characters."""
    cut = not full and len(text) > SHOWN_CHARACTERS
    if cut:
        text = text[:SHOWN_CHARACTERS]
    if not text.isprintable() or '"' in text or "\\" in text:
        text = text.replace("\\", "\\\\").replace('"', '\\"')
        if not text.isprintable():
            text = terminal_text(text) if sys.stdout.isatty() else one_line(text)
    return f'"{text}"…' if cut else f'"{text}"'
