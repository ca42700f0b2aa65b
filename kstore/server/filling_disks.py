"""Finds the disks that are filling up, and the topics on them that no retention limits."""

from collections import Counter
from collections.abc import Iterator
from typing import NamedTuple

from kstore.log.config import LogConfig
from kstore.log.dirs.manager import LogManager
from kstore.model import INTERNAL_TOPICS

FILLING_FROM = 0.75
# Other programs may fill a shared disk. That is no matter of the broker while its logs could grow tenfold.
HARMLESS_GROWTH = 10
NAMED_TOPICS = 3


class FillingDisk(NamedTuple):
    path: str
    used_ratio: float
    available_bytes: int
    # The largest topics without a limit and their bytes in this directory, the largest first.
    topics: list[tuple[str, int]]


def filling_disks(logs: LogManager) -> Iterator[FillingDisk]:
    """It uses the last check of the free space, so it never waits for a disk."""
    for log_dir in logs.live_dirs:
        size = log_dir.space.last_size
        if size is None or size.used_ratio < FILLING_FROM:
            continue
        total, unlimited = 0, Counter[str]()
        for (topic, _), log in logs.logs.items():
            if log.log_dir is log_dir:
                total += log.size_in_bytes
                if topic not in INTERNAL_TOPICS and not _is_limited(log.config):
                    unlimited[topic] += log.size_in_bytes
        if total * HARMLESS_GROWTH > size.available:
            yield FillingDisk(log_dir.path, size.used_ratio, size.available, (+unlimited).most_common(NAMED_TOPICS))


def _is_limited(config: LogConfig) -> bool:
    has_size_limit = config.delete and config.max_local_bytes >= 0
    return config.compact or config.has_retention_by_time or has_size_limit
