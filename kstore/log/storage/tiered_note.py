"""The note by which a log remembers that its topic is tiered, whatever the settings say later (rule keep-note).

The file has one line, such as `1200 1`: the fields of `TieredNote`. It is empty for a log that began at offset 0.
"""

import re
from typing import NamedTuple


class TieredNote(NamedTuple):
    # The local start when the note was written.
    start_offset: int = 0
    # True if the broker was running when tiering was turned on. Otherwise earlier records may be in an archive.
    saw_switch: bool = False

    @property
    def deleted_offset(self) -> int:
        """The records below it were deleted, and not released."""
        return self.start_offset if self.saw_switch else 0

    def encode(self) -> bytes:
        return b"" if self == TieredNote() else b"%d %d\n" % self


def decode_tiered_note(content: bytes | None) -> TieredNote:
    """A damaged note says that any record may have been released."""
    found = re.fullmatch(rb"([0-9]{1,19}) ([01])\n", content or b"")
    return TieredNote(int(found[1]), found[2] == b"1") if found else TieredNote()
