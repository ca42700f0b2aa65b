"""The options of a log: Kafka's topic configuration keys with `_` for `.`, and Python values.

    retention_ms=60_000, cleanup_policy=["compact", "delete"], preallocate=True

`kstore.log.topic_keys` has the meaning and the valid values of each key.
"""

import logging
import os
from collections.abc import Mapping, Sequence
from datetime import timedelta
from typing import TYPE_CHECKING, TypedDict

from kstore._native.compression_types import COMPRESSION_NAMES
from kstore.common.config_def import ConfigValue
from kstore.common.late_imports import load
from kstore.common.times import MILLISECOND
from kstore.errors import InvalidConfigError
from kstore.log.config import SAFE_COMPACTION_LAG_MS, LogConfig
from kstore.log.topic_keys import TOPIC_KEYS, require_same_settings, validate

if TYPE_CHECKING:
    from kstore.cluster.image import ClusterImage

# The library deletes no record by default. A store writes these values into each new topic, because the defaults of a
# broker would apply otherwise.
KEEP = {"cleanup.policy": "delete", "retention.bytes": "-1", "retention.ms": "-1"}
# A retention limit gets a warning if a segment may be more than so many times as large, or as old.
SEGMENT_FACTOR = 8

type OptionValue = str | int | float | bool | timedelta | Sequence[str]
"""The value of a topic option. A timedelta is accepted for options whose names end with `_ms`."""
type Reader = str | os.PathLike[str]
"""Identifies a queue or a cursor, by its name or by the path of its file. A str counts as a path if it contains a
slash."""


class LogOptions(TypedDict, total=False):
    """The keyword arguments that configure a log or a topic. They are Kafka's topic keys, with `_` in place of `.`.

    These are the options that have an effect without replicas. Kafka's other topic keys are accepted too.
    """

    cleanup_policy: str | Sequence[str]
    """How old records are removed: "delete" (by retention), "compact", or a list of both."""
    compression_type: str
    """The codec for all batches of the log. With "producer", each writer chooses its own."""
    delete_retention_ms: int | timedelta
    """How long compaction keeps a tombstone, which is a record with a null value."""
    file_delete_delay_ms: int | timedelta
    """How long the files of a deleted segment stay on the disk."""
    flush_messages: int
    """The log is flushed after this many records. The default is 1, and with more a power cut can lose records."""
    flush_ms: int | timedelta
    """The log is flushed after this time."""
    index_interval_bytes: int
    """The number of bytes of records between two entries of the offset index."""
    max_compaction_lag_ms: int | timedelta
    """A record of this age makes the log due for compaction, even if little has changed. The default is
    seven days."""
    max_message_bytes: int
    """The size of the largest batch that the log accepts, after compression."""
    message_timestamp_type: str
    """With "CreateTime", records keep the timestamps that the writer gives. "LogAppendTime" uses the time of the
    append."""
    min_cleanable_dirty_ratio: float
    """Compaction is due when this fraction of the log has not been compacted yet."""
    min_compaction_lag_ms: int | timedelta
    """Compaction does not remove records that are younger than this."""
    preallocate: bool
    """Whether to reserve the disk space of each new segment."""
    retention_bytes: int
    """Retention deletes the oldest segments as long as this many bytes remain. -1 means no limit."""
    retention_ms: int | timedelta
    """Retention deletes a segment when all its records are older than this. -1 means no limit."""
    segment_bytes: int
    """The size at which the log starts a new segment. By default, that is at about a quarter of the log's size."""
    segment_index_bytes: int
    """The largest size of a segment's index. The log starts a new segment when an index is full."""
    segment_ms: int | timedelta
    """The age at which the log starts a new segment. By default, that is at about a quarter of `retention_ms`."""


