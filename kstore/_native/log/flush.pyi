from abc import abstractmethod
from collections.abc import Callable, Sequence
from enum import IntFlag

from kstore._native.storage.file_records import FileRecords
from kstore.log.partition.durability import Durability
from kstore.log.partition.flush_job import FlushJob
from kstore.log.partition.flush_note import Lowering
from kstore.log.partition.leader_epoch import EpochWrite
from kstore.log.partition.log_state import LogState
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.segment.cold_ends import ColdEnds
from kstore.log.segment.segment import Segment
from kstore.log.storage.files import Directory, RecordsFile
from kstore.log.storage.log_dir import LogDir
from kstore.log.storage.offset_checkpoint import Replacement

class Scope(IntFlag):
    EVERYTHING = 0
    RECORDS = 1
    CLOSING = 2
    BLOCKING_FILES = 3
    PENDING_FILES = 4
    JOURNALED_SEGMENT = 5
    RECORD_FILES = 6

class FlushJobCore:
    log: PartitionLog
    scope: Scope
    directory: Directory
    log_dir: LogDir
    durability: Durability
    truncations: int
    offset: int
    segment: Segment
    position: int
    records: list[RecordsFile]
    names: list[str]
    changes: int
    epochs: EpochWrite | None
    checkpoints: Sequence[Replacement | Lowering]
    truncated_segment: Segment | None
    cold_file: FileRecords | ColdEnds | None
    prepares_first_round: bool
    obsolete_snapshot: int
    sealed: Sequence[Segment]
    snapshots: Sequence[int]
    note: Callable[[], None] | None
    error: OSError | None
    is_writing: bool

    def __init__(self, log: LogState, scope: Scope) -> None: ...
    def run(self) -> None: ...
    def complete(self, now_ms: int) -> None: ...

    # The steps that `FlushJob` in `log/partition/flush_job.py` adds:

    @abstractmethod
    def _on_error(self, error: OSError) -> None:
        """Notes the error of a step of the flush."""

    @abstractmethod
    def _replace_files(self) -> None:
        """Writes the small files that must be durable with the records."""

    @abstractmethod
    def _sync_names(self) -> None:
        """Syncs the directories whose names have changed."""

    @abstractmethod
    def _sync_record_files(self) -> None:
        """Syncs the files of Scope.RECORD_FILES."""

    @abstractmethod
    def _raise_error(self) -> None:
        """Returns the work of a failed job to the log, and raises KafkaStorageError."""

    @abstractmethod
    def _complete_files(self) -> None:
        """Tells the log which of its small files are durable now."""

def begin_flush(log: LogState, scope: Scope = ...) -> FlushJob | None: ...
