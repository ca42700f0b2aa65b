"""Keeps the library's share of the program's file descriptors small, however many segments its logs have."""

import resource

from kstore._native.storage.open_files import limit_open_files

# A sealed segment stays open until it is flushed. After so many rolls an append does not wait for the background work.
MAX_UNFLUSHED_SEGMENTS = 16
# Files that stay open after a read. To open one again costs some microseconds.
MAX_READ_FILES = 64


def limit_read_files() -> None:
    """Allows an eighth of the process's limit, at most MAX_READ_FILES."""
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    limit_open_files(MAX_READ_FILES if limit < 0 else max(1, min(MAX_READ_FILES, limit // 8)))
