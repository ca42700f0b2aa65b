"""The mark of a compacted replica that lacks old records, and must get all of them from one leader (rule one-source).

`.kstore_copy` has three decimal numbers in one padded line. It is overwritten in place, so that a power cut leaves the
old or the new one:

    2 7 1042     leader id, leader epoch, end offset

The end offset was committed before the copy began, so each log that has joined the ISR has reached it. Therefore a mark
that Kafka or an earlier release has left beside such a log has no effect.

The mark of a replica that is being added stays until its move has ended. Without a mark such a replica is the rest of
an earlier assignment.

A mark without a leader *needs a full copy*. Its log may have been in the ISR, but has lost old records since.
"""

from typing import NamedTuple

from kstore.log.file_table import COPY_FILE
from kstore.log.storage.files import Directory
from kstore.model import NO_LEADER


class CopyMark(NamedTuple):
    """`leader_id` is NO_LEADER if the log has lost records in its old part, so that no leader can continue it."""

    leader_id: int
    leader_epoch: int
    end_offset: int

    @property
    def needs_full_copy(self) -> bool:
        return self.leader_id == NO_LEADER

    def encode(self) -> bytes:
        return (b"%d %d %d" % self).ljust(47) + b"\n"


def read_copy_mark(directory: Directory) -> CopyMark | None:
    """A damaged file counts as none, because a mark allows the deletion of the log. Raises OSError."""
    try:
        leader_id, leader_epoch, end_offset = map(int, (directory.read_file(COPY_FILE) or b"").split())
    except ValueError:
        return None
    return CopyMark(leader_id, leader_epoch, end_offset)
