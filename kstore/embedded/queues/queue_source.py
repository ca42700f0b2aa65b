"""`log.queue`, for logs and read-only logs."""

import os
from typing import TYPE_CHECKING

from kstore._native.system_clock import SystemClock
from kstore.clock import Clock
from kstore.embedded.reading.readable import ReadableLog
from kstore.late_imports import load

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.queues.queue import Queue
    from kstore.embedded.queues.settings import QueueOptions


class QueueSource(ReadableLog):
    def queue(
        self, name: str | None = None, *, path: str | os.PathLike[str] | None = None, **options: "Unpack[QueueOptions]"
    ) -> "Queue":
        """The records as jobs, each for one of the workers that share the queue. A new one begins at the log's start.

        Its file has this `name` in the directory of the log, or is `path`. A read-only log needs `path`.
        """
        return self._new_queue(name, path, options)._open()

    def _new_queue(self, name: str | None, path: str | os.PathLike[str] | None, options: "QueueOptions") -> "Queue":
        load("kstore.embedded.queues.queue")
        from kstore.embedded.queues.queue import Queue
        from kstore.embedded.queues.settings import settings_of

        file = os.path.realpath(self._reader_file("queue", name, path))
        return Queue(self, file, self._clock(), settings_of(options, is_compacted=self._is_compacted()))

    def _clock(self) -> Clock:
        return SystemClock()

    def _is_compacted(self) -> bool:
        """False if that is unknown."""
        return False
