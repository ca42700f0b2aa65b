from abc import abstractmethod
from collections.abc import Iterator
from typing import final, overload

from kstore.embedded.reading.piece import Piece

@final
class KeyOffsets:
    def __len__(self) -> int: ...
    @property
    def size_in_bytes(self) -> int: ...
    def offset_of(self, key: bytes) -> int: ...
    def on_log_changed(self) -> None: ...
    def add(self, piece: Piece) -> None: ...
    def relocate(self, piece: Piece) -> None: ...
    def remove_below(self, offset: int) -> None: ...

@final
class Selection:
    def __init__(self, keys: KeyOffsets) -> None: ...
    @property
    def span(self) -> range: ...
    def items_of(self, piece: Piece) -> Iterator[tuple[bytes, bytes]]: ...

class TableCore:
    def __getitem__(self, key: bytes | str) -> bytes: ...
    @overload
    def get(self, key: bytes | str) -> bytes | None: ...
    @overload
    def get[Default](self, key: bytes | str, default: Default) -> bytes | Default:
        """Returns the latest value of a key. If the key is absent, it returns `default`, or None without one.

        `table[key]` does the same, but raises KeyError for an absent key.
        """

    # The steps that `Table` in `table.py` adds:

    @abstractmethod
    def _get(self, key: bytes) -> bytes | None:
        """Catches up with the log, and returns the value."""

    @abstractmethod
    def _relocate(self, offset: int) -> None:
        """Finds the new places of the record with this offset and of its neighbours."""
