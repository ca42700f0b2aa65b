"""Changing configurations at run time: what may be changed, and to what.

A change is applied to the current configuration and checked as a whole: one bad key refuses the resource (KIP-339).
Topics refuse with INVALID_CONFIG, brokers with INVALID_REQUEST, as Kafka does (ConfigurationControlManager.java,
ConfigAdminManager.scala, KAFKA-13609).
"""

import logging
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import NamedTuple

from kstore.cluster.image import ClusterImage
from kstore.common.config_def import ConfigKey
from kstore.errors import ConfigError, InvalidConfigError, InvalidRequestError
from kstore.errors.kafka_words import worded, words_of
from kstore.log.topic_keys import TOPIC_KEYS, validate
from kstore.server.config.config_keys import OWN_KEYS, find_broker_key, is_security_key, split_listener_prefix
from kstore.server.config.describe_config import ONLY_AT_START, STORE_KEYS
from kstore.server.config.endpoints import parse_endpoints, parse_protocol_map
from kstore.server.config.properties_file import Property
from kstore.server.config.server_config import ServerConfig
from kstore.server.config.stored_passwords import from_stored
from kstore.server.config.usable_values import KEEPING, Stored, with_usable_values

log = logging.getLogger(__name__)

# ConfigResource.Type
TOPIC = 2
BROKER = 4

# AlterConfigOp.OpType
SET = 0
DELETE = 1
APPEND = 2
SUBTRACT = 3

# Thread counts that one change may at most halve or double (DynamicThreadPool).
THREAD_KEYS = {
    "background.threads",
    "log.cleaner.threads",
    "num.io.threads",
    "num.network.threads",
    "num.recovery.threads.per.data.dir",
    "num.replica.fetchers",
}


class Operation(NamedTuple):
    """One operation of an IncrementalAlterConfigs request."""

    name: str
    operation: int
    value: str | None


def after_operations(
    current: Mapping[str, str],
    operations: Iterable[Operation],
    find_key: Callable[[str], ConfigKey | None],
) -> dict[str, str]:
    """Applies `operations` to the configuration `current` and returns the result.

    Raises InvalidRequestError, InvalidConfigError.
    """
    operations = list(operations)
    _check_form([(each.name, each.value) for each in operations if each.operation != DELETE], operations)
    result = dict(current)
    for name, operation, value in operations:
        if operation == SET:
            result[name] = value or ""
        elif operation == DELETE:
            result.pop(name, None)
        elif operation in (APPEND, SUBTRACT):
            key = find_key(name)
            if key is None or key.type != "list":
                verb = "append to" if operation == APPEND else "subtract from"
                raise worded(
                    InvalidConfigError(f"{name}: cannot {verb} it, because it is not a list"),
                    f"Can't {verb.split()[0].upper()} to key {name} because its type is not LIST.",
                )
            result[name] = _changed_list(result.get(name, key.default), operation, value or "")
        else:
            raise InvalidRequestError(f"{name}: {operation} is not a valid operation")
    return result


def after_replacement(configs: Iterable[tuple[str, str | None]]) -> dict[str, str]:
    """The new configuration after AlterConfigs: exactly `configs`. Raises InvalidRequestError."""
    configs = list(configs)
    _check_form(configs, [Operation(name, SET, value) for name, value in configs])
    return {name: value or "" for name, value in configs}


def _check_form(values: list[tuple[str, str | None]], operations: list[Operation]) -> None:
    names = [each.name for each in operations]
    if len(set(names)) != len(names):
        raise worded(
            InvalidRequestError(f"a key is given twice: {max(names, key=names.count)}"),
            "Error due to duplicate config keys",
        )
    if nulls := [name for name, value in values if value is None]:
        raise worded(
            InvalidRequestError(f"no value is given for {', '.join(nulls)}"),
            f"Null value not supported for : {', '.join(nulls)}",
        )


def _changed_list(current: str | None, operation: int, value: str) -> str:
    parts = [part for part in (current or "").split(",") if part]
    for part in value.split(","):
        if operation == APPEND and part not in parts:
            parts.append(part)
        elif operation == SUBTRACT and part in parts:
            parts.remove(part)
    return ",".join(parts)