def topic_configs(options: Mapping[str, OptionValue], *, keep: bool = True, has_store: bool = False) -> dict[str, str]:
    """Converts options to Kafka's keys and strings. With `keep`, the defaults delete no record.

    Raises InvalidConfigError.
    """
    configs = dict(KEEP) if keep else {}
    for name, value in options.items():
        key = name.replace("_", ".")
        if key not in TOPIC_KEYS:
            raise InvalidConfigError(f"{name}: a log has no option of this name{_suggestion(name)}")
        configs[key] = _text_of(name, value)
    validate(configs, has_store=has_store)
    return configs | compaction_limit(configs) if keep else configs


def compaction_limit(configs: Mapping[str, str]) -> dict[str, str]:
    """The default `max.compaction.lag.ms` of a log with these settings, if it is compacted and has none."""
    if "max.compaction.lag.ms" in configs or "compact" not in configs.get("cleanup.policy", ""):
        return {}
    return {"max.compaction.lag.ms": str(max(SAFE_COMPACTION_LAG_MS, int(configs.get("min.compaction.lag.ms", 0))))}


def _text_of(name: str, value: OptionValue) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, str | int | float):
        return str(value)
    if not isinstance(value, timedelta):
        try:
            return ",".join(value)
        except TypeError:
            accepted = "an int or a timedelta" if name.endswith("ms") else "a number, a bool, a str or a list of str"
            raise TypeError(f"{name} must be {accepted}, not {value!r:.80}") from None
    if not name.endswith(("_ms", ".ms")):
        raise InvalidConfigError(f"{name}: this option is not a duration, so it does not take {value!r}")
    if value < timedelta(0):
        raise InvalidConfigError(f"{name}: {value!r} is negative")
    return str(-(-value // MILLISECOND))


def log_config(configs: Mapping[str, str]) -> LogConfig:
    values = {key: TOPIC_KEYS[key].parse(text) for key, text in configs.items()}
    return LogConfig.from_values(values).with_strict_limits(configs)


def warn_of_large_segments(name: str, config: LogConfig) -> None:
    """Warns of a limit that is far below the size or age which the program has set for segments."""
    limits = {
        "bytes": (config.retention_bytes if config.is_segment_bytes_set else -1, config.segment_bytes),
        "ms": (config.retention_ms if config.is_segment_ms_set else -1, config.segment_ms),
    }
    for unit, (limit, segment) in limits.items():
        if config.delete and 0 <= SEGMENT_FACTOR * limit < segment:
            logging.getLogger(__name__).warning(
                "%s: retention_%s=%d is far below segment_%s=%d. Retention deletes only whole segments, so the log can"
                " exceed the limit by a segment. Leave segment_%s out, or set it to a fraction of the limit",
                *(name, unit, limit, unit, segment, unit),
            )


def codec(name: str) -> int:
    """The id of a compression type. Raises InvalidConfigError."""
    if name not in COMPRESSION_NAMES:
        raise InvalidConfigError(f"compression: {name!r} is not one of {', '.join(COMPRESSION_NAMES)}")
    return COMPRESSION_NAMES.index(name)


def _suggestion(name: str) -> str:
    load("difflib")
    import difflib

    close = difflib.get_close_matches(name.replace("_", "."), TOPIC_KEYS, n=1)
    return f"; did you mean {close[0].replace('.', '_')}?" if close else ""


def require_options(
    image: ClusterImage,
    topic: str,
    partitions: int | None,
    options: Mapping[str, OptionValue],
    defaults: Mapping[str, ConfigValue],
) -> None:
    """For `exist_ok`. Raises TopicAlreadyExistsError unless the topic has the named options, or inherits them."""
    named = topic_configs(options, keep=False)
    present = {key: TOPIC_KEYS[key].format(defaults[key]) for key in named} | dict(image.topic_config(topic))
    require_same_settings(
        topic,
        {"partitions": partitions, **named},
        {"partitions": len(image.topics[topic].partitions), **present},
        "change the topic, or leave out the arguments that do not matter",
    )
