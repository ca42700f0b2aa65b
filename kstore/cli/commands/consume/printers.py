"""The forms in which `kstore consume` prints a record."""

import argparse
import re
import sys
from collections.abc import Callable
from functools import partial
from typing import TYPE_CHECKING

from kstore.cli.commands.consume.consumed import headers_of, record_of
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import terminal_text
from kstore.cli.values.decoder import PARTS, Content
from kstore.cli.values.json_lines import json_line
from kstore.cli.values.options import Decoding, should_decode
from kstore.cli.values.texts import TIMESTAMP_TYPES, bytes_text, text_text
from kstore.common.times import timestamp_text
from kstore.model import JsonObject

if TYPE_CHECKING:
    from confluent_kafka import Message

# Takes a message, and the key and the value to show for it.
type PrintText = Callable[[Message, bytes | None, bytes | None], None]

ESCAPES = {"\\n": b"\n", "\\t": b"\t", "\\r": b"\r", "\\0": b"\0", "\\\\": b"\\", "%%": b"%"}
# The placeholders of kcat, and rpk's for the value and the date.
FIELDS: dict[str, Callable[[Message], bytes]] = {
    "%t": lambda message: message.topic().encode(),
    "%p": lambda message: b"%d" % message.partition(),
    "%o": lambda message: b"%d" % message.offset(),
    "%T": lambda message: b"%d" % message.timestamp()[1],
    "%d": lambda message: timestamp_text(message.timestamp()[1]).encode(),
    "%K": lambda message: b"-1" if message.key() is None else b"%d" % len(message.key()),
    "%S": lambda message: b"-1" if message.value() is None else b"%d" % len(message.value()),
    "%h": lambda message: b",".join(
        b"%s=%s" % (name.encode(), b"NULL" if value is None else value) for name, value in headers_of(message)
    ),
}
PLACEHOLDERS = (*FIELDS, "%k", "%s", "%v")


def printer(options: argparse.Namespace, decoding: Decoding) -> Callable[[Message], None]:
    """Only text in a terminal is decoded without an option, because programs read all other output."""
    is_asked = should_decode(options)
    if options.json:
        return partial(print_message_json, decoding if is_asked else None)
    print_text = text_printer(options)
    if not is_asked and not sys.stdout.isatty():
        return lambda message: print_text(message, message.key(), message.value())

    def print_decoded(message: Message) -> None:
        decode, record = decoding.of_partition(message.topic(), message.partition()), record_of(message)
        key, value = (shown_bytes(decode(record, part), names_schema=not is_asked) for part in PARTS)
        print_text(message, key, value)

    return print_decoded


def shown_bytes(content: Content | None, *, names_schema: bool) -> bytes | None:
    if content is None:
        return None
    label = f"[schema {content.schema_id}] " if names_schema and content.form and content.schema_id else ""
    return f"{label}{content.text}".encode() if content.form else content.data


def text_printer(options: argparse.Namespace) -> PrintText:
    if options.format is not None:
        return FormatPrinter(options.format)
    if options.verbose:
        return print_message_verbose
    # Print escaped text to a terminal, which interprets control characters. Files and pipes get the original bytes.
    return TextPrinter(with_keys=options.keys) if sys.stdout.isatty() else BytesPrinter(with_keys=options.keys)


class FormatPrinter:
    """As with kcat, the format has its own line end. A terminal gets the fields as escaped text."""

    def __init__(self, text: str) -> None:
        """Raises UsageError."""
        self._parts: list[bytes | str] = []  # fixed bytes, and placeholders
        for word in re.findall(r"[%\\].?|[^%\\]+", text, re.DOTALL):
            if word.startswith("%") and word not in PLACEHOLDERS and word not in ESCAPES:
                raise UsageError(f"--format: {word} is not one of {' '.join(PLACEHOLDERS)} %%")
            self._parts.append(word if word in PLACEHOLDERS else ESCAPES.get(word) or word.encode())
        if not any(isinstance(each, str) for each in self._parts):
            hint = "use --json" if text == "json" else "for example, use '%k %s\\n'"
            raise UsageError(f"--format: {text!r} has no placeholder; {hint}")
        self._is_terminal = sys.stdout.isatty()

    def __call__(self, message: Message, key: bytes | None, value: bytes | None) -> None:
        sys.stdout.buffer.write(b"".join(self._bytes_of(part, message, key, value) for part in self._parts))

    def _bytes_of(self, part: bytes | str, message: Message, key: bytes | None, value: bytes | None) -> bytes:
        if isinstance(part, bytes):
            return part
        data = FIELDS[part](message) if part in FIELDS else (key if part == "%k" else value) or b""
        return plain_text(data).encode() if self._is_terminal else data


class BytesPrinter:
    def __init__(self, *, with_keys: bool) -> None:
        self._with_keys = with_keys
        self._out = getattr(sys.stdout, "buffer", None)

    def __call__(self, message: Message, key: bytes | None, value: bytes | None) -> None:
        line = value or b""
        if self._with_keys:
            line = (key or b"") + b"\t" + line
        if self._out is not None:
            self._out.write(line + b"\n")
        else:
            sys.stdout.write(line.decode("utf-8", "replace") + "\n")


class TextPrinter:
    def __init__(self, *, with_keys: bool) -> None:
        self._with_keys = with_keys

    def __call__(self, message: Message, key: bytes | None, value: bytes | None) -> None:
        text = plain_text(value)
        sys.stdout.write(f"{plain_text(key)}\t{text}\n" if self._with_keys else f"{text}\n")


def plain_text(data: bytes | None) -> str:
    return terminal_text((data or b"").decode("utf-8", "backslashreplace"))


def print_message_json(decoding: Decoding | None, message: Message) -> None:
    kind, timestamp = message.timestamp()
    row: JsonObject = {
        "topic": message.topic(),
        "partition": message.partition(),
        "offset": message.offset(),
        "timestamp": timestamp,
        "timestamp_type": TIMESTAMP_TYPES[1 if kind == 2 else 0],
    }
    decode = None if decoding is None else decoding.of_partition(message.topic(), message.partition())
    sys.stdout.write(json_line(row, record_of(message), decode))


def print_message_verbose(message: Message, key: bytes | None, value: bytes | None) -> None:
    line = (
        f"{message.topic()}-{message.partition()} {message.offset()}  {timestamp_text(message.timestamp()[1])}"
        f"  key={bytes_text(key, True)}  value={bytes_text(value, True)}"
    )
    headers = ", ".join(f"{text_text(name, True)}={bytes_text(data, True)}" for name, data in headers_of(message))
    print(line + (f"  headers: {headers}" if headers else ""))
