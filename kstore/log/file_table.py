"""The files with fixed names in a log directory and in the directory of a partition.

`kstore log verify`, backups and `docs/files.md` take them from here. Kafka ignores the `.kstore_` files. They are not
merged, because their rules for fsync differ.
"""

from enum import Enum, auto
from typing import NamedTuple

META_PROPERTIES = "meta.properties"
LOCK_FILE = ".lock"
CLEAN_SHUTDOWN_FILE = ".kafka_cleanshutdown"
BOOTSTRAP_CHECKPOINT = "bootstrap.checkpoint"
RECOVERY_POINT_CHECKPOINT = "recovery-point-offset-checkpoint"
LOG_START_OFFSET_CHECKPOINT = "log-start-offset-checkpoint"
HIGH_WATERMARK_CHECKPOINT = "replication-offset-checkpoint"
CLEANER_OFFSET_CHECKPOINT = "cleaner-offset-checkpoint"
INCARNATION_FILE = ".kstore_incarnation"
KEEP_FILE = ".kstore_keep"
RESERVE_FILE = ".kstore_reserve"
PROBE_FILE = ".kstore_probe"
SHARED_FILE = ".kstore_shared"
APPENDS_FILE = ".kstore_appends"
SNAPSHOT_OFFSETS_FILE = ".kstore_cut"
BACKUP_FILE = ".kstore_backup"
FAILED_FILE = ".kstore_failed"
PULSE_FILE = ".kstore_pulse"
SCRUB_FILE = ".kstore_scrub"

PARTITION_METADATA = "partition.metadata"
LEADER_EPOCH_CHECKPOINT = "leader-epoch-checkpoint"
QUORUM_STATE = "quorum-state"
REMOVED_TOMBSTONE_FILE = ".kstore_removed_tombstone"
CLEANER_NOTES_FILE = ".kstore_cleaner"
COPY_FILE = ".kstore_copy"
GAP_FILE = ".kstore_gap"
# It need not be durable itself: it only tells the next process after a kill, and after a crash of the machine all that
# is visible is durable.
TRUNCATION_MARK = ".kstore_truncated"
REINDEX_FILE = ".kstore_reindex"
RECOVERIES_FILE = ".kstore_recoveries"

# File managers leave these in the folders that they show. macOS also stores the attributes of NAME in `._NAME`.
DESKTOP_FILES = (".DS_Store", ".directory", "Thumbs.db", "desktop.ini")


def is_desktop_file(name: str) -> bool:
    return name in DESKTOP_FILES or name.startswith("._")


class Location(Enum):
    LOG_DIR = auto()
    PARTITION = auto()


class KnownFile(NamedTuple):
    """The texts are Markdown. A backup copies the files with `is_copied`, and writes its own checkpoints."""

    name: str
    content: str
    if_lost: str
    is_copied: bool = False


