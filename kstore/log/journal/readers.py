"""Keeps readers that do not own a directory from taking a log for complete before its replay (rule readers-refuse)."""

import os
from collections.abc import Iterator
from typing import TYPE_CHECKING

from kstore.common.late_imports import load
from kstore.log.journal.presence import has_journal
from kstore.log.storage.directory import parse_partition_dir_name
from kstore.model import TopicPartition

if TYPE_CHECKING:
    from kstore.log.journal.waiting import Shortfall

# As many as Linux follows.
MAX_LINKS = 40


def unreplayed(root: str, partition: TopicPartition | None = None) -> Shortfall | None:
    """Why the partition, or any one of the log directory, may lack acknowledged records. Raises OSError."""
    if not has_journal(root):
        return None
    load("kstore.log.journal.waiting")
    from kstore.log.journal.waiting import why_incomplete

    return why_incomplete(root, partition)


def unreplayed_partition(directory: str) -> Shortfall | None:
    """As `unreplayed`. If `directory` is a link, the journal may be next to the link or next to its target."""
    for root, name in _names_of(directory):
        if (partition := parse_partition_dir_name(name)) is not None and (found := unreplayed(root, partition)):
            return found
    return None


def _names_of(path: str) -> Iterator[tuple[str, str]]:
    path = os.path.abspath(path)
    for _ in range(MAX_LINKS):
        yield os.path.split(path)
        if not os.path.islink(path):
            return
        path = os.path.normpath(os.path.join(os.path.realpath(os.path.dirname(path)), os.readlink(path)))
