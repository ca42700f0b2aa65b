"""The file of an offset or time index. It is opened at the first use, and new entries stay in memory until a flush."""

import os

class Index:
    def __init__(self, path: str | os.PathLike[str], base_offset: int, max_bytes: int, writable: bool = True) -> None:
        """Creates the index object for a file. With `writable`, a missing file is created."""

    @property
    def path(self) -> str: ...
    @property
    def base_offset(self) -> int: ...
    @property
    def max_bytes(self) -> int: ...
    @property
    def writable(self) -> bool: ...
    @property
    def entries(self) -> int: ...
    @property
    def max_entries(self) -> int: ...
    @property
    def size_in_bytes(self) -> int: ...
    @property
    def last_offset(self) -> int:
        """Offset of the last entry, or the base offset if there is none."""

    @property
    def is_full(self) -> bool: ...
    def entry(self, n: int) -> tuple[int, int]: ...
    def truncate_to(self, offset: int) -> None:
        """Removes the entries with an offset >= `offset`, also from the file."""

    def truncate(self) -> None:
        """Removes all entries."""

    def reset(self) -> None:
        """Removes all entries without reading the file, so that the index can be rebuilt. Reopens a closed index."""

    def resize(self, max_bytes: int) -> None: ...
    def flush(self, sync: bool = True) -> None:
        """Writes new entries to the file, and with `sync` calls fdatasync. Raises OSError."""

    def release_descriptor(self) -> None:
        """Closes the descriptor until the next use. Entries in memory are kept."""

    def release(self) -> None:
        """flush(sync=False), then closes the descriptor and frees the memory until the next use."""

    def close(self) -> None: ...
    def rename(self, path: str | os.PathLike[str]) -> None: ...
    def delete(self) -> bool:
        """Closes the index without writing, and deletes the file. False if it did not exist."""
