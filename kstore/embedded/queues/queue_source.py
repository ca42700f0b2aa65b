"""`log.queue`, for logs and read-only logs."""

import os
from typing import TYPE_CHECKING

from kstore._native.system_clock import SystemClock
from kstore.clock import Clock
from kstore.common.late_imports import load
from kstore.embedded.reading.readable import ReadableLog

if TYPE_CHECKING:
    from typing import Unpack

    from kstore.embedded.queues.queue import Queue
    from kstore.embedded.queues.settings import QueueOptions


class QueueSource(ReadableLog):
    def queue(
        self, name: str | None = None, *, path: str | os.PathLike[str] | None = None, **options: Unpack[QueueOptions]
    ) -> Queue:
        """Opens a queue, which hands out each record as a job to one of its workers. A new queue begins at the start of
        the log.

        The queue stores its state in a file. Pass `name` to keep that file in the log's directory, or `path` to choose
        the file yourself. A read-only log requires `path`.
        """
        return self._new_queue(name, path, options)._open()

    def _new_queue(self, name: str | None, path: str | os.PathLike[str] | None, options: QueueOptions) -> Queue:
        load("kstore.embedded.queues.queue")
        from kstore.embedded.queues.queue import Queue
        from kstore.embedded.queues.settings import settings_of

        file = os.path.realpath(self._reader_file("queue", name, path))
        return Queue(self, file, self._clock(), settings_of(options))

    def _clock(self) -> Clock:
        return SystemClock()
