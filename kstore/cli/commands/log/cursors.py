"""`kstore log cursors` and `kstore log seek`: show and move the library's cursors."""

import os
from typing import TYPE_CHECKING

from kstore._native.storage.new_files import check_link
from kstore.cli.commands.log.queue_changes import carry_out, choose_file, range_from
from kstore.cli.commands.log.queues import find_sources
from kstore.cli.terminal.errors import UsageError
from kstore.cli.terminal.output import Column, Row, count_text, print_table, warn
from kstore.embedded.queues.finished import CURSOR_MAGIC, first_words, reader_files
from kstore.embedded.reading.cursor import Cursor
from kstore.embedded.reading.cursor_file import DamagedCursorError
from kstore.embedded.reading.source import Source
from kstore.errors import KstoreError
from kstore.log.storage.reader_files import QUEUE_MAGIC

if TYPE_CHECKING:
    from kstore.cli.commands.log.archives import Archives

SUFFIX = ".cursor"
COLUMNS = [
    *(Column(name.upper(), name) for name in ("log", "cursor")),
    *(Column(name.upper(), name, right=True) for name in ("offset", "lag")),
]


def show_cursors(path: str | Archives, files: list[str], *, as_json: bool) -> bool:
    """False if a cursor cannot continue."""
    rows: list[Row] = []
    is_intact = True
    for file, source in _find_cursors(path, files).items():
        try:
            offset = (cursor := Cursor(source, file)).offset
            names = {"log": str(source.topic_partition), "cursor": _name_of(file)}
            rows.append({**names, "offset": offset, "lag": max(0, source.bounds()[1] - offset)})
            cursor._check_place()
        except KstoreError as error:
            warn(str(error))
            is_intact = False
    print_table(COLUMNS, rows, as_json=as_json)
    return is_intact


def seek(path: str | Archives, name: str, target: int | str, *, executes: bool) -> None:
    """`target` is an offset, "start" or "end". Raises UsageError, KstoreError, OSError."""
    file, source = _find_cursor(path, name)
    offset, end_offset = range_from(source, target)
    cursor, is_damaged = Cursor(source, file), False
    try:
        text = f"move it from offset {cursor.offset} to {offset}"
        if (skipped := offset - max(cursor.offset, source.bounds()[0])) > 0:
            text += f", which skips {count_text(skipped, 'record')}"
    except DamagedCursorError:
        text, is_damaged = f"replace the damaged file by a cursor at offset {offset}", True
    text += f". Its lag is then {end_offset - offset}. Stop its reader first, because a commit would undo this"

    def change() -> None:
        if is_damaged:
            os.unlink(file)
        cursor.reset(offset)

    carry_out(f"{file}: {text}", change if executes else None)


def _name_of(file: str) -> str:
    return os.path.basename(file).removesuffix(SUFFIX)


def _is_cursor(file: str) -> bool:
    kind = first_words(file)[0]
    return kind == CURSOR_MAGIC or (kind != QUEUE_MAGIC and file.endswith(SUFFIX))


def _find_cursors(path: str | Archives, files: list[str]) -> dict[str, Source]:
    """Returns the sources of the logs by the files of their cursors: the ones in the directory, and `files`."""
    if isinstance(path, str):
        sources = find_sources(path)
        cursors = {file: source for source in sources.values() for file in reader_files(source) if _is_cursor(file)}
    elif files:
        sources = {str(log._source.topic_partition): log._source for log in path.logs_of_one_topic()}
        cursors = {}
    else:
        raise UsageError("an archive contains no cursors; name the cursor's own file, such as ./uplink.cursor")
    for file in files:
        check_link(os.path.abspath(file))
        name = os.fsdecode(first_words(file)[-1])
        if name not in sources and len(sources) == 1:
            [name] = sources  # Its line may be damaged. Reading it refuses the cursor of another log.
        is_uncommitted = not os.path.getsize(file) and not file.endswith(".queue")
        if name not in sources or not (_is_cursor(file) or is_uncommitted):
            raise UsageError(f"{file} is not a cursor of a log in {path}")
        cursors[os.path.realpath(file)] = sources[name]
    return cursors


def _find_cursor(path: str | Archives, name: str) -> tuple[str, Source]:
    """`name` is that of a cursor in the directory, or a file with a slash."""
    cursors = _find_cursors(path, [name] if os.sep in name else [])
    file = choose_file("cursor", str(path), name, {each: _name_of(each) for each in cursors})
    check_link(file)
    return file, cursors[file]
