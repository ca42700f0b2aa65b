"""The offsets at which a log has ended after crashes and truncations, for the queues and cursors of the library.

A reader's file may reach the disk before the records that it has read. After a power cut new records get their offsets.
The reader stores the id of the last line, so the later lines tell it exactly from which offset on its state is void.

    00000000000000000980                 the end of the last fsync. It is never synced, so it is a lower bound
    8305620417735108 begin 0 0;          id, kind, end offset, and a leader epoch that no later batch exceeds
    1190377524401962 crash 1042 1;

A line is durable before the next record is appended. Only the library begins the file, and a backup leaves it out. So a
restored or replaced log knows none of a reader's ids. A copy by `cp` keeps them, so it gets a line at its first start
(`dirs/clean_shutdown.py`). The log of a store may have only the flushed offset, because lines cost fsyncs.
"""

import logging
import os
import re
from collections.abc import Sequence
from enum import StrEnum
from functools import lru_cache
from typing import NamedTuple

from kstore._native.storage.file import FileHandle, open_to_write, overwrite_start
from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.log.file_table import RECOVERIES_FILE
from kstore.log.storage.checkpoint_file import fsync_directory, read_file, replace_file
from kstore.log.storage.disk_space import NO_SPACE
from kstore.log.storage.files import Directory

logger = logging.getLogger(__name__)

LINE = re.compile(rb"^(\d{1,18}) (begin|crash|loss|truncation) (\d+) (\d+);$", re.MULTILINE)
# At this length, the older half of the lines is dropped. A queue that needs a dropped line asks for a reset.
MAX_LINES = 1000
# So many lines stay on a full disk. They fit into the first block of the file.
LINES_WITHOUT_SPACE = 16
NO_RECOVERY = 0
FLUSHED, FLUSHED_BYTES = b"%020d", 20


class Kind(StrEnum):
    BEGIN = "begin"
    # At most unflushed records are gone.
    CRASH = "crash"
    # A loss of flushed records, a copied directory, or a recovery by a program that writes no line.
    LOSS = "loss"
    # A program has asked for it. A continuous backup accepts no other reason for a shorter log.
    TRUNCATION = "truncation"


class Recovery(NamedTuple):
    id: int
    kind: str
    end_offset: int
    leader_epoch: int

    def encode(self) -> bytes:
        """The newline comes first, so that the line does not continue a torn one."""
        return f"\n{self.id} {self.kind} {self.end_offset} {self.leader_epoch};".encode()


def read_recoveries(directory: str) -> Sequence[Recovery]:
    """Raises OSError, like the functions that add a line."""
    return _parse((read_file(f"{directory}/{RECOVERIES_FILE}") or b"")[FLUSHED_BYTES:])


@lru_cache(8)
def _parse(text: bytes) -> Sequence[Recovery]:
    return [
        Recovery(int(number), kind.decode(), int(end), int(epoch)) for number, kind, end, epoch in LINE.findall(text)
    ]


def lost_offset(recoveries: Sequence[Recovery], known_id: int, end_offset: int) -> int | None:
    """The offset from which crashes have removed the records below `end_offset` since the line with `known_id`.

    None if they have removed none, or if anything else may have.
    """
    offset = end_offset
    for loss in losses_since(recoveries, known_id, end_offset):
        if loss.kind != Kind.CRASH and loss.end_offset < offset:
            return None
        offset = min(offset, loss.end_offset)
    return offset if offset < end_offset else None


def losses_since(recoveries: Sequence[Recovery], known_id: int, end_offset: int) -> list[Recovery]:
    """The lines after the one with `known_id` that have removed records below `end_offset`. Empty for an unknown id."""
    later = lines_since(recoveries, known_id) or ()
    return [each for each in later if each.kind != Kind.BEGIN and each.end_offset < end_offset]


def lines_since(recoveries: Sequence[Recovery], known_id: int) -> Sequence[Recovery] | None:
    """The lines after the one with `known_id`. None for an unknown id."""
    for number in reversed(range(len(recoveries))):
        if recoveries[number].id == known_id:
            return recoveries[number + 1 :]
    return None


def begin_recoveries(directory: str, leader_epoch: int, end_offset: int = 0) -> None:
    if not read_recoveries(directory):
        _add(directory, [], Kind.BEGIN, end_offset, leader_epoch)
        fsync_directory(directory)


