"""Pages whose write has failed, and which only the page cache has.

Linux reports the error once, and then counts the pages as written. The next process would read them, get a good fsync,
and lose them when they leave the cache. So a failed log directory gets a mark, and its recovery compares the unflushed
records with the disk. The mark needs no fsync, because it only has to last as long as the cache.
"""

import logging
import os
from contextlib import suppress

from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.log.file_table import FAILED_FILE

logger = logging.getLogger(__name__)

# A multiple of the largest folio, because the kernel drops only whole ones.
CHUNK_BYTES = 4 << 20


def mark_failed(log_dir: str) -> None:
    """Creates `.kstore_failed`, and ignores errors. A file system that refuses this usually has to be mounted again,
    which empties its cache."""
    with suppress(OSError):
        os.close(open_file(os.path.join(log_dir, FAILED_FILE), os.O_WRONLY | os.O_CREAT | os.O_EXCL))


def has_failed(log_dir: str) -> bool:
    return os.path.exists(os.path.join(log_dir, FAILED_FILE))


def unmark_failed(log_dir: str) -> None:
    """To be called when all logs are recovered. A mark that stays only slows the next recovery."""
    if has_failed(log_dir):
        with suppress(OSError):
            os.unlink(os.path.join(log_dir, FAILED_FILE))


def restore_lost_pages(path: str, position: int) -> None:
    """Writes the bytes from `position` on again where the disk differs from the cache. Raises OSError."""
    with open(path, "r+b", opener=open_file) as file:
        descriptor, restored = file.fileno(), 0
        # Dirty pages cannot be dropped. The comparison finds what an error of this call has lost.
        with suppress(OSError):
            calls.sync_data(descriptor)
        for start in range(position - position % CHUNK_BYTES, os.fstat(descriptor).st_size, CHUNK_BYTES):
            cached = os.pread(descriptor, CHUNK_BYTES, start)
            if cached != _read_from_disk(descriptor, start):
                file.seek(start)
                restored += file.write(cached)
                file.flush()
        if restored:
            calls.sync_data(descriptor)
            logger.warning("%s: wrote %d bytes again, because an earlier write had failed", path, restored)


def _read_from_disk(descriptor: int, start: int) -> bytes | None:
    if not calls.drop_pages(descriptor, start, CHUNK_BYTES):
        return None
    try:
        return os.pread(descriptor, CHUNK_BYTES, start)
    except OSError:
        return None
