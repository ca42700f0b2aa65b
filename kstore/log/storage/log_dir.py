"""One entry of `log.dirs`, and whether it is online.

A directory that failed stays offline until the process ends. A failed fsync may have dropped pages, so a second one
would succeed although records are lost (LogDirFailureChannel.java, KAFKA-3210). Partitions check `failure` before each
I/O, and the broker checks it regularly.
"""

import errno
import logging
import os
from collections.abc import Callable, Sized
from itertools import islice
from typing import TYPE_CHECKING, Any, NamedTuple, Protocol

from kstore._native.log.fields import LogDirCore
from kstore._native.system import calls
from kstore.common.rate_limited_logger import RateLimitedLogger
from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.file_table import (
    CLEANER_OFFSET_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    INCARNATION_FILE,
    LOG_START_OFFSET_CHECKPOINT,
    RECOVERY_POINT_CHECKPOINT,
)
from kstore.log.storage.checkpoint_file import fsync_directory
from kstore.log.storage.delay import Delay
from kstore.log.storage.directory import SEGMENT_SUFFIXES, offset_of, parse_partition_dir_name
from kstore.log.storage.disk_space import NO_SPACE, DiskSpace
from kstore.log.storage.files import Directory
from kstore.log.storage.lost_pages import mark_failed
from kstore.log.storage.offset_checkpoint import OffsetCheckpoint
from kstore.model import TopicPartition

if TYPE_CHECKING:
    from kstore.log.storage.writeback import Writeback

logger = logging.getLogger(__name__)


# The checkpoint files in the order in which they are written. The high watermarks come before the log starts, because
# the next process checks the log starts against them unless it can rely on their checksum.
CHECKPOINTS = (
    RECOVERY_POINT_CHECKPOINT,
    HIGH_WATERMARK_CHECKPOINT,
    LOG_START_OFFSET_CHECKPOINT,
    CLEANER_OFFSET_CHECKPOINT,
)

# The process or the system has run out of file descriptors.
OUT_OF_DESCRIPTORS = (errno.EMFILE, errno.ENFILE)
# Errors after which the directory stays online: the disk is full, the process has reached a limit, another process uses
# the file, or the file or its name is too long for the file system.
TRANSIENT_ERRNOS = (
    *NO_SPACE,
    errno.ENOMEM,
    *OUT_OF_DESCRIPTORS,
    errno.EAGAIN,
    errno.EBUSY,
    errno.EFBIG,
    errno.EINTR,
    errno.ENAMETOOLONG,
    errno.ETXTBSY,
)
# Errors of a broken or missing disk. If a deletion fails with another error, it is only retried.
DISK_FAILURE_ERRNOS = (
    errno.EIO,
    errno.EROFS,
    errno.ENXIO,
    errno.ENODEV,
    errno.ENOTCONN,
    errno.ESTALE,
    *calls.DAMAGE_ERRNOS,
)


class DeletedFiles(NamedTuple):
    """Renamed files that are to be unlinked after `delay`, but not while `is_needed` returns true."""

    directory: Directory
    names: list[str]
    delay: Delay
    is_needed: Callable[[], bool] = lambda: False

    @property
    def due_ms(self) -> int:
        return self.delay.due_ms

    def unlink(self) -> None:
        """Deletes the files. May run in any thread. Raises OSError."""
        for name in self.names:
            self.directory.delete(name)


class DirectoryJournal(Protocol):
    """What the logs of a directory need of its `journal.Journal`, which explains it."""

    @property
    def deleted(self) -> Sized: ...
    def request_void(self, log: Any, offset: int) -> bool: ...
    def awaits_void(self, log: Any) -> bool: ...
    def when_voided(self, log: Any, on_done: Callable[[KafkaError | None], object]) -> None: ...
    def on_deleted(self, log: Any) -> None: ...
    def drop_files(self) -> None: ...


class DirPolicy(NamedTuple):
    """The decisions in which the logs of a broker and those of the library differ."""

    # All logs may get zeros after their last record, not only those with `preallocate` (rule zeros-ahead).
    adds_zeros_ahead: bool
    # A flush or a roll may read index pages from the disk, because no event loop waits for it.
    may_wait_for_disk: bool
    # A log looks for the files of its queues and cursors.
    looks_for_readers: bool
    # The logs' `flush.messages` is the one with which their files were written.
    trusts_flush_setting: bool
    # A roll checks that the log's path still leads to its files. A broker repairs a changed segment instead.
    checks_path: bool
    # On a nearly full disk, a durable append writes a new leader epoch before its record. If that fails, a retry
    # cannot store the record twice. A broker's clients have sequence numbers for that.
    stores_epoch_first: bool


