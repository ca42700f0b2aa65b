"""Tells the reader of a broker's directory that a tiered topic has more records than the directory."""

import logging
import os
from collections.abc import Callable
from contextlib import suppress
from functools import cached_property

from kstore.errors import KstoreError
from kstore.late_imports import load
from kstore.log.file_table import PARTIAL_FILE, TIERED_FILE
from kstore.log.storage.directory import LOG_SUFFIX, partition_dir_name
from kstore.model import METADATA_TOPIC, TopicPartition


class TailWarnings:
    """Warns once for each tiered topic of a log directory whose older records may be only in its archive."""

    def __init__(self, root: str) -> None:
        self._metadata = os.path.join(root, partition_dir_name(TopicPartition(METADATA_TOPIC, 0)))
        self._warned: set[str] = set()

    def check(self, path: str, topic: str, read_start: Callable[[], int]) -> None:
        if topic not in self._warned and (start := self.tail_start(path, topic, read_start)):
            self._warned.add(topic)
            logging.getLogger(__name__).warning("%s", describe_tail(path, start))

    def tail_start(self, path: str, topic: str, read_start: Callable[[], int]) -> int:
        """The offset before which the records of a partition may be only in its archive, or 0."""
        is_marked = any(os.path.exists(os.path.join(path, name)) for name in (TIERED_FILE, PARTIAL_FILE))
        if is_marked or os.path.isdir(self._metadata):
            with suppress(KstoreError, OSError):  # A read reports the errors that concern it.
                if (start := read_start()) and (is_marked or topic in self._tiered_topics):
                    return start
        return 0

    @cached_property
    def _tiered_topics(self) -> list[str]:
        """For the directories of release 0.6, whose logs have no notes."""
        paths = [entry.path for entry in os.scandir(self._metadata) if entry.name.endswith((LOG_SUFFIX, ".checkpoint"))]
        if not any(_contains(path, b"remote.storage.enable") for path in paths):
            return []
        load("kstore.cluster.metadata_log.metadata_load", "kstore.cluster.tiered")
        from kstore.cluster.metadata_log.metadata_load import read_image
        from kstore.cluster.tiered import tiered_topics

        return tiered_topics(read_image(self._metadata))


def describe_tail(path: str, start_offset: int) -> str:
    return (
        f"{path} contains only the tail of a tiered topic, from offset {start_offset} on; to read the older records,"
        " open the address in the broker's rsm.config.url"
    )


def _contains(path: str, text: bytes) -> bool:
    """It does not map the file, because the process would get SIGBUS if the writer shortened it."""
    with open(path, "rb") as file:
        before = b""
        while chunk := file.read(1 << 20):
            if text in before + chunk:
                return True
            before = chunk[-len(text) :]
    return False
