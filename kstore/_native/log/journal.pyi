from abc import abstractmethod
from typing import final

from kstore._native.storage.file import FileHandle
from kstore.log.partition.log_state import LogState
from kstore.log.storage.log_dir import LogDir

BLOCK_BYTES: int
MAX_ROUND_BYTES: int

@final
class Round:
    @property
    def handle(self) -> FileHandle: ...

class JournalCore:
    log_dir: LogDir
    _handle: FileHandle | None
    _position: int
    _size: int
    _salt: int
    _first_offsets: dict[LogState, int]
    @property
    def round(self) -> Round | None: ...
    @property
    def rounds(self) -> int: ...
    @property
    def written_bytes(self) -> int: ...
    @property
    def fallbacks(self) -> dict[str, int]: ...

    # The steps that `Journal` in `log/journal/journal.py` adds:

    @abstractmethod
    def _on_full(self) -> None:
        """The file may have no room for the next round."""

    @abstractmethod
    def _on_error(self, number: int, *, is_sync: bool) -> None:
        """A round has failed with this errno."""
