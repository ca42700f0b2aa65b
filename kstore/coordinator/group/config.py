"""Configuration of groups, with the names and defaults of GroupCoordinatorConfig.java.

The comment behind each field is its broker configuration key. A shard may get a new GroupConfig at any time.
"""

from typing import NamedTuple

DAY_MS = 24 * 60 * 60 * 1000


class Timing(NamedTuple):
    """The times of a consumer group or a share group. A group can have its own, without the prefix `group.`."""

    session_timeout_ms: int = 45_000  # group.consumer.session.timeout.ms
    heartbeat_interval_ms: int = 5000  # group.consumer.heartbeat.interval.ms
    assignment_interval_ms: int = 1000  # group.consumer.assignment.interval.ms


class GroupConfig(NamedTuple):
    min_session_timeout_ms: int = 6000  # group.min.session.timeout.ms
    max_session_timeout_ms: int = 1_800_000  # group.max.session.timeout.ms
    initial_rebalance_delay_ms: int = 3000  # group.initial.rebalance.delay.ms
    max_size: int = 2**31 - 1  # group.max.size
    offset_metadata_max_bytes: int = 4096  # offset.metadata.max.bytes
    offsets_retention_ms: int = 7 * DAY_MS  # offsets.retention.minutes
    offsets_retention_check_interval_ms: int = 600_000  # offsets.retention.check.interval.ms
    consumer_max_size: int = 2**31 - 1  # group.consumer.max.size
    assignors: tuple[str, ...] = ("uniform", "range")  # group.consumer.assignors; the first is the default
    pattern_refresh_interval_ms: int = 600_000  # group.consumer.regex.refresh.interval.ms
    share_max_size: int = 200  # group.share.max.size
    streams_session_timeout_ms: int = 45_000  # group.streams.session.timeout.ms
    # group.consumer.migration.policy: a group with members may change from the classic protocol, or back to it.
    may_upgrade: bool = True
    may_downgrade: bool = True
