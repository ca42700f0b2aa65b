"""The configuration of one consumer group or share group (KIP-848, KIP-932; GroupConfig.java).

A key without a default overrides the broker's key with the prefix `group.`, within the broker's bounds.
"""

import re
from collections.abc import Collection, Mapping
from contextlib import suppress
from typing import NamedTuple

from kstore.common.config_def import ConfigKey, KeyValue
from kstore.coordinator.group.config import Timing
from kstore.coordinator.group.results import CONSUMER, SHARE
from kstore.errors import InvalidConfigError
from kstore.errors.kafka_words import worded
from kstore.server.config.describe_config import (
    DYNAMIC_GROUP_CONFIG,
    ConfigEntry,
    Synonym,
    broker_synonyms,
    config_entry,
)
from kstore.server.config.safe_defaults import (
    LONGEST_REDELIVERY_DELAY_MS,
    REDELIVERY_DELAY,
    SAFE_DEFAULTS,
    SHARE_WINDOW,
    SILENT_MEMBERS,
    SMALL_FETCHES,
    USUAL_POLL_RECORDS,
)
from kstore.server.config.server_config import ServerConfig

OFFSET_RESET = "share.auto.offset.reset"
DEAD_LETTER_TOPIC = "errors.deadletterqueue.topic.name"
DELIVERY_LIMIT = "share.delivery.count.limit"

GROUP_KEYS = {
    key.name: key
    for key in (
        ConfigKey("consumer.session.timeout.ms", "int", None, "1.."),
        ConfigKey("consumer.heartbeat.interval.ms", "int", None, "1.."),
        ConfigKey("consumer.assignment.interval.ms", "int", None, "0.."),
        ConfigKey("share.session.timeout.ms", "int", None, "1.."),
        ConfigKey("share.heartbeat.interval.ms", "int", None, "1.."),
        ConfigKey("share.assignment.interval.ms", "int", None, "0.."),
        ConfigKey("share.record.lock.duration.ms", "int", None, "1000.."),
        ConfigKey(DELIVERY_LIMIT, "int", None, "2.."),
        ConfigKey("share.partition.max.record.locks", "int", None, "100.."),
        ConfigKey(OFFSET_RESET, "string", "latest"),
        ConfigKey("share.isolation.level", "string", "read_uncommitted", "read_committed|read_uncommitted"),
        ConfigKey("share.renew.acknowledge.enable", "boolean", "true"),
        ConfigKey(DEAD_LETTER_TOPIC, "string", ""),
        ConfigKey("errors.deadletterqueue.copy.record.enable", "boolean", "false"),
    )
}

# ISO 8601, as far as Java's Duration reads it: days, hours, minutes and seconds.
BY_DURATION = (
    r"by_duration:(?i:P(?=.)(?:(\d{1,18})D)?"
    r"(?:T(?=.)(?:(\d{1,18})H)?(?:(\d{1,18})M)?(?:(\d{1,18}(?:\.\d{0,9})?)S)?)?)"
)
UNITS_MS = (86_400_000, 3_600_000, 60_000, 1000)


class ShareSettings(NamedTuple):
    """The keys that the leader of a partition needs."""

    lock_ms: int
    max_deliveries: int
    max_locks: int
    offset_reset: str
    is_read_committed: bool
    may_renew: bool
    dead_letter_topic: str
    copies_dead_letters: bool
    delays_ms: tuple[int, ...] = (0,)  # after the first release of a record, the second, and so on
    passes_failures: bool = False  # `max_locks` limits the number of unfinished records, and not their distance
    exact_below: int = 0  # a fetch of fewer records is not rounded up to a whole batch
    silence_ms: int = 0  # the locks of a member that is silent for so long end with its membership; 0 keeps them


def reset_age_ms(offset_reset: str) -> int:
    """The time in a value such as `by_duration:PT1H`. Raises InvalidConfigError."""
    match = re.fullmatch(BY_DURATION, offset_reset, re.ASCII)
    if match is None:
        reason = (
            f"Invalid value `{offset_reset}` for configuration {OFFSET_RESET}. The value must be either 'earliest',"
            " 'latest' or of the format 'by_duration:<PnDTnHnMn.nS>'."
        )
        raise worded(
            InvalidConfigError(f"{OFFSET_RESET}: {offset_reset!r} is not earliest, latest or like by_duration:PT1H"),
            GROUP_KEYS[OFFSET_RESET].invalid_value(offset_reset, reason),
        )
    return round(sum(float(part) * unit_ms for part, unit_ms in zip(match.groups("0"), UNITS_MS, strict=True)))


def _parse(name: str, text: str | None) -> KeyValue:
    value: KeyValue = GROUP_KEYS[name].parse(text)
    if name == OFFSET_RESET and value not in ("earliest", "latest"):
        reset_age_ms(value)
    if name == DEAD_LETTER_TOPIC and value.startswith("__"):
        raise InvalidConfigError(f"{name}: {value!r} must not start with '__'")
    return value


