"""The archive of one partition as a read-only log."""

import os
from typing import NoReturn

from kstore.embedded.readonly.log import ReadonlyLog


class ArchivedLog(ReadonlyLog):
    """Contains an `ArchiveSource`."""

    def _new_queue(self, name: str | None, path: str | os.PathLike[str] | None, options: object) -> NoReturn:
        raise ValueError(f"{self.path} is an archive, which has no queues; use log.cursor(path=...)")
