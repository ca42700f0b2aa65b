"""Stops a cursor when compaction has removed a tombstone that a cursor has not read.

The cleaner stores the highest offset of such a tombstone. It is harmless for a cursor that began after the values of
its key were gone. So a cursor knows an offset below which no tombstone deserves an error. Until its commits have
reached that offset, it keeps it in a file beside its own, because earlier releases refuse a longer cursor file.
"""

import os
from contextlib import suppress

from kstore.embedded.reading.cursor_file import blocked
from kstore.embedded.reading.places import command_for, stored_at
from kstore.embedded.reading.source import Source
from kstore.errors import NotCachedError
from kstore.log.file_table import REMOVED_TOMBSTONE_FILE
from kstore.log.storage.checkpoint_file import replace_file
from kstore.log.storage.directory import KNOWN_SUFFIX


class MissedTombstones:
    """Without `wait` its methods raise NotCachedError instead of reading records or writing a file."""

    def __init__(self, source: Source, cursor_path: str) -> None:
        self._source = source
        self._cursor_path = cursor_path
        self._path = cursor_path + KNOWN_SUFFIX
        self._known_offset = self._stored_offset = -1

    def on_start(self, *, is_new: bool) -> None:
        """`is_new` says that the cursor has read nothing, or that the program has chosen its place."""
        self._stored_offset = _offset_in(self._path)
        if is_new:
            self._known_offset = max(self._source.clean_offset(), removed_offset(self._source) + 1)
        else:
            # A truncation may have lowered the end.
            self._known_offset = min(max(self._known_offset, self._stored_offset), self._source.bounds()[1])

    def check(self, offset: int, wait: bool) -> None:
        """To be called after the log was read from `offset` on. Raises CursorError."""
        removed = removed_offset(self._source)
        if removed < max(offset, self._known_offset):
            return
        if not wait:
            raise NotCachedError("the offset of a tombstone may have to be read from the disk")
        record = stored_at(self._source, removed)
        if removed >= self._source.bounds()[1] or (record is not None and record.value is not None):
            return  # The offset is from before a truncation.
        seek = command_for(self._source, self._cursor_path, "seek", f"--to {offset}")
        raise blocked(
            f"the cursor {self._cursor_path} has missed tombstones that compaction has removed, between the offsets"
            f" {offset} and {removed}",
            offset,
            "If it fills a copy of the data, empty the copy and call cursor.reset(). To continue without the"
            f" tombstones, call cursor.reset({offset}), or run {seek}. A larger delete_retention_ms lets a cursor stay"
            " idle for longer",
        )

    def on_commit(self, offset: int, wait: bool) -> None:
        wanted = self._known_offset if offset < self._known_offset else -1
        if wanted == self._stored_offset:
            return
        if not wait:
            raise NotCachedError(f"{self._path} has to be written")
        with suppress(OSError):  # The commit matters more than a needless error.
            if wanted < 0:
                os.unlink(self._path)
            else:
                replace_file(self._path, b"%d\n" % wanted)
        self._stored_offset = wanted


def removed_offset(source: Source) -> int:
    """The highest offset of a tombstone that compaction has removed, or -1."""
    return _offset_in(f"{source.path}/{REMOVED_TOMBSTONE_FILE}")


def _offset_in(path: str) -> int:
    """-1 for a file that is missing or damaged."""
    if os.access(path, os.F_OK):  # It is faster than an exception.
        with suppress(OSError, ValueError), open(path, "rb", buffering=0) as file:
            return int(file.read(32))
    return -1
