from abc import abstractmethod
from collections.abc import Callable
from typing import final

from kstore._native.log.recent_records import RecentRecords
from kstore._native.storage.file import FileHandle
from kstore.log.journal.journal_file import JournalFile
from kstore.log.partition.log_state import LogState
from kstore.log.storage.log_dir import LogDir

BLOCK_BYTES: int
COMPRESSED_FLAG: int
MAX_ENTRY_BYTES: int
MAX_ROUND_BYTES: int

@final
class Round:
    status: int
    @property
    def file(self) -> JournalFile: ...
    @property
    def position(self) -> int: ...
    @property
    def written_size(self) -> int: ...
    def write(self) -> None: ...
    def sync(self) -> None: ...

class JournalFileCore:
    handle: FileHandle
    salt: int
    size: int
    noted_size: int
    position: int
    writes_in_place: bool
    @property
    def first_offsets(self) -> dict[LogState, int]: ...

    # The steps that `JournalFile` in `log/journal/journal_file.py` adds:

    @abstractmethod
    def note_size(self, size: int) -> bytes:
        """The header that names this size."""

class JournalCore:
    log_dir: LogDir
    recent: RecentRecords
    current: JournalFile | None
    max_file_bytes: int
    on_waiting: Callable[[], object]
    on_unsynced: Callable[[], object]
    max_offered_bytes: int
    max_entry_bytes: int
    @property
    def unsynced(self) -> list[LogState]: ...
    @property
    def unsynced_bytes(self) -> int: ...
    def compress_from(self, min_round_bytes: int | None) -> None: ...
    def take_unsynced(self) -> tuple[list[LogState], int]: ...
    @property
    def voids(self) -> dict[LogState, int]: ...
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
    def _on_error(self, number: int) -> None:
        """A round has failed with this errno."""

    @abstractmethod
    def _on_voided(self, offsets: dict[LogState, int]) -> None:
        """The void entries of these logs are durable."""
