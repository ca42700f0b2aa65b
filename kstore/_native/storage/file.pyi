"""Reference-counted file descriptors, and functions for all kinds of files.

Files are opened close-on-exec, and symbolic links are refused.
"""

import os
from typing import final

@final
class FileHandle:
    """A descriptor that is closed with the last reference to it."""

    @property
    def fd(self) -> int: ...

def check_page_cache(directory: str, name: str) -> bool:
    """True if reads in `directory` use the page cache. `name` is a file there that is not empty.

    If not, calls with `wait=False` read files below `directory` from the disk from now on.
    """

def modified_ns(path: str | os.PathLike[str]) -> int:
    """Modification time of the file. Raises NotCachedError if it is not in memory."""