def _value(name: str, configs: Mapping[str, str], config: ServerConfig) -> KeyValue:
    """`configs` is the group's own configuration. A stored value that cannot be read is ignored."""
    if name in configs:
        with suppress(InvalidConfigError):
            return _parse(name, configs[name])
        if name == OFFSET_RESET:
            return "earliest"  # Kafka's default would skip records.
    is_unlimited = name == DELIVERY_LIMIT and f"group.{name}" in config.safe_defaults
    if is_unlimited and _value(DEAD_LETTER_TOPIC, configs, config):
        return int(SAFE_DEFAULTS[f"group.{name}"].kafkas_value)
    default = config.safe_defaults.get(name, GROUP_KEYS[name].default)
    return config.value(f"group.{name}") if default is None else _parse(name, default)


def _bound_keys(name: str) -> list[str]:
    return [f"group.{name.replace('.', bound, 1)}" for bound in (".min.", ".max.")]


def _bounded(name: str, configs: Mapping[str, str], config: ServerConfig) -> int:
    """The bounds of the broker may have changed since the group got its value (GroupConfig.java)."""
    value: int = _value(name, configs, config)
    if name in configs:
        lowest, highest = map(config.value, _bound_keys(name))
        value = max(lowest, min(value, highest))
    return value


def timing(group_type: str, configs: Mapping[str, str], config: ServerConfig) -> Timing:
    return Timing(*(_bounded(f"{group_type}.{field.replace('_', '.')}", configs, config) for field in Timing._fields))


def share_settings(configs: Mapping[str, str], config: ServerConfig) -> ShareSettings:
    return ShareSettings(
        lock_ms=_bounded("share.record.lock.duration.ms", configs, config),
        max_deliveries=_bounded(DELIVERY_LIMIT, configs, config),
        max_locks=_bounded("share.partition.max.record.locks", configs, config),
        offset_reset=_value(OFFSET_RESET, configs, config),
        is_read_committed=_value("share.isolation.level", configs, config) == "read_committed",
        may_renew=_value("share.renew.acknowledge.enable", configs, config),
        dead_letter_topic=_value(DEAD_LETTER_TOPIC, configs, config),
        copies_dead_letters=_value("errors.deadletterqueue.copy.record.enable", configs, config),
        delays_ms=_delays_ms(int(config.safe_defaults.get(REDELIVERY_DELAY, 0))),
        passes_failures=SHARE_WINDOW in config.safe_defaults,
        exact_below=USUAL_POLL_RECORDS if SMALL_FETCHES in config.safe_defaults else 0,
        silence_ms=timing(SHARE, configs, config).session_timeout_ms if SILENT_MEMBERS in config.safe_defaults else 0,
    )


def _delays_ms(first_ms: int) -> tuple[int, ...]:
    return tuple(min(first_ms << doublings, LONGEST_REDELIVERY_DELAY_MS) for doublings in range(16))


def check_group(configs: Mapping[str, str], stored: Mapping[str, str], config: ServerConfig) -> None:
    """Validates the changed keys of a group's configuration. Raises InvalidConfigError."""
    for name, text in configs.items():
        if stored.get(name) == text:
            continue
        if name not in GROUP_KEYS:
            raise worded(
                InvalidConfigError(f"{name[:100]!r} is not one of the keys of a group: {', '.join(GROUP_KEYS)}"),
                f"Unknown group config name: {name}",
            )
        value = _parse(name, text)
        if GROUP_KEYS[name].default is None:
            bounds = _bound_keys(name)
            lowest, highest = map(config.value, bounds)
            if not lowest <= value <= highest:
                raise worded(
                    InvalidConfigError(f"{name}: {value} is not in [{lowest}, {highest}] ({', '.join(bounds)})"),
                    f"{name} must be in the range {lowest} to {highest} inclusive.",
                )
    for session_ms, interval_ms, _ in (timing(each, configs, config) for each in (CONSUMER, SHARE)):
        if session_ms <= interval_ms:
            raise InvalidConfigError(
                f"a session of {session_ms} ms is not longer than the heartbeat interval of {interval_ms} ms"
            )


def describe_group(
    configs: Mapping[str, str], config: ServerConfig, names: Collection[str] | None
) -> list[ConfigEntry]:
    """The entries of a group whose own configuration is `configs`; `names` None or empty asks for all."""
    entries = []
    for name, key in GROUP_KEYS.items():
        if not names or name in names:
            text = key.format(_value(name, configs, config))
            synonyms = [Synonym(name, text, DYNAMIC_GROUP_CONFIG)] if name in configs else []
            if key.default is None:
                synonyms += broker_synonyms(f"group.{name}", config)
            entries.append(config_entry(key, text, synonyms, read_only=False))
    return entries
