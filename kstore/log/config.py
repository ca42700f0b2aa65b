"""The configuration of one partition's log, in Kafka's words, units and defaults.

A `LogConfig` is a value: a change makes a new one, and `PartitionLog.update_config` takes it. Field
`retention_ms` is Kafka's topic key `retention.ms`; `topic_keys` holds their types, defaults and valid values
(LogConfig.java, release 3.9).
"""

from collections.abc import Container, Mapping
from typing import TYPE_CHECKING, Any, NamedTuple

from kstore._native.batches.batch import CREATE_TIME, LOG_APPEND_TIME
from kstore._native.compression_types import COMPRESSION_NAMES, NONE, PRODUCER_COMPRESSION
from kstore.log.topic_keys import TOPIC_KEYS
from kstore.model import LONG_MAX

if TYPE_CHECKING:
    from kstore.common.config_def import ConfigValue

# The default `max.compaction.lag.ms` of the library and of the broker. Kafka has no limit, so the deleted values of a
# compacted log that changes little stay in its files for ever.
SAFE_COMPACTION_LAG_MS = 7 * 24 * 3600 * 1000

# The default `message.timestamp.after.max.ms` of a broker's topics with a retention by time, as in Kafka 4.
SAFE_TIMESTAMP_AHEAD_MS = 3600 * 1000

COMPRESSION_IDS = {
    "producer": PRODUCER_COMPRESSION,
    "uncompressed": NONE,
    **{name: codec for codec, name in enumerate(COMPRESSION_NAMES) if codec},
}


def _fields(values: Mapping[str, ConfigValue]) -> dict[str, Any]:
    return {name.replace(".", "_"): tuple(each) if isinstance(each, list) else each for name, each in values.items()}


_DEFAULTS = _fields({name: key.parse(key.default or "") for name, key in TOPIC_KEYS.items()})