def changes_between(before: Mapping[str, str], after: Mapping[str, str]) -> dict[str, str | None]:
    """The differences of two configurations: key -> new value, or None for a deleted key."""
    gone: dict[str, str | None] = {name: None for name in before if name not in after}
    return gone | {name: value for name, value in after.items() if before.get(name) != value}


def check_topic(configs: Mapping[str, str], config: ServerConfig) -> None:
    """Validates the configuration of a topic. Raises InvalidConfigError."""
    defaults = dict(config.topic_defaults)
    if "log.cleaner.max.compaction.lag.ms" in config.safe_defaults:
        del defaults["max.compaction.lag.ms"]  # It rises with the topic's min.compaction.lag.ms.
    validate(configs, defaults, has_store=config.remote_store is not None)


def find_topic_key(name: str) -> ConfigKey | None:
    return TOPIC_KEYS.get(name)


def check_broker_name(name: str, broker_id: int, *, is_change: bool = False) -> None:
    """Raises InvalidRequestError unless `name` is this broker's id, or empty for all brokers."""
    is_number = name.isdecimal() and name.isascii()
    if not name or (is_number and int(name) == broker_id):
        return
    if is_number:
        words = (
            f"Unexpected broker id, expected {broker_id}{'' if is_change else ' or empty string'}, but received {name}"
        )
    else:
        words = f"{'Node' if is_change else 'Broker'} id must be an integer, but it is: {name}"
    text = f"broker {name!r} is neither this broker's id, {broker_id}, nor empty for all brokers"
    raise worded(InvalidRequestError(text), words)


def check_broker(configs: Mapping[str, str], config: ServerConfig, *, per_broker: bool) -> ServerConfig:
    """Validates a dynamic configuration of this broker, or of the whole cluster if `per_broker` is False.

    Returns the effective configuration with it. Raises InvalidRequestError.
    """
    for name, text in configs.items():
        if fault := _broker_fault(name, text, per_broker=per_broker):
            raise fault
    try:
        if per_broker:
            changed = config.with_dynamic(config.cluster, _with_provided_passwords(configs, config))
        else:
            changed = config.with_dynamic(configs, config.broker)
    except ConfigError as error:
        raise InvalidRequestError(str(error)) from error
    for name in sorted(THREAD_KEYS):
        _check_threads(name, before=config.value(name), after=changed.value(name))
    return changed


def _broker_fault(name: str, text: str, *, per_broker: bool) -> InvalidRequestError | None:
    key = OWN_KEYS.get(name) or find_broker_key(name)
    for_each_broker = f"{name}: has to be set for each broker"
    if key is None:
        # Accept an unknown key, as Kafka does, because a plugin or a tool may read it.
        is_of_listener = split_listener_prefix(name) is not None
        return InvalidRequestError(for_each_broker) if is_of_listener and not per_broker else None
    is_of_listener = name != key.name and is_security_key(name)
    if key.mode == "ro" and not is_of_listener:
        error = InvalidRequestError(f"{name}: is only read when a broker starts")
        return worded(error, f"Cannot update these configs dynamically: [{name}]")
    if name in ONLY_AT_START:
        return InvalidRequestError(f"{name}: kstore binds its listeners when it starts")
    if name.startswith(STORE_KEYS):
        return InvalidRequestError(f"{name}: has to be set for one listener, as listener.name.<listener>.{name}")
    if not per_broker and (key.mode == "broker" or is_of_listener):
        words = f"Cannot update these configs at default cluster level, broker id must be specified: [{name}]"
        return worded(InvalidRequestError(for_each_broker), words)
    try:
        key.parse(text)
    except InvalidConfigError as error:
        return worded(InvalidRequestError(str(error)), words_of(error))
    return None


