"""Keeps readers that do not own a directory from taking a log for complete before its replay (rule readers-refuse)."""

from kstore.late_imports import load
from kstore.log.journal.presence import has_journal
from kstore.model import TopicPartition


def unreplayed(root: str, partition: TopicPartition | None = None) -> str | None:
    """Why the partition, or any one, may lack acknowledged records. Raises OSError."""
    if not has_journal(root):
        return None
    load("kstore.log.journal.waiting")
    from kstore.log.journal.waiting import why_incomplete

    return why_incomplete(root, partition)