FILES = {
    Location.LOG_DIR: (
        KnownFile(
            META_PROPERTIES,
            "ids of the cluster, the node and the directory",
            "made again; in a cluster the broker counts as one that lost data",
            is_copied=True,
        ),
        KnownFile(
            LOCK_FILE,
            "locked while a broker or the library uses the directory",
            "made again. Never delete it while the directory is in use",
        ),
        KnownFile(CLEAN_SHUTDOWN_FILE, "the last stop was in order", "the next start recovers the logs"),
        KnownFile(
            BOOTSTRAP_CHECKPOINT,
            "the first metadata records, from formatting",
            "no effect after the first start",
            is_copied=True,
        ),
        KnownFile(RECOVERY_POINT_CHECKPOINT, "offsets up to which the logs are flushed", "more is recovered"),
        KnownFile(LOG_START_OFFSET_CHECKPOINT, "log starts that DeleteRecords has moved", "deleted records may return"),
        KnownFile(HIGH_WATERMARK_CHECKPOINT, "high watermarks", "taken from the logs"),
        KnownFile(
            CLEANER_OFFSET_CHECKPOINT,
            "offsets up to which the logs are compacted",
            "logs are compacted from their start",
        ),
        KnownFile(
            INCARNATION_FILE,
            "in a cluster, the proof that no records were lost since the last registration",
            "as after a crash of the machine; under controllers `.kafka_cleanshutdown` is a proof too",
        ),
        KnownFile(
            KEEP_FILE,
            "empty; tells [a store](library-details.md#background-work) that `log.cleanup.policy` lacks `delete`",
            "made again by the broker",
            is_copied=True,
        ),
        KnownFile(RESERVE_FILE, "space for [a full disk](full-disk.md#the-reserve), without content", "made again"),
        KnownFile(PROBE_FILE, "exists for a moment, to test whether a full disk has space again", "no effect"),
        KnownFile(
            SHARED_FILE,
            "locks and memory of a [shared log](library-details.md#shared-logs)",
            "made again. Never delete it while the log is open",
        ),
        KnownFile(APPENDS_FILE, "empty; a lock of a shared log in [the portable build](macos.md)", "the same"),
        KnownFile(
            SNAPSHOT_OFFSETS_FILE,
            "a broker's offsets for a running [backup](backup.md#a-backup-without-a-stop)",
            "the run begins again",
        ),
        KnownFile(BACKUP_FILE, "in a backup, its source and its files", "the next run refuses this target"),
        KnownFile(
            FAILED_FILE,
            "empty; exists from [a disk error](troubleshooting.md#a-disk-reports-errors) until the next recovery",
            "recovery trusts the page cache",
        ),
        KnownFile(
            PULSE_FILE, "4 KiB that a broker in a cluster overwrites to find [a hung disk](hung-disk.md)", "made again"
        ),
        KnownFile(
            SCRUB_FILE,
            "the place of [the scrub](damage.md), and the segments with known damage, as JSON",
            "a new round begins",
        ),
    ),
    Location.PARTITION: (
        KnownFile(LEADER_EPOCH_CHECKPOINT, "start offset of each leader epoch", "rebuilt", is_copied=True),
        KnownFile(
            PARTITION_METADATA,
            "id of the topic",
            "rebuilt; under controllers the log is fetched again if it has other replicas",
            is_copied=True,
        ),
        KnownFile(QUORUM_STATE, "in `__cluster_metadata-0`, the last epoch", "made again", is_copied=True),
        KnownFile(
            REMOVED_TOMBSTONE_FILE,
            "the highest offset of a tombstone that compaction has removed",
            "a cursor that has missed it gets no warning",
            is_copied=True,
        ),
        KnownFile(
            CLEANER_NOTES_FILE,
            "when tombstones and deleted records are due for [removal](guarantees.md#7-deleted-data-leaves-the-files)",
            "the log is read once, and those records wait `segment.ms` again",
        ),
        KnownFile(
            COPY_FILE,
            "while a compacted replica is [copied](compaction.md#in-a-cluster) or added: its leader",
            "deleted keys may return",
        ),
        KnownFile(
            GAP_FILE,
            "until a log is fetched again: the offset of a segment that was removed by hand",
            "the scrub finds the gap, unless the log is compacted",
        ),
        KnownFile(
            TRUNCATION_MARK,
            "empty; exists from a truncation until its fsync",
            "a power cut after a kill may undo the truncation",
        ),
        KnownFile(
            REINDEX_FILE,
            "exists while a start rebuilds the indexes of an interrupted compaction",
            "wrong indexes may stay until the scrub finds them",
        ),
        KnownFile(
            RECOVERIES_FILE,
            "in a log of the library, the end of its last flush, and its end after each crash and truncation",
            "a [queue](queues.md#a-log-that-loses-records) or cursor may need a reset after a power cut",
        ),
        KnownFile(".kstore_settled", "empty; release 0.3.0 wrote it for compacted replicas", "no effect"),
    ),
}


def names_in(location: Location) -> list[str]:
    return [file.name for file in FILES[location]]


def names_in_backup(location: Location) -> list[str]:
    return [file.name for file in FILES[location] if file.is_copied]
