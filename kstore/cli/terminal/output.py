"""Output of commands: tables for people, and one JSON document per line for programs.

Rows are dictionaries. JSON has all fields of a row, a table has its columns. Libraries such as Rich are not used,
because importing them would add about 20 ms and 4 MB to every command.
"""

import json
import os
import re
import sys
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from typing import Any, NamedTuple, TextIO

type Row = Mapping[str, Any]

# Compact JSON: without spaces after separators, the dump of a large segment is a tenth smaller.
_encode_compact = json.JSONEncoder(ensure_ascii=False, separators=(",", ":")).encode
# JSON allows these, but terminals interpret them: DEL, the C1 controls, line separators, and changes of direction.
TERMINAL_CONTROLS = re.compile("[\x7f-\x9f\u061c\u200e\u200f\u2028-\u202e\u2066-\u2069]")
# These move the cursor, start a command, or reorder or hide their neighbours. Spaces and joiners do not.
DECEPTIVE = re.compile(f"[\x00-\x1f\u206a-\u206f\ud800-\udfff\ufff9-\ufffb]|{TERMINAL_CONTROLS.pattern}")


def encode_json(value: object) -> str:
    return without_terminal_controls(_encode_compact(value))


def without_terminal_controls(text: str) -> str:
    """JSON with the same value."""
    if text.isascii() and "\x7f" not in text:
        return text
    return TERMINAL_CONTROLS.sub(lambda found: f"\\u{ord(found[0]):04x}", text)


def print_json(row: Row, out: TextIO | None = None) -> None:
    (out or sys.stdout).write(encode_json(row) + "\n")


def age_text(age_ms: int) -> str:
    if (seconds := age_ms // 1000) < 90:
        return f"{seconds} s"
    if seconds < 5400:
        return f"{round(seconds / 60)} min"
    return f"{round(seconds / 3600)} h" if seconds < 3 * 86_400 else f"{round(seconds / 86_400)} d"


def count_text(count: int, noun: str) -> str:
    plural = noun[:-1] + "ies" if noun.endswith(("ry", "ty")) else noun + "es" if noun.endswith("ch") else noun + "s"
    return f"{count} {noun if count == 1 else plural}"


def some_of(names: Sequence[str], most: int = 10) -> str:
    return ", ".join(names[:most]) + (f" and {len(names) - most} more" if len(names) > most else "")


def brokers_text(ids: Sequence[int]) -> str:
    """Such as `broker 2` or `brokers 1, 3`, so that an id cannot be read as a count. Empty without ids."""
    return f"broker{'s' if ids[1:] else ''} {', '.join(map(str, ids))}" if ids else ""


class Column(NamedTuple):
    """A column of a table: title, key in the row, minimum width, right alignment, and a format for numbers."""

    title: str
    key: str
    width: int = 0
    right: bool = False
    text: Callable[[int], str] | None = None

    def cell(self, row: Row) -> str:
        value = row.get(self.key)
        return cell_text(value if value is None or self.text is None else self.text(value))


def cell_text(value: object) -> str:
    if value is None:
        return "-"
    if isinstance(value, bool):
        return "yes" if value else "no"
    if isinstance(value, list | tuple):
        return ",".join(map(cell_text, value))
    return one_line(str(value))


def one_line(text: str) -> str:
    """Replaces control characters in names that other users have chosen, because a terminal would interpret them."""
    return text if text.isprintable() else "".join(map(escape, text))


def terminal_text(text: str) -> str:
    """The content of a record for a terminal. Unlike a name, it may have characters that look alike."""
    return text if text.isprintable() else DECEPTIVE.sub(lambda found: escape(found[0]), text)


def escape(character: str) -> str:
    return character if character.isprintable() else character.encode("unicode_escape").decode()


def format_line(cells: Sequence[str], columns: Sequence[Column], widths: Sequence[int]) -> str:
    parts = [
        cell.rjust(width) if column.right else cell.ljust(width)
        for cell, column, width in zip(cells, columns, widths, strict=True)
    ]
    return "  ".join(parts).rstrip()


def uses_color(out: TextIO) -> bool:
    return out.isatty() and "NO_COLOR" not in os.environ and os.environ.get("TERM") != "dumb"


def heading(text: str, out: TextIO) -> str:
    return f"\x1b[1m{one_line(text)}\x1b[0m" if uses_color(out) else one_line(text)


def print_table(columns: Sequence[Column], rows: Iterable[Row], *, as_json: bool = False) -> None:
    """Prints a table whose columns are as wide as their content. All rows are in memory."""
    out = sys.stdout
    if as_json:
        for row in rows:
            print_json(row)
        return
    cells = [[column.cell(row) for column in columns] for row in rows]
    widths = [
        max([len(column.title), column.width, *(len(line[index]) for line in cells)])
        for index, column in enumerate(columns)
    ]
    out.write(heading(format_line([column.title for column in columns], columns, widths), out) + "\n")
    for line in cells:
        out.write(format_line(line, columns, widths) + "\n")


def warn(text: str) -> None:
    print(f"kstore: {one_line(text)}", file=sys.stderr)


def not_live_text(broker: int, alive: Collection[int]) -> str:
    return f"broker {broker} is not live; live brokers are {', '.join(map(str, sorted(alive)))}"


def offsets_texts(ranges: Iterable[range]) -> list[str]:
    return [f"{each.start}..{each.stop - 1}" for each in ranges]
