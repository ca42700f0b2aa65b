"""The values of `kind` in the problems of a DescribeCluster response. Later releases may add more."""

from enum import StrEnum


class ProblemKind(StrEnum):
    """The problems that a broker reports to `kstore cluster status` and to the console, the worst first."""

    LOST_RECORDS = "lost-records"
    DAMAGED_ARCHIVE = "damaged-archive"
    HUNG_DISK = "hung-disk"
    FAILED_DISK = "failed-disk"
    FULL_DISK = "full-disk"
    REPLACED_BROKER = "replaced-broker"
    NO_ZOOKEEPER = "no-zookeeper"
    NO_CONTROLLER = "no-controller"
    NO_CONTACT = "no-contact"
    MISSING_INTERNAL_TOPIC = "missing-internal-topic"
    WAITING_ARCHIVE = "waiting-archive"
    STOPPED_UPLOADS = "stopped-uploads"
    FAILING_STORE = "failing-store"
    LATE_UPLOADS = "late-uploads"
    CUT_ARCHIVE = "cut-archive"
    LATE_BACKUP = "late-backup"
    DAMAGED_RECORDS = "damaged-records"
    FILLING_DISK = "filling-disk"
    HELD_SHARE_GROUP = "held-share-group"
    HANGING_TRANSACTION = "hanging-transaction"
    LATE_DELETION = "late-deletion"
    WAITING_DELETION = "waiting-deletion"
    EXPIRING_CERTIFICATE = "expiring-certificate"
    ONE_COPY = "one-copy"
    REPAIRED_RECORDS = "repaired-records"
