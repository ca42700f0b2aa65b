"""The forms in which `kstore consume` prints a record."""

import argparse
import operator
import re
import sys
from collections.abc import Callable
from typing import TYPE_CHECKING

from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import print_json, terminal_text, timestamp_text, warn
from kstore.model import JsonObject

if TYPE_CHECKING:
    from confluent_kafka import Message

ESCAPES = {"\\n": b"\n", "\\t": b"\t", "\\r": b"\r", "\\0": b"\0", "\\\\": b"\\", "%%": b"%"}
# The placeholders of kcat, and rpk's for the value and the date.
FIELDS: "dict[str, Callable[[Message], bytes]]" = {
    "%t": lambda message: message.topic().encode(),
    "%p": lambda message: b"%d" % message.partition(),
    "%o": lambda message: b"%d" % message.offset(),
    "%T": lambda message: b"%d" % message.timestamp()[1],
    "%d": lambda message: timestamp_text(message.timestamp()[1]).encode(),
    "%k": lambda message: message.key() or b"",
    "%s": lambda message: message.value() or b"",
    "%v": lambda message: message.value() or b"",
    "%K": lambda message: b"-1" if message.key() is None else b"%d" % len(message.key()),
    "%S": lambda message: b"-1" if message.value() is None else b"%d" % len(message.value()),
    "%h": lambda message: b",".join(
        b"%s=%s" % (name.encode(), b"NULL" if value is None else value) for name, value in headers_of(message)
    ),
}


def printer(options: argparse.Namespace) -> "Callable[[Message], None]":
    if options.format is not None:
        return FormatPrinter(options.format)
    if options.json:
        return print_message_json
    if options.verbose:
        return print_message_verbose
    # Print escaped text to a terminal, which interprets control characters. Files and pipes get the original bytes.
    return TextPrinter(with_keys=options.keys) if sys.stdout.isatty() else BytesPrinter(with_keys=options.keys)


class FormatPrinter:
    """As with kcat, the format has its own line end. A terminal gets the fields as escaped text."""

    def __init__(self, text: str) -> None:
        """Raises UsageError."""
        self._parts: list[bytes | Callable[[Message], bytes]] = []
        for word in re.findall(r"[%\\].?|[^%\\]+", text, re.DOTALL):
            if word.startswith("%") and word not in FIELDS and word not in ESCAPES:
                raise UsageError(f"--format: {word} is not one of {' '.join(FIELDS)} %%")
            self._parts.append(FIELDS.get(word) or ESCAPES.get(word) or word.encode())
        if not any(map(callable, self._parts)):
            hint = "use --json" if text == "json" else "give for example '%k %s\\n'"
            raise UsageError(f"--format: {text!r} has no placeholder; {hint}")
        self._is_terminal = sys.stdout.isatty()

    def __call__(self, message: "Message") -> None:
        sys.stdout.buffer.write(b"".join(self._bytes_of(part, message) for part in self._parts))

    def _bytes_of(self, part: "bytes | Callable[[Message], bytes]", message: "Message") -> bytes:
        if isinstance(part, bytes):
            return part
        return plain_text(part(message)).encode() if self._is_terminal else part(message)


class BytesPrinter:
    def __init__(self, *, with_keys: bool) -> None:
        self._with_keys = with_keys
        self._out = getattr(sys.stdout, "buffer", None)

    def __call__(self, message: "Message") -> None:
        line = message.value() or b""
        if self._with_keys:
            line = (message.key() or b"") + b"\t" + line
        if self._out is not None:
            self._out.write(line + b"\n")
        else:
            sys.stdout.write(line.decode("utf-8", "replace") + "\n")


class TextPrinter:
    def __init__(self, *, with_keys: bool) -> None:
        self._with_keys = with_keys

    def __call__(self, message: "Message") -> None:
        text = plain_text(message.value())
        sys.stdout.write(f"{plain_text(message.key())}\t{text}\n" if self._with_keys else f"{text}\n")


def headers_of(message: "Message") -> list[tuple[str, bytes | None]]:
    """The headers of a record. None of them if a name is not UTF-8, because confluent-kafka cannot return them then."""
    try:
        # confluent-kafka returns a list although it has raised the error. A direct call stops checking for that once
        # Python has optimized it, and the error then appears somewhere else.
        return list(operator.call(message.headers) or ())
    except (SystemError, UnicodeDecodeError):
        message.set_headers([])  # The failed call has left an incomplete list.
        place = f"{message.topic()}-{message.partition()}, offset {message.offset()}"
        warn(f"{place}: the headers are left out, because a name is not UTF-8")
        return []


def plain_text(data: bytes | None) -> str:
    return terminal_text((data or b"").decode("utf-8", "backslashreplace"))


def print_message_json(message: "Message") -> None:
    from kstore.cli.logs.rows import TIMESTAMP_TYPES, put_bytes

    kind, timestamp = message.timestamp()
    row: JsonObject = {
        "topic": message.topic(),
        "partition": message.partition(),
        "offset": message.offset(),
        "timestamp": timestamp,
        "timestamp_type": TIMESTAMP_TYPES[1 if kind == 2 else 0],
    }
    put_bytes(row, "key", message.key())
    put_bytes(row, "value", message.value())
    row["headers"] = [put_bytes({"key": key}, "value", value) for key, value in headers_of(message)]
    print_json(row)


def print_message_verbose(message: "Message") -> None:
    from kstore.cli.logs.rows import bytes_text, text_text

    line = (
        f"{message.topic()}-{message.partition()} {message.offset()}  {timestamp_text(message.timestamp()[1])}"
        f"  key={bytes_text(message.key(), True)}  value={bytes_text(message.value(), True)}"
    )
    headers = ", ".join(f"{text_text(key, True)}={bytes_text(value, True)}" for key, value in headers_of(message))
    print(line + (f"  headers: {headers}" if headers else ""))
