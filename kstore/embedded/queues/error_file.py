"""The second file of a queue. It has the errors of failed and delayed jobs, because earlier releases know no entry
for them.

    [17, "ValueError: no such user"]        one line of JSON for each failure; the last one of an offset counts

It is changed under the lock of the queue, and never synced. An error of this file loses texts and stops no job.

The file is never replaced, so each worker also keeps a shared flock on it. Workers see each other's end by locks of the
directory, and some file systems keep those to one mount. A worker that has only the flock shows that.
"""

import fcntl
import json
import os
import re
from collections.abc import Callable, Collection, Iterable
from contextlib import suppress
from functools import lru_cache
from shlex import quote
from zlib import crc32

from kstore._native.storage.file import FileHandle
from kstore.embedded.process.locks import becomes_true, try_flock
from kstore.embedded.queues.workers import Worker, open_for_lock
from kstore.errors import QueueError
from kstore.log.storage.directory import ERRORS_SUFFIX

MAX_TEXT_BYTES = 300
# Lines of jobs that have left the list are removed when the file has grown by so much, and has doubled.
SLACK_BYTES = 16 * 1024
# A file of this size is rewritten as quickly as an empty one.
SMALL_BYTES = 1024
# The bytes of the directory below this one are the numbers of workers.
FIRST_QUEUE_BYTE = 2**31
# Each line is written with a newline before it, so that it does not continue a torn one.
LINE_FORMAT = b"\n[%d, %b]"
WHOLE_LINE = re.compile(rb'^\[(\d{1,19}), (null|".*")\]$', re.MULTILINE)


def text_of(error: BaseException | str | None) -> str | None:
    if isinstance(error, BaseException):
        name, text = type(error).__name__, ""
        with suppress(Exception):
            text = str(error)
        error = f"{name}: {text}" if text else name
    if error is not None and not isinstance(error, str):
        raise TypeError(f"error must be an exception, a str or None, not {error!r:.80}")
    return error and error.encode(errors="replace")[:MAX_TEXT_BYTES].decode(errors="ignore")


class LinePositions:
    """Finds the lines of a job without reading the whole file each time."""

    def __init__(self) -> None:
        self._spans: dict[int, list[tuple[int, int]]] = {}
        # The end of the known part of the file, and its last bytes. They show whether another process has rewritten it.
        self._end, self._last = 0, b""

    def blank(self, descriptor: int, size: int, offsets: Iterable[int]) -> None:
        """Overwrites their lines with spaces. Raises OSError."""
        if os.pread(descriptor, len(self._last), self._end - len(self._last)) != self._last:
            self._spans, self._end = {}, 0
        for line in WHOLE_LINE.finditer(os.pread(descriptor, size - self._end, self._end)):
            self._spans.setdefault(int(line[1]), []).append((self._end + line.start(), len(line[0])))
        for offset in offsets:
            for position, length in self._spans.pop(offset, ()):
                if os.pread(descriptor, length, position).startswith(b"[%d, " % offset):
                    os.pwrite(descriptor, b" " * length, position)
        self._end, self._last = size, os.pread(descriptor, SMALL_BYTES, size - SMALL_BYTES)


class ErrorFile:
    def __init__(self, queue_path: str) -> None:
        self._queue_path = queue_path
        self._path = queue_path + ERRORS_SUFFIX
        self._presence: FileHandle | None = None
        self._largest_size = SLACK_BYTES
        # The number of jobs that may still be given up before their lines are removed.
        self._spare_lines = 0
        self._lines = LinePositions()

    # --- texts ---

    def read(self) -> dict[int, str | None]:
        texts = {}
        for offset, text in self._texts_as_json().items():
            with suppress(ValueError):
                texts[offset] = json.loads(text)
        return texts

    def _texts_as_json(self) -> dict[int, bytes]:
        with suppress(OSError), open(self._path, "rb") as file:
            return {int(offset): text for offset, text in WHOLE_LINE.findall(file.read())}
        return {}

    def add(self, offsets: Iterable[int], text: str | None, is_needed: Callable[[int], bool]) -> None:
        """`is_needed` tells the other offsets whose texts stay."""
        if self._presence is None:
            return
        descriptor, encoded = self._presence.fd, _as_json(text)
        lines = b"".join([LINE_FORMAT % (offset, encoded) for offset in offsets])
        try:
            if (size := os.lseek(descriptor, 0, os.SEEK_END)) > self._largest_size:
                size = self._remove_lines(descriptor, is_needed)
            os.pwrite(descriptor, lines, size)
        except OSError:
            return

    def forget(self, offsets: Collection[int], is_needed: Callable[[int], bool]) -> None:
        """Removes the texts of jobs that were given up. A large file is rewritten only when half of it is obsolete."""
        self._spare_lines -= len(offsets)
        if self._presence is None:
            return
        with suppress(OSError):
            size = os.lseek(descriptor := self._presence.fd, 0, os.SEEK_END)
            if size > SMALL_BYTES and self._spare_lines > 0:
                self._lines.blank(descriptor, size, offsets)
            elif size:
                self._remove_lines(descriptor, is_needed)

    def _remove_lines(self, descriptor: int, is_needed: Callable[[int], bool]) -> int:
        """Returns the size of the rest."""
        texts = self._texts_as_json().items()
        kept = [LINE_FORMAT % (offset, text) for offset, text in texts if text != b"null" and is_needed(offset)]
        size = os.pwrite(descriptor, b"".join(kept), 0)
        os.ftruncate(descriptor, size)
        self._largest_size = 2 * size + SLACK_BYTES
        self._spare_lines, self._lines = len(kept) // 2, LinePositions()
        return size

    # --- workers ---

    def meet_workers(self, worker: Worker) -> None:
        """Raises QueueError if this worker would take the others for dead, and so repeat their jobs."""
        byte = FIRST_QUEUE_BYTE + crc32(os.fsencode(os.path.basename(self._path)))
        with suppress(OSError):
            presence = self._presence = open_for_lock(self._path, os.lstat(self._queue_path))
            if becomes_true(lambda: worker.share_byte(byte) or try_flock(presence.fd)):
                fcntl.flock(presence.fd, fcntl.LOCK_SH | fcntl.LOCK_NB)
                return
            worker.leave()
            raise QueueError(
                f"{self._queue_path} has workers on another mount or machine, whose locks are not visible"
                " here: let all workers use one mount of a local file system."
                f" `findmnt -T {quote(self._queue_path)}` shows this one"
            )

    def close(self) -> None:
        self._presence = None


@lru_cache(16)
def _as_json(text: str | None) -> bytes:
    return json.dumps(text).encode()
