"""Tells a directory in which nothing is stored yet from one that a restore must not touch."""

import os

from kstore.log.file_table import (
    BOOTSTRAP_CHECKPOINT,
    LOCK_FILE,
    META_PROPERTIES,
    RESTORING_DIR,
    is_desktop_file,
)

# A new file system has the first one, and `kafka-storage.sh format` writes the next two.
WITHOUT_DATA = ("lost+found", META_PROPERTIES, BOOTSTRAP_CHECKPOINT, LOCK_FILE, RESTORING_DIR)


def first_stored_name(path: str) -> str | None:
    """The first name in the directory that may hold data. None if it is empty or missing. Raises OSError."""
    names = os.listdir(path) if os.path.lexists(path) else ()
    return min((name for name in names if name not in WITHOUT_DATA and not is_desktop_file(name)), default=None)
