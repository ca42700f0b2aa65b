"""The files with fixed names in a log directory and in the directory of a partition.

`kstore log verify`, backups and `docs/reference/files.md` take them from here. Kafka ignores the `.kstore_` files.
They are not merged, because their rules for fsync differ.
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
STAMP_FILE = ".kstore_stamp"
LOST_FILE = ".kstore_lost"
DEFAULTS_FILE = ".kstore_defaults"
RESERVE_FILE = ".kstore_reserve"
PROBE_FILE = ".kstore_probe"
SHARED_FILE = ".kstore_shared"
APPENDS_FILE = ".kstore_appends"
SNAPSHOT_OFFSETS_FILE = ".kstore_cut"
BACKUP_FILE = ".kstore_backup"
ADOPT_FILE = ".kstore_adopt"
RESTORED_FILE = ".kstore_restored"
RESTORING_DIR = ".kstore_restoring"
DELETED_TOPICS_FILE = ".kstore_deleted_topics"
FAILED_FILE = ".kstore_failed"
PULSE_FILE = ".kstore_pulse"
SCRUB_FILE = ".kstore_scrub"
# It is not hidden, so that Kafka refuses to start beside it.
JOURNAL_DIR = "kstore_journal"

PARTITION_METADATA = "partition.metadata"
LEADER_EPOCH_CHECKPOINT = "leader-epoch-checkpoint"
QUORUM_STATE = "quorum-state"
REMOVED_TOMBSTONE_FILE = ".kstore_removed_tombstone"
CLEANER_NOTES_FILE = ".kstore_cleaner"
COPY_FILE = ".kstore_copy"
GAP_FILE = ".kstore_gap"
PARTIAL_FILE = ".kstore_partial"
TIERED_FILE = ".kstore_tiered"
# It need not be durable itself: it only tells the next process after a kill, and after a crash of the machine all that
# is visible is durable.
TRUNCATION_MARK = ".kstore_truncated"
REINDEX_FILE = ".kstore_reindex"
RECOVERIES_FILE = ".kstore_recoveries"
LOG_ID_FILE = ".kstore_id"
SENDER_FILE = ".kstore_sender"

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
            "the ids of the cluster, the node and the directory",
            "it is recreated; in a cluster, the broker is treated as one that has lost data",
            is_copied=True,
        ),
        KnownFile(
            LOCK_FILE,
            "a lock that is held while a broker or the library uses the directory",
            "it is recreated. Never delete it while the directory is in use",
        ),
        KnownFile(
            CLEAN_SHUTDOWN_FILE, "shows that the last shutdown was clean", "the logs are recovered at the next startup"
        ),
        KnownFile(
            BOOTSTRAP_CHECKPOINT,
            "the first metadata records, written when the directory was formatted",
            "no effect after the first startup",
            is_copied=True,
        ),
        KnownFile(
            RECOVERY_POINT_CHECKPOINT,
            "the offset up to which each log is flushed",
            "recovery has to check more of each log",
        ),
        KnownFile(
            LOG_START_OFFSET_CHECKPOINT, "the start offsets that DeleteRecords has moved", "deleted records may return"
        ),
        KnownFile(HIGH_WATERMARK_CHECKPOINT, "the high watermarks", "they are derived from the logs"),
        KnownFile(
            CLEANER_OFFSET_CHECKPOINT,
            "the offset up to which each log is compacted",
            "the logs are compacted from their start again",
        ),
        KnownFile(
            INCARNATION_FILE,
            "in a cluster, proves that the broker has lost no records since it last registered",
            "the broker is treated as one that has lost data. Under KRaft controllers, `.kafka_cleanshutdown`"
            " also serves as proof",
        ),
        KnownFile(
            STAMP_FILE,
            "in a cluster, a number that shows whether the directory is [an old copy](../failures/restore-cluster.md"
            "#restore-one-broker-of-a-cluster)",
            "the broker is treated as one that has lost data",
        ),
        KnownFile(
            LOST_FILE,
            "the partitions whose only replica the broker [has not found](startup-checks.md#a-standalone-broker)",
            "the next startup may create them again, without their records",
        ),
        KnownFile(".kstore_keep", "empty; left by earlier releases, and has no effect", "nothing happens"),
        KnownFile(
            DEFAULTS_FILE,
            "empty; shows that a broker which keeps records by default has used the directory",
            "the next startup says again that records do not expire",
            is_copied=True,
        ),
        KnownFile(
            RESERVE_FILE,
            "no data; reserves space for when [the disk is full](../failures/disks.md#the-reserve)",
            "it is recreated",
        ),
        KnownFile(PROBE_FILE, "exists only briefly, to test whether a full disk has space again", "no effect"),
        KnownFile(
            SHARED_FILE,
            "the locks and the shared memory of a [shared log](library.md#special-cases-of-shared-logs)",
            "it is recreated. Never delete it while the log is open",
        ),
        KnownFile(
            APPENDS_FILE,
            "empty; serves as a lock for a shared log in [the portable build](platforms.md#macos)",
            "it is recreated. Never delete it while the log is open",
        ),
        KnownFile(
            SNAPSHOT_OFFSETS_FILE,
            "the offsets that a broker provides for a running [backup](../broker/backup.md)",
            "the backup starts again",
        ),
        KnownFile(
            BACKUP_FILE,
            "in a backup, names the source and lists the files",
            "the next backup refuses this directory as its target",
        ),
        KnownFile(
            RESTORED_FILE,
            "a random id that `kstore log restore` gives to its copy",
            "the copy can add points to the backup of its original",
        ),
        KnownFile(RESTORING_DIR, "a directory with the files of an unfinished restore", "that restore fails"),
        KnownFile(
            ADOPT_FILE,
            "empty; in a backup with tiered topics, until `kstore remote adopt` has run",
            "a broker on the backup may take the archives from the original broker",
        ),
        KnownFile(
            DELETED_TOPICS_FILE,
            "the deleted tiered topics, until their deletion is noted in the store",
            "their archives may stay in the store",
        ),
        KnownFile(
            FAILED_FILE,
            "empty; exists from [a disk error](../failures/disks.md#a-disk-reports-errors) until the next recovery",
            "recovery trusts the page cache, which may hold data that never reached the disk",
        ),
        KnownFile(
            PULSE_FILE,
            "4 KiB that a broker in a cluster overwrites to detect [a hung disk](../failures/disks.md#a-hung-disk)",
            "it is recreated",
        ),
        KnownFile(
            SCRUB_FILE,
            "the position of [the scrub](../failures/damage.md), and the segments with known damage, as JSON",
            "the scrub starts a new round",
        ),
        KnownFile(
            JOURNAL_DIR,
            "a directory with [the journal](../internals/journal.md) of a broker, until a clean stop",
            "after a power cut, acknowledged records are lost",
        ),
    ),
    Location.PARTITION: (
        KnownFile(LEADER_EPOCH_CHECKPOINT, "the start offset of each leader epoch", "it is rebuilt", is_copied=True),
        KnownFile(
            PARTITION_METADATA,
            "the id of the topic",
            "it is rebuilt. Under KRaft controllers, the broker fetches the log again if there are other replicas",
            is_copied=True,
        ),
        KnownFile(QUORUM_STATE, "in `__cluster_metadata-0`, the last epoch", "it is recreated", is_copied=True),
        KnownFile(
            REMOVED_TOMBSTONE_FILE,
            "the highest offset of a tombstone that compaction has removed",
            "a cursor that has missed a tombstone gets no error",
            is_copied=True,
        ),
        KnownFile(
            CLEANER_NOTES_FILE,
            "the offset below which compaction has left gaps, and the times at which tombstones and deleted"
            " records are due for [removal](promises.md#7-deleted-data-leaves-the-files)",
            "the cleaner reads the log once, and those records wait for another `segment.ms`",
        ),
        KnownFile(
            COPY_FILE,
            "the leader of a compacted replica, while that replica is being"
            " [copied](../broker/compaction.md#in-a-cluster) or added",
            "deleted keys may return",
        ),
        KnownFile(
            GAP_FILE,
            "the offset of a segment that was removed by hand, until the replica becomes a follower or the leader",
            "the scrub finds the gap, unless the log is compacted",
        ),
        KnownFile(
            PARTIAL_FILE,
            "empty; its modification time is when the log of a tiered topic was created or emptied",
            "as the leader, this replica may append a producer's retry twice, or reuse the offsets of archived records",
            is_copied=True,
        ),
        KnownFile(
            TIERED_FILE,
            "shows that the topic is tiered, and where this log began when its broker learned that",
            "it is recreated, unless the topic's settings are older; then consumers may skip the archived records",
            is_copied=True,
        ),
        KnownFile(
            TRUNCATION_MARK,
            "empty; exists from a truncation until its fsync",
            "if the process is killed and the power then fails, the truncation may be undone",
        ),
        KnownFile(
            REINDEX_FILE,
            "exists while the indexes are rebuilt at startup, after an interrupted compaction",
            "wrong indexes may stay until the scrub finds them",
        ),
        KnownFile(
            RECOVERIES_FILE,
            "the end offset at the last flush, and in a log of the library also after each crash and truncation",
            "a [queue](../failures/library.md#queues-and-cursors-after-a-power-cut) or cursor may need a reset"
            " after a power cut",
        ),
        KnownFile(
            LOG_ID_FILE,
            "in a single log, the id by which a backup, a queue or a cursor recognizes it",
            "they may take the log for a new one, and ask for a new prefix or a reset",
            is_copied=True,
        ),
        KnownFile(
            SENDER_FILE,
            "the id under which the log is [forwarded](../growing.md#from-a-gateway-to-a-centre)",
            "the forwarder asks for a reset",
            is_copied=True,
        ),
        KnownFile(".kstore_settled", "empty; release 0.3.0 wrote it for compacted replicas", "no effect"),
    ),
}


def names_in(location: Location) -> list[str]:
    return [file.name for file in FILES[location]]


def names_in_backup(location: Location) -> list[str]:
    return [file.name for file in FILES[location] if file.is_copied]
