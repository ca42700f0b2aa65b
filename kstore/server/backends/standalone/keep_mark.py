"""An empty file that tells a store that the broker's `log.cleanup.policy` lacks `delete`.

A store does not see the broker's properties, and would apply a `retention.ms` that the broker ignores.
"""

import logging
import os

from kstore.log.file_table import KEEP_FILE
from kstore.log.storage.checkpoint_file import replace_file

log = logging.getLogger(__name__)


def has_keep_mark(directory: str) -> bool:
    return os.path.exists(os.path.join(directory, KEEP_FILE))


def set_keep_mark(directory: str, *, keeps: bool) -> None:
    if keeps == has_keep_mark(directory):
        return
    path = os.path.join(directory, KEEP_FILE)
    try:
        if keeps:
            replace_file(path, b"")
        else:
            os.unlink(path)
    except OSError as error:
        log.warning("%s: log.cleanup.policy is not noted for the library: %s", path, error)
