"""A small write that tells a hung disk from a saturated one.

It overwrites a block that exists. So its fsync needs no commit of the journal, which would wait for the dirty pages of
other files. Kafka ignores the file.
"""

import os
from contextlib import suppress

from kstore._native.storage.new_files import open_file
from kstore._native.system import calls
from kstore.log.file_table import PULSE_FILE

BLOCK = bytes(4096)


def probe(directory: str) -> None:
    """Returns when the disk has responded. An error is a response too, and is left to the logs."""
    with suppress(OSError):
        flags = os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_NONBLOCK
        descriptor = open_file(os.path.join(directory, PULSE_FILE), flags)
        try:
            os.pwrite(descriptor, BLOCK, 0)
            calls.sync_data(descriptor)
        finally:
            os.close(descriptor)
