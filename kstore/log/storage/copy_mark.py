"""The mark of a compacted replica that lacks old records, and must get all of them from one leader (rule one-source).

`.kstore_copy` has three decimal numbers in one padded line. It is overwritten in place, so that a power cut leaves the
old or the new one:

    2 7 1042     leader id, leader epoch, end offset

The end offset was committed before the copy began, so each log that has joined the ISR has reached it. Therefore a mark
that Kafka or an earlier release has left beside such a log has no effect.

A *cut* mark names no leader. Its log may have been in the ISR, but has lost old records or its assignment since.

The empty file `.kstore_settled` says that the replica was assigned, and no longer being added.
"""

from typing import NamedTuple

from kstore.log.storage.files import Directory
from kstore.model import NO_LEADER

COPY_FILE = ".kstore_copy"
SETTLED_FILE = ".kstore_settled"


class CopyMark(NamedTuple):
    """`leader_id` is NO_LEADER if the log was cut in its old part, so that no leader can continue it."""

    leader_id: int
    leader_epoch: int
    end_offset: int

    @property
    def is_cut(self) -> bool:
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
