"""The mark of a compacted replica that lacks old records, and must get all of them from one leader (rule one-source).

`.kstore_copy` has three decimal numbers in one line:

    2 7 1042     leader id, leader epoch, end offset

The end offset was committed before the copy began, so each log that has joined the ISR has reached it. Therefore a mark
that Kafka or an earlier release has left beside such a log has no effect.
"""

from typing import NamedTuple

from kstore.log.storage.files import Directory

COPY_FILE = ".kstore_copy"


class CopyMark(NamedTuple):
    """`leader_id` is NO_LEADER if the log was cut in its old part, so that no leader can continue it."""

    leader_id: int
    leader_epoch: int
    end_offset: int

    def encode(self) -> bytes:
        return b"%d %d %d\n" % self


def read_copy_mark(directory: Directory) -> CopyMark | None:
    """A damaged file counts as none, because a mark allows the deletion of the log. Raises OSError."""
    try:
        leader_id, leader_epoch, end_offset = map(int, (directory.read_file(COPY_FILE) or b"").split())
    except ValueError:
        return None
    return CopyMark(leader_id, leader_epoch, end_offset)