class LogConfig(NamedTuple):
    segment_bytes: int = _DEFAULTS["segment_bytes"]
    segment_ms: int = _DEFAULTS["segment_ms"]
    segment_jitter_ms: int = _DEFAULTS["segment_jitter_ms"]
    segment_index_bytes: int = _DEFAULTS["segment_index_bytes"]
    flush_messages: int = _DEFAULTS["flush_messages"]
    flush_ms: int = _DEFAULTS["flush_ms"]
    retention_bytes: int = _DEFAULTS["retention_bytes"]
    retention_ms: int = _DEFAULTS["retention_ms"]
    max_message_bytes: int = _DEFAULTS["max_message_bytes"]
    index_interval_bytes: int = _DEFAULTS["index_interval_bytes"]
    delete_retention_ms: int = _DEFAULTS["delete_retention_ms"]
    min_compaction_lag_ms: int = _DEFAULTS["min_compaction_lag_ms"]
    max_compaction_lag_ms: int = _DEFAULTS["max_compaction_lag_ms"]
    file_delete_delay_ms: int = _DEFAULTS["file_delete_delay_ms"]
    min_cleanable_dirty_ratio: float = _DEFAULTS["min_cleanable_dirty_ratio"]
    cleanup_policy: tuple[str, ...] = _DEFAULTS["cleanup_policy"]
    unclean_leader_election_enable: bool = _DEFAULTS["unclean_leader_election_enable"]
    min_insync_replicas: int = _DEFAULTS["min_insync_replicas"]
    compression_type: str = _DEFAULTS["compression_type"]
    compression_gzip_level: int = _DEFAULTS["compression_gzip_level"]
    compression_lz4_level: int = _DEFAULTS["compression_lz4_level"]
    compression_zstd_level: int = _DEFAULTS["compression_zstd_level"]
    preallocate: bool = _DEFAULTS["preallocate"]
    message_format_version: str = _DEFAULTS["message_format_version"]
    message_timestamp_type: str = _DEFAULTS["message_timestamp_type"]
    message_timestamp_difference_max_ms: int = _DEFAULTS["message_timestamp_difference_max_ms"]
    message_timestamp_before_max_ms: int = _DEFAULTS["message_timestamp_before_max_ms"]
    message_timestamp_after_max_ms: int = _DEFAULTS["message_timestamp_after_max_ms"]
    leader_replication_throttled_replicas: tuple[str, ...] = _DEFAULTS["leader_replication_throttled_replicas"]
    follower_replication_throttled_replicas: tuple[str, ...] = _DEFAULTS["follower_replication_throttled_replicas"]
    message_downconversion_enable: bool = _DEFAULTS["message_downconversion_enable"]
    remote_storage_enable: bool = _DEFAULTS["remote_storage_enable"]
    local_retention_ms: int = _DEFAULTS["local_retention_ms"]
    local_retention_bytes: int = _DEFAULTS["local_retention_bytes"]
    remote_log_copy_disable: bool = _DEFAULTS["remote_log_copy_disable"]
    remote_log_delete_on_disable: bool = _DEFAULTS["remote_log_delete_on_disable"]
    remote_copy_lag_ms: int = _DEFAULTS["remote_copy_lag_ms"]
    remote_copy_lag_bytes: int = _DEFAULTS["remote_copy_lag_bytes"]
    max_decompressed_message_bytes: int = _DEFAULTS["max_decompressed_message_bytes"]
    errors_deadletterqueue_group_enable: bool = _DEFAULTS["errors_deadletterqueue_group_enable"]
    # The following fields are not topic keys. Strict limits are a safe default: segments follow the retention
    # (`roll_limits`), each roll checks it, and no timestamp from the future holds it up (`future_timestamps`).
    has_strict_limits: bool = False
    is_segment_bytes_set: bool = False
    is_segment_ms_set: bool = False
    is_timestamp_after_max_ms_set: bool = False

    @property
    def compact(self) -> bool:
        return "compact" in self.cleanup_policy

    @property
    def delete(self) -> bool:
        return "delete" in self.cleanup_policy

    @property
    def has_retention_by_time(self) -> bool:
        """True if records leave the log, or at least its disk, because of their timestamps."""
        return self.delete and self.max_local_age_ms >= 0

    @property
    def max_local_bytes(self) -> int:
        """The limit on the size of the local log, or a negative number."""
        is_own = self.remote_storage_enable and self.local_retention_bytes >= 0
        return self.local_retention_bytes if is_own else self.retention_bytes

    @property
    def max_local_age_ms(self) -> int:
        """The limit on the age of local records, or a negative number."""
        is_own = self.remote_storage_enable and self.local_retention_ms >= 0
        return self.local_retention_ms if is_own else self.retention_ms

    @property
    def is_tiering_turned_off(self) -> bool:
        return self.remote_log_delete_on_disable and not self.remote_storage_enable

    @property
    def may_have_archive(self) -> bool:
        return self.remote_storage_enable or self.remote_log_delete_on_disable

    @property
    def max_segment_ms(self) -> int:
        """The age at which a segment rolls at the latest.

        In a compacted log `max.compaction.lag.ms` limits it too, because the active segment is not compacted (KIP-354).
        """
        if self.compact and self.max_compaction_lag_ms > 0:
            return min(self.max_compaction_lag_ms, self.segment_ms)
        return self.segment_ms

    @property
    def timestamp_type(self) -> int:
        return LOG_APPEND_TIME if self.message_timestamp_type == "LogAppendTime" else CREATE_TIME

    @property
    def target_compression(self) -> int:
        """The codec that stored batches have, or PRODUCER_COMPRESSION."""
        return COMPRESSION_IDS[self.compression_type]

    @property
    def compression_level(self) -> int | None:
        """The level for `target_compression`, or None where the codec has none."""
        levels = {
            "gzip": self.compression_gzip_level,
            "lz4": self.compression_lz4_level,
            "zstd": self.compression_zstd_level,
        }
        return levels.get(self.compression_type)

    # The deprecated difference.max counts only where before.max or after.max were left alone.
    @property
    def timestamp_before_max_ms(self) -> int:
        if self.message_timestamp_before_max_ms != LONG_MAX:
            return self.message_timestamp_before_max_ms
        return self.message_timestamp_difference_max_ms

    @property
    def timestamp_after_max_ms(self) -> int:
        if self.message_timestamp_after_max_ms != LONG_MAX:
            return self.message_timestamp_after_max_ms
        return self.message_timestamp_difference_max_ms

    @classmethod
    def from_values(cls, values: Mapping[str, ConfigValue]) -> LogConfig:
        """Creates it from parsed values by topic key (`topic_keys`), with Kafka's defaults for missing keys."""
        return cls(**_fields(values))

    def with_values(self, values: Mapping[str, ConfigValue]) -> LogConfig:
        return self._replace(**_fields(values)) if values else self

    def with_strict_limits(self, set_keys: Container[str]) -> LogConfig:
        """Returns a copy with strict limits. They do not override the keys in `set_keys`, which the user has set."""
        return self._replace(
            has_strict_limits=True,
            is_segment_bytes_set=self.is_segment_bytes_set or "segment.bytes" in set_keys,
            is_segment_ms_set=self.is_segment_ms_set or "segment.ms" in set_keys,
            is_timestamp_after_max_ms_set=self.is_timestamp_after_max_ms_set
            or "message.timestamp.after.max.ms" in set_keys,
        )
