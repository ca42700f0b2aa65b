"""Keeps the content of a file or directory for as long as its status shows no change."""

import os
import time
from collections.abc import Callable, Mapping
from functools import lru_cache

from kstore.log.storage.checkpoint_file import CorruptCheckpointError, read_offsets
from kstore.log.storage.directory import parse_partition_dir_name
from kstore.model import TopicPartition

# The times of files advance in steps. Content is kept only if its last change is older than a step, because a second
# change in the same step would not show. File systems without fractions of a second have steps of up to two seconds.
STEP_NS = 50_000_000
COARSE_STEP_NS = 2_000_000_000


def changed_ns(path: str) -> int:
    """The time of the last change of a file, or 0 if it is missing."""
    try:
        return os.stat(path).st_ctime_ns
    except FileNotFoundError:
        return 0


def is_settled(changed_ns: int) -> bool:
    """True if the next change of a file will have another time."""
    return time.time_ns() - changed_ns > (STEP_NS if changed_ns % 1_000_000_000 else COARSE_STEP_NS)


class CachedFile[Content]:
    """Threads may share it."""

    def __init__(self, path: str, load: Callable[[], Content], if_missing: Content | None = None) -> None:
        self._if_missing = if_missing
        self._path = path
        self._load = load
        # The version of the file, its content, and whether two loads have agreed on that.
        self._cached: tuple[tuple[int, ...], Content, bool] | None = None

    def get(self) -> Content:
        try:
            status = os.stat(self._path)
        except FileNotFoundError:
            return self._load() if self._if_missing is None else self._if_missing
        version = (status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns)
        cached = self._cached
        if cached is not None and cached[2] and cached[0] == version:
            return cached[1]
        was_settled = is_settled(status.st_ctime_ns)
        content = self._load()
        self._cached = (version, content, cached == (version, content, False)) if was_settled else None
        return content


@lru_cache(12)
def cached_offsets(path: str) -> CachedFile[Mapping[TopicPartition, int]]:
    """An offset checkpoint. The logs of a directory share it, because the file has a line for each of them."""

    def read() -> Mapping[TopicPartition, int]:
        try:
            return read_offsets(path)
        except CorruptCheckpointError:
            return {}

    return CachedFile(path, read, if_missing={})


def stored_offset(directory: str, checkpoint: str) -> int:
    """The entry of the partition in `directory` in a checkpoint of its log directory. -1 if it cannot be read."""
    root, name = os.path.split(os.path.abspath(directory))
    if (partition := parse_partition_dir_name(name)) is None or name != str(partition):
        return -1
    try:
        return cached_offsets(f"{root}/{checkpoint}").get().get(partition, -1)
    except PermissionError:
        return -1
