"""All that kstore needs beyond POSIX, with `src/ks_system.h`. `tests/test_layering.py` keeps it out of other files.

`calls` is the ordinary form, or in the portable build (`KSTORE_PORTABLE=1`, and on macOS) the one in plain POSIX.

In dependency order: build, disk_reads, byte_locks, inotify, dirty_limit, pipe_state, linux, posix.
"""

from typing import TYPE_CHECKING

from kstore._native.system.build import IS_PORTABLE

if TYPE_CHECKING or not IS_PORTABLE:
    from kstore._native.system import linux as calls
else:
    from kstore._native.system import posix as calls

__all__ = ["calls"]
