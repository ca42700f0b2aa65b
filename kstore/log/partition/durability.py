"""The changes of a log's files, besides appended records, that are not durable yet.

Changes of names in the directory are counted. A job notes the count when it begins, and raises `synced` to it when the
directory is fsynced. So a change during a job is not lost, and two jobs do not sync the same change twice.
"""

from enum import Enum, auto
from threading import Lock

from kstore.log.partition.flush_note import FlushNote, Lowering
from kstore.log.segment.segment import Segment
from kstore.log.storage.offset_checkpoint import Replacement


class Change(Enum):
    """The changes that must be durable before the next append (`LogState.sync_before_append`)."""

    # The leader epochs. The append waits only if their file still has entries of removed records.
    EPOCHS = auto()
    # Renames and deletions, so that old segments do not reappear beside new records after a crash.
    NAMES = auto()
    # The names, the topic id and the mark of a copy (rule topic-id-before-append).
    IDENTITY = auto()
    # The identity, and the name of the directory itself.
    OWN_NAME = auto()
    # The cut of the active segment.
    TRUNCATION = auto()


class Durability:
    """Only the owner of the log changes the attributes, except `synced`, which a job sets while it holds `lock`."""

    __slots__ = (
        "changes",
        "checkpoints",
        "end_offset",
        "flush_note",
        "has_copy_mark",
        "has_stale_epochs",
        "has_tiered_note",
        "identity_change",
        "lock",
        "must_write_tiered_note",
        "name_number",
        "required_change",
        "sealed",
        "synced",
        "topic_id_file",
        "truncated_segment",
        "txn_index_base",
    )

    def __init__(self, end_offset: int) -> None:
        # Log end offset up to which the last stop made every file durable; -1 once files have changed other than by an
        # append. A stop at the same offset has nothing to do.
        self.end_offset = end_offset
        # Serializes the jobs of this log, because the kernel reports a lost page only once.
        self.lock = Lock()
        # Segments sealed since the last flush. Their indexes are not durable yet.
        self.sealed: list[Segment] = []
        # The first flush syncs the directory, unless the last stop did and loading has changed nothing.
        self.changes = 1 if end_offset < 0 else 0
        self.synced = 0
        # The last change that an append or a truncation has to wait for.
        self.required_change = 0
        # The last change after which the topic id and the directory's own name must be synced.
        self.identity_change = 0
        # This was the n-th partition directory created in its log directory; 0 if its name is durable.
        self.name_number = 0
        # True if the identity includes `.kstore_copy`.
        self.has_copy_mark = False
        # True if it includes a `.kstore_tiered` that this process has written.
        self.has_tiered_note = False
        self.must_write_tiered_note = False
        # Content of `partition.metadata` that a job has to write.
        self.topic_id_file: bytes | None = None
        # Base offset of the last active segment whose transaction index was counted as a new name.
        self.txn_index_base = -1
        # True if an append waits until the epoch file has lost the entries of truncated records.
        self.has_stale_epochs = False
        # The segment of the last truncation, until it is synced. Appends wait for that.
        self.truncated_segment: Segment | None = None
        # Lowered checkpoints that a truncation waits for.
        self.checkpoints: list[Replacement | Lowering] = []
        self.flush_note = FlushNote()

    @property
    def is_blocking(self) -> bool:
        """True if an append or a truncation has to wait for a sync of the directory."""
        return self.required_change > self.synced

    @property
    def is_identity_unsynced(self) -> bool:
        return self.identity_change > self.synced

    def on_names_changed(self) -> None:
        """Makes the next flush sync the directory."""
        self.changes += 1
        self.end_offset = -1