class FlushNotes:
    """The checkpoint lags by up to a minute, so a loss of later records would look like a power cut."""

    # The file of the last note stays open, because to open it would add a tenth to an fsync.
    _last: tuple[Directory, FileHandle] | None = None

    def note(self, directory: Directory, flushed_offset: int, *, create: bool = False) -> None:
        """Ignores errors, because an older note is still a lower bound."""
        try:
            if (last := self._last) is None or last[0] is not directory:
                path = f"{directory.path}/{RECOVERIES_FILE}"
                if create and not os.access(path, os.F_OK):
                    os.close(open_file(path, os.O_WRONLY | os.O_CREAT))
                last = self._last = directory, open_to_write(path)
            os.pwrite(last[1].fd, FLUSHED % flushed_offset, 0)
        except OSError:
            self.close()

    def close(self) -> None:
        self._last = None


def note_flush(directory: Directory, flushed_offset: int, *, create: bool) -> None:
    """As `FlushNotes.note`, for a broker. It has too many logs to keep their files open."""
    if not overwrite_start(f"{directory.path}/{RECOVERIES_FILE}", FLUSHED % flushed_offset) and create:
        FlushNotes().note(directory, flushed_offset, create=True)


def read_flushed_offset(directory: str) -> int:
    """The offset that `FlushNotes` has stored, or 0. Raises OSError."""
    flushed = (read_file(f"{directory}/{RECOVERIES_FILE}") or b"")[:FLUSHED_BYTES]
    return int(flushed) if flushed.isdigit() else 0


def raise_flushed_offset(directory: str, end_offset: int) -> None:
    """Keeps the proof that a log has lost its end, for later starts and for the tools. Raises OSError."""
    if end_offset > read_flushed_offset(directory):
        os.close(open_file(f"{directory}/{RECOVERIES_FILE}", os.O_WRONLY | os.O_CREAT))
        _overwrite(directory, FLUSHED % end_offset, 0)
        fsync_directory(directory)


def note_recovery(directory: str, end_offset: int, latest_epoch: int, *, has_lost_flushed: bool) -> None:
    has_lost_flushed |= end_offset < read_flushed_offset(directory)
    known = read_recoveries(directory)
    if known and latest_epoch > known[-1].leader_epoch:  # Another program has recovered the log, at an unknown offset.
        _add(directory, known, Kind.LOSS, 0, latest_epoch + 1)
    elif known:
        _add(directory, known, Kind.LOSS if has_lost_flushed else Kind.CRASH, end_offset, known[-1].leader_epoch + 1)
    if has_lost_flushed:
        lower_flushed_offset(directory, end_offset)


def note_loss(directory: str, kind: Kind, end_offset: int, *, raises_epoch: bool = False) -> None:
    if known := read_recoveries(directory):
        _add(directory, known, kind, end_offset, known[-1].leader_epoch + raises_epoch)
    lower_flushed_offset(directory, end_offset)


def lower_flushed_offset(directory: str, end_offset: int) -> None:
    if end_offset < read_flushed_offset(directory):
        _overwrite(directory, FLUSHED % end_offset, 0)


def _add(directory: str, known: Sequence[Recovery], kind: Kind, end_offset: int, leader_epoch: int) -> None:
    line = Recovery(_new_id(), kind, end_offset, leader_epoch).encode()

    def newest(count: int) -> bytes:
        """The first line keeps its offset for `gap_verdict`. Its id must change, because later lines are dropped."""
        kept = [first._replace(id=_new_id()) for first in known[:-count][:1]] + list(known[-count:])
        return b"".join(each.encode() for each in kept) + line

    path = f"{directory}/{RECOVERIES_FILE}"
    try:
        if len(known) >= MAX_LINES:
            replace_file(path, FLUSHED % read_flushed_offset(directory) + newest(MAX_LINES // 2))
            return
        with open(open_file(path, os.O_RDWR | os.O_CREAT), "r+b") as file:
            file.write(line if file.seek(0, os.SEEK_END) >= FLUSHED_BYTES else FLUSHED % 0 + line)
            file.flush()
            calls.sync(file.fileno())
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
        if known:
            _overwrite(directory, newest(LINES_WITHOUT_SPACE), FLUSHED_BYTES, truncate=True)


def _new_id() -> int:
    return 1 + int.from_bytes(os.urandom(7))


def _overwrite(directory: str, content: bytes, position: int, *, truncate: bool = False) -> None:
    """If even that needs space, as on btrfs, the file is removed. An outdated one could make a queue skip jobs."""
    path = f"{directory}/{RECOVERIES_FILE}"
    try:
        with open(open_file(path, os.O_RDWR), "r+b") as file:
            file.seek(position)
            if truncate:
                file.truncate()
            file.write(content)
            file.flush()
            calls.sync(file.fileno())
    except OSError as error:
        if error.errno not in NO_SPACE:
            raise
        logger.warning(
            "%s: removed, because the disk is full. A queue or cursor may need a reset after this recovery", path
        )
        os.unlink(path)
        fsync_directory(directory)
