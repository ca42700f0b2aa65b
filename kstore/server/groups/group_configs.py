"""The configuration of one group of the consumer protocol (KIP-848; GroupConfig.java).

Each key overrides the broker's key with the prefix `group.`, within the broker's bounds. It is stored in the metadata
log, so a cluster with ZooKeeper has none.
"""

from collections.abc import Collection, Mapping
from contextlib import suppress

from kstore.config_def import ConfigKey
from kstore.coordinator.group.config import Timing
from kstore.errors import InvalidConfigError
from kstore.server.config.describe_config import (
    DYNAMIC_GROUP_CONFIG,
    ConfigEntry,
    Synonym,
    broker_synonyms,
    config_entry,
)
from kstore.server.config.server_config import ServerConfig

# In the order of the fields of Timing.
GROUP_KEYS = {
    key.name: key
    for key in (
        ConfigKey("consumer.session.timeout.ms", "int", None, "1.."),
        ConfigKey("consumer.heartbeat.interval.ms", "int", None, "1.."),
        ConfigKey("consumer.assignment.interval.ms", "int", None, "0.."),
    )
}


def broker_name(name: str) -> str:
    return f"group.{name}"


def timing(configs: Mapping[str, str], config: ServerConfig) -> Timing:
    """The times of a group whose own configuration is `configs`. A stored value that cannot be read is ignored."""
    values = {name: config.value(broker_name(name)) for name in GROUP_KEYS}
    for name in configs.keys() & GROUP_KEYS.keys():
        with suppress(InvalidConfigError):
            values[name] = GROUP_KEYS[name].parse(configs[name])
    return Timing(*values.values())


def check_group(configs: Mapping[str, str], stored: Mapping[str, str], config: ServerConfig) -> None:
    """Validates the changed keys of a group's configuration. Raises InvalidConfigError."""
    for name, text in configs.items():
        if stored.get(name) == text:
            continue
        if name not in GROUP_KEYS:
            raise InvalidConfigError(f"{name[:100]!r} is not one of the keys of a group: {', '.join(GROUP_KEYS)}")
        value = GROUP_KEYS[name].parse(text)
        bounds = [f"group.consumer.{bound}.{name.removeprefix('consumer.')}" for bound in ("min", "max")]
        lowest, highest = map(config.value, bounds)
        if not lowest <= value <= highest:
            raise InvalidConfigError(f"{name}: {value} is not in [{lowest}, {highest}] ({', '.join(bounds)})")
    times = timing(configs, config)
    if times.session_timeout_ms <= times.heartbeat_interval_ms:
        raise InvalidConfigError(
            f"a session of {times.session_timeout_ms} ms ends before a heartbeat after {times.heartbeat_interval_ms} ms"
        )


def describe_group(
    configs: Mapping[str, str], config: ServerConfig, names: Collection[str] | None
) -> list[ConfigEntry]:
    """The entries of a group whose own configuration is `configs`; `names` None or empty asks for all."""
    entries = []
    for key, value in zip(GROUP_KEYS.values(), timing(configs, config), strict=True):
        if not names or key.name in names:
            own = [Synonym(key.name, str(value), DYNAMIC_GROUP_CONFIG)] if key.name in configs else []
            synonyms = own + broker_synonyms(broker_name(key.name), config)
            entries.append(config_entry(key, str(value), synonyms, read_only=False))
    return entries
