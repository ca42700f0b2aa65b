"""The defaults in which kstore differs from Kafka, so that nothing is deleted, skipped or exposed unasked.

`kstore.defaults=kafka` selects Kafka's values instead. A value that somebody has set always wins. The manual's table
is generated from this one.
"""

from collections.abc import Container
from typing import NamedTuple

from kstore.log.config import SAFE_COMPACTION_LAG_MS, SAFE_TIMESTAMP_AHEAD_MS, LogConfig
from kstore.model import LONG_MAX

# The kinds of brokers.
STANDALONE, ZOOKEEPER, KRAFT = "standalone", "zookeeper", "kraft"

# Kafka's keys have no value for "never", so these are the largest that its tools can read.
NEVER_MINUTES = 2**31 - 1
NO_DELIVERY_LIMIT = 2**15 - 1

REDELIVERY_DELAY = "redelivery delay in ms"
LONGEST_REDELIVERY_DELAY_MS = 30_000
SHARE_WINDOW = "limit of a share group's partition"
SMALL_FETCHES = "records of a small share fetch"
# The default of max.poll.records. A fetch of this size stays rounded up, because its last batch would be sent twice.
USUAL_POLL_RECORDS = 500
SILENT_MEMBERS = "locks of a silent member"
LOCK_DURATION, LONGEST_LOCK = "group.share.record.lock.duration.ms", "group.share.max.record.lock.duration.ms"
SEGMENT_LIMITS = "size and age of a segment"


class SafeDefault(NamedTuple):
    name: str  # a key of brokers or of groups, or a feature
    value: str
    kafkas_value: str
    meaning: str
    other_keys: tuple[str, ...] = ()  # keys of brokers that replace this default too
    brokers: tuple[str, ...] = (STANDALONE, ZOOKEEPER, KRAFT)


_ROWS = (
    SafeDefault("kstore.durable", "true", "false", "Nothing is acknowledged before it is on the disk"),
    SafeDefault(
        "listeners",
        "PLAINTEXT://127.0.0.1:9092",
        "PLAINTEXT://:9092",
        "Only clients on this machine can connect. The container image listens on all its addresses",
        other_keys=("advertised.listeners",),
    ),
    SafeDefault(
        "log.retention.hours",
        "-1",
        "168",
        "Records are kept until you set a retention",
        other_keys=("log.retention.minutes", "log.retention.ms"),
    ),
    SafeDefault(
        SEGMENT_LIMITS,
        "a quarter of the partition and of its retention",
        "1 GiB and seven days",
        "A limit takes effect, even in a small partition or after a timestamp from the future. Each new segment starts"
        " a retention check. A segment.bytes or segment.ms that you have set still applies",
    ),
    SafeDefault(
        "offsets.retention.minutes", str(NEVER_MINUTES), "10080", "A group's offsets are kept until you delete them"
    ),
    SafeDefault(
        "default.replication.factor",
        "3",
        "1",
        "A topic gets three replicas. While the cluster has fewer than three brokers, a lower"
        " offsets.topic.replication.factor counts instead",
        brokers=(ZOOKEEPER,),
    ),
    SafeDefault(
        "min.insync.replicas",
        "2",
        "1",
        "With acks=all, a record is on two brokers. A partition with fewer than three replicas needs only one",
        brokers=(ZOOKEEPER, KRAFT),
    ),
    SafeDefault(
        "log.cleaner.max.compaction.lag.ms",
        str(SAFE_COMPACTION_LAG_MS),
        str(LONG_MAX),
        "Compaction removes a deleted value after seven days, or after a larger min.compaction.lag.ms",
    ),
    SafeDefault(
        "log.message.timestamp.after.max.ms",
        str(SAFE_TIMESTAMP_AHEAD_MS),
        str(LONG_MAX),
        "A topic with a retention by time refuses a timestamp that is more than an hour ahead",
        other_keys=("log.message.timestamp.difference.max.ms",),
    ),
    SafeDefault(
        "max.decompressed.message.bytes",
        "33554432",
        "2147483639",
        "A compressed record may decompress to 32 MiB, or to a larger max.message.bytes",
    ),
    SafeDefault("share.auto.offset.reset", "earliest", "latest", "A new share group starts at the earliest record"),
    SafeDefault(
        "share.isolation.level", "read_committed", "read_uncommitted", "A share group reads only committed records"
    ),
    SafeDefault(
        "group.share.delivery.count.limit",
        str(NO_DELIVERY_LIMIT),
        "5",
        "A share group never gives up a released record. With a dead-letter topic, the limit is five deliveries",
    ),
    SafeDefault(
        REDELIVERY_DELAY,
        "100",
        "0",
        "A share group delivers a released record again after 100 ms. The delay doubles each time, up to 30 s",
    ),
    SafeDefault(
        SHARE_WINDOW,
        "2,000 unfinished records",
        "2,000 offsets from the first unfinished record",
        "A record that keeps failing holds up no others. share.partition.max.record.locks sets the number",
    ),
    SafeDefault(
        LOCK_DURATION, "300000", "30000", "A job may take five minutes, even if its client cannot renew the lock"
    ),
    SafeDefault(LONGEST_LOCK, "3600000", "60000", "A share group can raise its lock to an hour"),
    SafeDefault(
        SILENT_MEMBERS,
        "end with its session",
        "last until they expire",
        "The jobs of a worker whose machine has failed return after share.session.timeout.ms",
    ),
    SafeDefault(
        SMALL_FETCHES,
        "at most as many as it asks for",
        "whole batches",
        f"A worker with max.poll.records below {USUAL_POLL_RECORDS} locks no more than that, so slow jobs spread over"
        " the workers",
    ),
    SafeDefault(
        "transaction.version",
        "2",
        "0",
        "On a new standalone broker, a delayed request of a Java 4 client cannot end its next transaction",
        brokers=(STANDALONE,),
    ),
)

SAFE_DEFAULTS = {row.name: row for row in _ROWS}


def safe_defaults_of(kind: str, given: Container[str]) -> dict[str, str]:
    """The values of the rows that apply to a broker of this `kind`, which has set the keys in `given`."""
    return {
        row.name: row.value
        for row in _ROWS
        if kind in row.brokers and not any(key in given for key in (row.name, *row.other_keys))
    }


def with_topic_defaults(config: LogConfig, own_keys: Container[str], defaults: dict[str, str]) -> LogConfig:
    """Applies those of the safe `defaults` that depend on a topic's other settings. The topic has set `own_keys`."""
    if (lag := defaults.get("log.cleaner.max.compaction.lag.ms")) and "max.compaction.lag.ms" not in own_keys:
        config = config._replace(max_compaction_lag_ms=max(int(lag), config.min_compaction_lag_ms))
    if (ahead := defaults.get("log.message.timestamp.after.max.ms")) and (
        "message.timestamp.after.max.ms" not in own_keys
    ):
        is_limited = config.has_retention_by_time and "message.timestamp.difference.max.ms" not in own_keys
        config = config._replace(message_timestamp_after_max_ms=int(ahead) if is_limited else LONG_MAX)
    if (size := defaults.get("max.decompressed.message.bytes")) and "max.decompressed.message.bytes" not in own_keys:
        highest = int(SAFE_DEFAULTS["max.decompressed.message.bytes"].kafkas_value)
        config = config._replace(max_decompressed_message_bytes=min(max(int(size), config.max_message_bytes), highest))
    return config.with_strict_limits(own_keys) if config.has_strict_limits else config