BROKER_POLICY = DirPolicy(
    adds_zeros_ahead=False,
    may_wait_for_disk=False,
    looks_for_readers=False,
    trusts_flush_setting=True,
    checks_path=False,
    stores_epoch_first=False,
)
LIBRARY_POLICY = DirPolicy(
    adds_zeros_ahead=True,
    may_wait_for_disk=True,
    looks_for_readers=True,
    trusts_flush_setting=False,
    checks_path=True,
    stores_epoch_first=True,
)


class LogDir(LogDirCore):
    """One log directory. Partitions leave work for the background tasks here: `request_sync` is for a topic id or
    leader epochs, `unflushed_partitions` have a sealed segment or hidden records to flush, and
    `files_to_unlink` are deleted after a delay.

    `partition_dirs_synced` is the number of partition directories that existed at the last fsync of this directory.
    `checkpoints` are its checkpoint files by name. `has_flush_interval` is true once a log in it had `flush.ms`.
    `needs_descriptors` asks the logs to close files that are not in use. `space` says whether the disk is full.
    Only the directories of a broker have a `writeback`, and only those of a durable one a `journal`.
    """

    __slots__ = (
        "_deletions",
        "_rarely",
        "_to_sync",
        "_to_sync_slowly",
        "change_readers",
        "checkpoints",
        "files_to_unlink",
        "has_flush_interval",
        "has_lost_batches",
        "has_remote_storage",
        "has_single_log",
        "has_stored_starts",
        "is_in_cluster",
        "journaled_logs",
        "journaled_offsets",
        "keeps_segments",
        "may_have_lost_pages",
        "measured_round",
        "needs_descriptors",
        "partition_dirs_created",
        "partition_dirs_synced",
        "path",
        "policy",
        "refuses_losses",
        "replayed_segments",
        "rolled_partitions",
        "to_check",
        "unflushed_partitions",
        "was_durable",
    )

    def __init__(self, path: str) -> None:
        self.path = path
        self.failure: str | None = None
        # True if the start found whole batches missing, or removed some.
        self.has_lost_batches = False
        # True if a broker in a cluster cannot prove that its machine has kept the unflushed data.
        self.may_have_lost_pages = False
        # True if the last process kept rule start-before-unlink, so that retention explains no higher log start.
        self.has_stored_starts = False
        # True while a standalone broker or the library loads its logs (rule known-loss).
        self.refuses_losses = False
        # True if other brokers may have copies that repair damage.
        self.is_in_cluster = False
        # True in a broker that can read the archives of its tiered logs.
        self.has_remote_storage = False
        self.policy = BROKER_POLICY
        # True if it holds one log of the library. The files of queues and cursors may then lie in this directory too.
        self.has_single_log = False
        # The segments that a broker has to check, by partition and base offset.
        self.to_check: dict[tuple[TopicPartition, int], None] = {}
        self._to_sync: dict[TopicPartition, None] = {}
        self._to_sync_slowly: dict[TopicPartition, None] = {}
        self.partition_dirs_created = 0
        self.partition_dirs_synced = 0
        self.unflushed_partitions: list[TopicPartition] = []
        # The partitions whose retention is to be checked, because they have rolled. True if they fill up fast.
        self.rolled_partitions: dict[TopicPartition, bool] = {}
        self.files_to_unlink: list[DeletedFiles] = []
        # The partitions that have noted a change since the last `collect_changes`, which counts `change_round` up.
        self.changed_partitions: dict[TopicPartition, None] = {}
        self.change_round = 1
        # Each agenda of background work gets the changed partitions in a dict of its own.
        self.change_readers: list[dict[TopicPartition, None]] = []
        self.has_flush_interval = False
        # True while a backup opens the segments. None is replaced or deleted then.
        self.keeps_segments = False
        self.needs_descriptors = False
        self.space = DiskSpace(path)
        # The `change_round` in which the space was last measured.
        self.measured_round = 0
        self.writeback: Writeback | None = None
        self.journal: DirectoryJournal | None = None
        # The paths of the segments that a replay of the journal has synced at this start.
        self.replayed_segments: set[str] = set()
        # For each partition in that journal, an offset below which all records were durable.
        self.journaled_offsets: dict[TopicPartition, int] = {}
        # True if that journal shows that the last process flushed every record before it acknowledged it.
        self.was_durable = False
        # The topic id and the number of each partition with records in that journal.
        self.journaled_logs: set[tuple[bytes, int]] = set()
        self._rarely = RateLimitedLogger(logger)
        self._deletions = RateLimitedLogger(logger, seconds=600)
        self.checkpoints = {name: OffsetCheckpoint(path, name) for name in CHECKPOINTS}

    @property
    def stores_starts(self) -> bool:
        """True if the next start can know that this process has kept rule start-before-unlink."""
        return self.is_in_cluster or self.journal is not None

    @property
    def notes_flushes(self) -> bool:
        """True if its logs note how far their segments are synced (`flush_note.py`). The library has its own notes."""
        return self.is_in_cluster or self.journal is not None

    def collect_changes(self) -> int:
        """Passes the changed partitions on. Returns a number that stays the same as long as no log changes."""
        if self.changed_partitions:
            for reader in self.change_readers:
                reader.update(self.changed_partitions)
            self.change_round += 1
            self.changed_partitions = {}
        return self.change_round

    def charge(self, writer: object, size: int) -> bool:
        """Counts an append if the disk is congested. True if the writer has to wait before its next one."""
        writeback = self.writeback
        return writeback is not None and writeback.is_congested and writeback.writers.charge(writer, size)

    def request_sync(self, topic_partition: TopicPartition, *, is_slow: bool = False) -> None:
        """Slow syncs run one at a time. Thousands of new epochs would otherwise take the disk from the journal."""
        (self._to_sync_slowly if is_slow else self._to_sync)[topic_partition] = None

    @property
    def has_requested_syncs(self) -> bool:
        return bool(self._to_sync or self._to_sync_slowly)

    def take_syncs(self, count: int) -> list[TopicPartition]:
        taken = list(islice(self._to_sync, count)) or list(islice(self._to_sync_slowly, 1))
        for topic_partition in taken:
            self._to_sync.pop(topic_partition, None)
            self._to_sync_slowly.pop(topic_partition, None)
        return taken

    def request_check(self, topic_partition: TopicPartition, base_offset: int) -> None:
        self.to_check[topic_partition, base_offset] = None

    def record_lost_batches(self) -> None:
        """Ends the incarnation, because whole batches are missing or about to be removed (rule complete-data).

        This comes first, so that the next start knows it even if this one is killed. Raises OSError.
        """
        self.has_lost_batches = True
        self.remove_incarnation()

    def remove_incarnation(self) -> None:
        """Raises OSError."""
        try:
            os.unlink(os.path.join(self.path, INCARNATION_FILE))
        except FileNotFoundError:
            return
        fsync_directory(self.path)

    def fail(self, doing: str, error: OSError) -> KafkaStorageError:
        """Takes the directory offline, and returns an error for the caller to raise."""
        if self.failure is None:
            self.failure = f"{doing}: {error}"
            mark_failed(self.path)
            logger.error("%s: log directory is offline: %s", self.path, self.failure)
        return KafkaStorageError(f"{self.path} failed {doing}: {error}")

    def io_error(self, doing: str, error: OSError) -> KafkaStorageError:
        """The error to raise for an operation that was undone. The directory stays online if a retry may succeed.

        Not for an fsync, after which written data may be lost whatever the error is (see `sync_error`).
        """
        if error.errno in TRANSIENT_ERRNOS:
            self.needs_descriptors |= error.errno in OUT_OF_DESCRIPTORS
            if error.errno in NO_SPACE:
                self.space.was_refused = True
            self._rarely.log(error.errno, logging.WARNING, "%s: %s", doing, error)
            return KafkaStorageError(f"{self.path} failed {doing}: {error.strerror}")
        if (segment := self._removed_segment(error)) is not None:
            self.request_check(*segment)
            self._rarely.log(segment, logging.WARNING, "%s: %s", doing, error)
            return KafkaStorageError(f"{self.path} failed {doing}: {error}")
        return self.fail(doing, error)

    def _removed_segment(self, error: OSError) -> tuple[TopicPartition, int] | None:
        """A file that is missing in an existing partition is damage of its segment, and says nothing of the disk."""
        if error.errno != errno.ENOENT or not isinstance(error.filename, str):
            return None
        directory, name = os.path.split(error.filename)
        partition = parse_partition_dir_name(os.path.basename(directory))
        if partition is None or not name.endswith(SEGMENT_SUFFIXES) or not os.path.isdir(directory):
            return None
        return partition, offset_of(name)

    def postpone_deletion(self, doing: str, error: OSError) -> bool:
        """True if a failed deletion can be retried. False if the disk is broken: the directory is then offline.

        NFS and FUSE keep a deleted file under another name (`.nfs...`, `.fuse_hidden...`) as long as a client receives
        its data, so its directory is not empty.
        """
        if error.errno in DISK_FAILURE_ERRNOS:
            self.fail(doing, error)
            return False
        self.needs_descriptors |= error.errno in OUT_OF_DESCRIPTORS
        self._deletions.log(error.errno, logging.INFO, "%s failed, and is retried later: %s", doing, error)
        return True

    def sync_error(self, doing: str, error: OSError) -> KafkaStorageError:
        """The error to raise for a failed fsync. Takes the directory offline, unless no file descriptor was free."""
        if error.errno in OUT_OF_DESCRIPTORS:
            return self.io_error(doing, error)
        return self.fail(doing, error)

    def check(self) -> None:
        """Raises KafkaStorageError if the directory is offline."""
        if self.failure is not None:
            raise KafkaStorageError(f"{self.path} is offline: {self.failure}")
