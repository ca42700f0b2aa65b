"""`.kstore_lost` lists the partitions whose only replica a broker has not found (rule known-loss).

It has the format of an offset checkpoint, with `short_id` in place of an offset. `kstore log repair --give-up` creates
the listed directories, and the next start removes them from the list.
"""

import os
from collections.abc import Mapping
from contextlib import suppress

from kstore.log.file_table import LOST_FILE
from kstore.log.storage.checkpoint_file import CorruptCheckpointError, fsync_directory, read_offsets, write_offsets
from kstore.model import TopicPartition


def short_id(topic_id: bytes) -> int:
    """Tells a topic from a later one with the same name."""
    return int.from_bytes(topic_id[:7])


def read_lost(root: str) -> dict[TopicPartition, int]:
    """A damaged file lists nothing. Raises OSError."""
    with suppress(CorruptCheckpointError):
        return read_offsets(os.path.join(root, LOST_FILE))
    return {}


def write_lost(root: str, lost: Mapping[TopicPartition, int]) -> None:
    """Raises OSError."""
    path = os.path.join(root, LOST_FILE)
    if lost:
        write_offsets(path, lost)
    elif os.path.exists(path):
        os.unlink(path)
        fsync_directory(root)
