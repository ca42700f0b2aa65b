"""How far the cleaner has come in a partition, and the times at which it is needed again, kept over restarts.

    .kstore_cleaner     the fields of `CleanerNotes` in decimal, with spaces between them and a newline at the end

No record is removed on the word of this file. Without it a wait starts again, the clean part is read once, and the
gaps of an unfinished cleaning are judged by weaker signs (`segment.gap_verdict`).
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
    # Gaps below this offset are legitimate. The cleaner raises it durably before it replaces segments.
    clean_offset: int = -1
    # The results of the cleaning that has ended at `clean_offset` (`cleaner.schedule`), or the defaults.
    next_horizon: int = LONG_MAX
    revisit_ms: int = -1

    def with_clean_offset(self, offset: int) -> CleanerNotes:
        """Drops the results of the last cleaning, because they belong to another offset."""
        return CleanerNotes(self.deleted_offset, self.deleted_ms, offset)

    def encode(self) -> bytes:
        return b"%d %d %d %d %d\n" % self


NO_NOTES = CleanerNotes()


def read_notes(directory: Directory) -> CleanerNotes:
    with suppress(OSError, ValueError, TypeError):
        content = directory.read_file(CLEANER_NOTES_FILE) or b""
        if content.endswith(b"\n"):
            return CleanerNotes._make(map(int, content.split()))
    return NO_NOTES


def write_notes(directory: Directory, notes: CleanerNotes) -> None:
    with suppress(OSError):
        directory.replace_file(CLEANER_NOTES_FILE, notes.encode(), sync=False)  # Other processes read it.