def _check_threads(name: str, *, before: int, after: int) -> None:
    if not max(1, before // 2) <= after <= before * 2:
        raise InvalidRequestError(f"{name}: {after} is less than half of {before}, or more than twice that")


def usable_dynamic(configs: Mapping[str, str], *, per_broker: bool) -> dict[str, str]:
    """Those of the stored dynamic `configs` that can take effect.

    Kafka stores keys that kstore does not take, and ignores what is not valid (fromPersistentProps). kstore keeps all
    records instead if that is a key about retention, because the value that it has replaced is unknown.
    """
    usable = {name: text for name, text in configs.items() if _broker_fault(name, text, per_broker=per_broker) is None}
    return {name: text for name, text in KEEPING.items() if name in configs} | usable


def unusable_values(image: ClusterImage, broker_id: int) -> Iterator[str]:
    """Describes the stored values of this broker that kstore ignores."""
    for (resource_type, resource_name), configs in image.configs.items():
        if resource_type == BROKER and resource_name in ("", str(broker_id)):
            faults = (_broker_fault(name, text, per_broker=bool(resource_name)) for name, text in configs.items())
            yield from map(str, filter(None, faults))


def effective_config(
    started_with: ServerConfig, image: ClusterImage, broker_id: int, running: ServerConfig | None = None
) -> ServerConfig:
    """The effective configuration: dynamic changes override the configuration of the start.

    Raises ConfigError if stored keys for TLS or SASL cannot take effect, because the file may be more permissive. A
    broker that has the configuration `running` keeps those keys instead, so that the others take effect.
    """
    cluster = usable_dynamic(image.configs.get((BROKER, ""), {}), per_broker=False)
    own = image.configs.get((BROKER, str(broker_id)), {})
    try:
        stored = from_stored(own, started_with)
        _check_stored_listeners(stored, started_with)
        broker = _with_provided_passwords(usable_dynamic(stored, per_broker=True), started_with)
        return with_usable_values(started_with, Stored(cluster, broker))
    except ConfigError as error:
        if running is None:
            raise
        log.error("the changed keys for TLS and SASL are not applied: %s", error)
    broker = usable_dynamic(own, per_broker=True)
    return with_usable_values(
        started_with, Stored(_with_security_of(running.cluster, cluster), _with_security_of(running.broker, broker))
    )


def _with_security_of(running: Mapping[str, str], changed: Mapping[str, str]) -> dict[str, str]:
    others = {name: text for name, text in changed.items() if not is_security_key(name)}
    return others | {name: text for name, text in running.items() if is_security_key(name)}


def _check_stored_listeners(stored: Mapping[str, str], config: ServerConfig) -> None:
    """kstore binds the listeners of the file. Raises ConfigError if Kafka has secured or closed one at run time."""
    keys = "listeners", "listener.security.protocol.map"
    if not any(key in stored for key in keys):
        return
    listeners, protocol_map = (stored.get(key, config.value(key)) for key in keys)
    try:
        protocols = {
            each.listener: parse_protocol_map(protocol_map)[each.listener] for each in parse_endpoints(listeners)
        }
    except InvalidConfigError, KeyError:
        return  # Kafka ignores them too
    if set(protocols.values()) != {"PLAINTEXT"} and not config.protocols.items() <= protocols.items():
        raise ConfigError(
            f"the listeners were changed at run time, and kstore reads them only from the file: write {keys[0]}="
            f"{listeners} and {keys[1]}={protocol_map} there"
        )


def _with_provided_passwords(configs: Mapping[str, str], config: ServerConfig) -> Mapping[str, str]:
    """Resolves `${file:...}` in passwords. Other values are left, because clients can read them. Raises ConfigError."""
    if "config.providers" not in config.static:
        return configs
    from kstore.server.config.config_providers import resolved

    providers = [entry for entry in config.properties if entry.key.startswith("config.providers")]
    passwords = [
        Property(name, text, "dynamic configuration")
        for name, text in configs.items()
        if (key := find_broker_key(name)) and key.is_sensitive
    ]
    found = resolved(providers + passwords, os.environ)[len(providers) :]
    return {**configs, **{entry.key: entry.value for entry in found}}
