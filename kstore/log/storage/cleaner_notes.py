"""The times at which a partition needs the cleaner, kept over restarts.

    .kstore_cleaner     the fields of `CleanerNotes` in decimal, with spaces between them and a newline at the end

The file needs no fsync, because no record is removed on its word. Without it a wait starts again, and the clean part
is read once.
"""

from contextlib import suppress
from typing import NamedTuple

from kstore.log.file_table import CLEANER_NOTES_FILE
from kstore.log.storage.files import Directory
from kstore.model import LONG_MAX

TRIMMED = -1


class CleanerNotes(NamedTuple):
    # The log start has been at this offset or above since that time, which becomes TRIMMED (`cleaner.deleted_head`).
    deleted_offset: int = 0
    deleted_ms: int = TRIMMED
    # The results of the cleaning that has ended at `clean_offset` (`cleaner.schedule`).
    clean_offset: int = -1
    next_horizon: int = LONG_MAX
    revisit_ms: int = -1


NO_NOTES = CleanerNotes()


def read_notes(directory: Directory) -> CleanerNotes:
    with suppress(OSError, ValueError, TypeError):
        content = directory.read_file(CLEANER_NOTES_FILE) or b""
        if content.endswith(b"\n"):
            return CleanerNotes._make(map(int, content.split()))
    return NO_NOTES


def write_notes(directory: Directory, notes: CleanerNotes) -> None:
    with suppress(OSError):
        directory.write_file(CLEANER_NOTES_FILE, b"%d %d %d %d %d\n" % notes)
