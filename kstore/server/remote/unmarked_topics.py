"""The deleted topics whose mark is not in the store yet (rule explicit-deletion).

Each log directory has a copy of the list, because the broker may be restarted before the store is reachable. The file
has the format of a checkpoint, with the entries `TOPIC.TOPIC_ID`.
"""

import logging
import os
from collections.abc import Sequence
from contextlib import suppress
from functools import partial

from kstore.log.file_table import DELETED_TOPICS_FILE
from kstore.log.storage.checkpoint_file import (
    CorruptCheckpointError,
    format_entries,
    parse_entries,
    read_file,
    replace_file,
)
from kstore.log.storage.log_dir import LogDir
from kstore.model import uuid_to_text
from kstore.remote.marks import is_topic_name
from kstore.remote.names import parse_topic_id
from kstore.server.core_context import CoreContext
from kstore.server.waiting.disk_threads import DiskWork

logger = logging.getLogger(__name__)


class UnmarkedTopics:
    def __init__(self, context: CoreContext) -> None:
        self._context = context
        self._is_saving = False
        self.names: dict[bytes, str] = {}
        for log_dir in context.replicas.logs.live_dirs:
            try:
                self.names |= _read(os.path.join(log_dir.path, DELETED_TOPICS_FILE))
            except (OSError, CorruptCheckpointError) as error:
                _warn(error)
        self._saved = dict(self.names)

    def add(self, topic: str, topic_id: bytes) -> None:
        self.names[topic_id] = topic
        self._save()

    def remove(self, topic_id: bytes) -> None:
        del self.names[topic_id]
        self._save()

    def _save(self) -> None:
        """It is no task, so that a shutdown waits for it instead of cancelling it."""
        if not self._is_saving and self.names != self._saved:
            self._is_saving, self._saved = True, dict(self.names)
            entries = [f"{topic}.{uuid_to_text(topic_id)}" for topic_id, topic in self.names.items()]
            write = partial(_write, self._context.replicas.logs.live_dirs, entries)
            self._context.disk_threads.submit(DiskWork(write, self._on_saved), is_urgent=True)

    def _on_saved(self, error: BaseException | None) -> None:
        if error is not None:
            _warn(error)
        self._is_saving = False
        self._save()


def _read(path: str) -> dict[bytes, str]:
    names = {}
    for entry in parse_entries(read_file(path) or b"", path):
        topic, topic_id = entry.rpartition(".")[0], parse_topic_id(entry)
        if topic_id is None or not is_topic_name(topic):
            raise CorruptCheckpointError(f"{path} has an invalid line: {entry[:300]!r}")
        names[topic_id] = topic
    return names


def _write(log_dirs: Sequence[LogDir], entries: Sequence[str]) -> None:
    for log_dir in log_dirs:
        path = os.path.join(log_dir.path, DELETED_TOPICS_FILE)
        if entries:
            with log_dir.space.loan():
                replace_file(path, format_entries(entries))
        else:
            with suppress(FileNotFoundError):
                os.unlink(path)


def _warn(error: BaseException) -> None:
    logger.warning("archives of deleted topics may stay, see `kstore remote list --compare`: %s", error)
