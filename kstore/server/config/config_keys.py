"""Looking a broker's configuration key up in the table, listener prefixes and the keys of plugins included.

`listener.name.<listener>.<key>` is the key for one listener alone (KIP-103); its own checks are the key's.
Keys that Kafka hands to a plugin, such as an authorizer's `super.users`, are known by name or by prefix.
"""

import re
from collections.abc import Mapping
from functools import lru_cache
from typing import NamedTuple

from kstore.common.config_def import ConfigKey
from kstore.server.config.broker_keys import REASONS, SECTIONS

MIB = 1024 * 1024
MAX_REAUTH, OAUTH_PREFIX = "connections.max.reauth.ms", "sasl.oauthbearer."
SWALLOWED_LINE = "the value includes the next line, because its line ends with a backslash"

# Limits of kstore for keys without a bound, or with a very high one, in Kafka. They protect the machine.
OWN_DEFAULTS = {
    # As in Kafka 4. The table has the default of 3.9, in which these protocols were previews.
    "group.consumer.migration.policy": "bidirectional",
    "group.share.partition.max.record.locks": "2000",
    # 16 MiB hold 750,000 keys. Kafka's 128 MiB would be more than the rest of a broker uses. A log with more keys uses
    # a scratch file.
    "log.cleaner.dedupe.buffer.size": str(16 * MIB),
    "max.connections": "10000",
    "max.connections.per.ip": "5000",
    "queued.max.request.bytes": str(128 * MIB),
}

STORE_PREFIX = "rsm.config."

# The keys of kstore's own, which Kafka ignores. The first one selects a column of the table in safe_defaults.py.
DEFAULTS = ConfigKey("kstore.defaults", "string", "safe", "safe|kafka")
DURABLE = ConfigKey("kstore.durable", "boolean", "false")
BACKUP = ConfigKey("kstore.backup", "string", "")
RESTORE_IF_EMPTY = ConfigKey("kstore.restore.if.empty", "boolean", "false")
OWN_KEYS = {key.name: key for key in (DEFAULTS, DURABLE, BACKUP, RESTORE_IF_EMPTY)}
KAFKAS_DEFAULTS = f"{DEFAULTS.name}=kafka"

# Keys that no ConfigDef of Kafka's lists but that Kafka's own plugins, tools or tiers read.
AUTHORIZER_KEYS = ("super.users", "allow.everyone.if.no.acl.found")
PLUGIN_PREFIXES = ("config.providers.", "kafka.csv.metrics.", "metrics.jmx.", "rlmm.config.", STORE_PREFIX)

# Keys of clients and of the start scripts of container images. Secured brokers often have them, and Kafka ignores them.
FOREIGN_SECURITY_KEYS = (
    "sasl.mechanism",
    "security.protocol",
    "ssl.key.credentials",
    "ssl.keystore.credentials",
    "ssl.keystore.filename",
    "ssl.truststore.credentials",
    "ssl.truststore.filename",
)

# Keys that name a plugin class. If one of them is set, unknown keys may belong to that class.
CLASS_KEYS = (
    "alter.config.policy.class.name",
    "client.quota.callback.class",
    "create.topic.policy.class.name",
    "kafka.metrics.reporters",
    "metric.reporters",
    "principal.builder.class",
    "remote.log.metadata.manager.class.name",
    "remote.log.storage.manager.class.name",
    "replica.selector.class",
)


class ListenerKey(NamedTuple):
    """A key with a listener's prefix, taken apart; the listener is in lower case, as Kafka compares it."""

    listener: str
    name: str


@lru_cache(maxsize=1)
def _lines() -> dict[str, tuple[str, str]]:
    """Key name -> (text of its definition in SECTIONS, name of its section)."""
    return {
        line.partition(" ")[0]: (line, section)
        for section, text in SECTIONS.items()
        for line in text.split("\n")
        if line
    }


@lru_cache(maxsize=512)
def broker_key(name: str) -> ConfigKey | None:
    """The definition of the key `name`, or None if no Kafka version has it."""
    entry = _lines().get(name)
    if entry is None:
        return None
    line, section = entry
    _, kind, default, mode, valid = [*line.split(" "), ""][:5]
    mode, *marks = mode.split(",")
    if name in OWN_DEFAULTS:
        default = OWN_DEFAULTS[name]
    shown_default = None if default == "-" else "" if default == "''" else default
    return ConfigKey(name, kind, shown_default, valid, mode, section, "i" in marks)


def durable_override(is_durable: bool | None) -> list[str]:
    """The `key=value` override for a choice of the user. None leaves the choice to the configuration."""
    return [] if is_durable is None else [f"{DURABLE.name}={DURABLE.format(bool(is_durable))}"]


def is_only_of_kafka_3(name: str) -> bool:
    return name in _lines() and "3" in _lines()[name][0].split(" ")[3].split(",")


def broker_key_names() -> list[str]:
    """The names of all broker keys, in order."""
    return sorted(_lines())


def split_listener_prefix(name: str) -> ListenerKey | None:
    match = re.fullmatch(r"listener\.name\.([^.]+)\.(.+)", name)
    return ListenerKey(match[1].lower(), match[2]) if match else None


def base_name(name: str) -> str:
    """`name` without the listener, and the mechanism that may follow it: `listener.name.out.plain.sasl.jaas.config`."""
    prefixed = split_listener_prefix(name)
    if prefixed is None:
        return name
    rest = prefixed.name.partition(".")[2]
    return rest if rest.startswith(("sasl.", MAX_REAUTH)) else prefixed.name


def find_broker_key(name: str) -> ConfigKey | None:
    """The definition of the configuration `name`, which may have a listener's prefix."""
    return broker_key(base_name(name))


def is_security_key(name: str) -> bool:
    """True for the keys that decide how clients authenticate."""
    key = find_broker_key(name)
    return key is not None and (key.name.startswith(("ssl.", "sasl.", MAX_REAUTH)) or key.effect == "refused")


def needs_secured_listener(name: str) -> bool:
    """True for the keys that stop a broker with only PLAINTEXT listeners. Details of sessions and tokens do not."""
    key = find_broker_key(name)
    if key is None:
        return base_name(name) in FOREIGN_SECURITY_KEYS
    return key.effect == "honoured" and is_security_key(name) and not key.name.startswith((MAX_REAUTH, OAUTH_PREFIX))


def is_default(name: str, text: str) -> bool:
    """True if the value is empty, or what applies without the key. Files often spell the defaults out."""
    key = find_broker_key(name)
    return not text or (key is not None and text.lower() == (key.default or "").lower())


def is_shown(name: str) -> bool:
    """False if the value may be a secret. An unknown key may be a secret of a plugin."""
    key = find_broker_key(name)
    return name in (*AUTHORIZER_KEYS, *OWN_KEYS) if key is None else not key.is_sensitive


def has_swallowed_secret(name: str, value: str) -> bool:
    """True if a backslash at the end of the line has joined the line of a secret to a value that is none."""
    found = re.search(r"\.(?:password|secret|jaas\.config|key|chain|certificates) ?[=: ]", value)
    return found is not None and is_shown(name) and not name.endswith(".rules")


def may_hold_secret(name: str, value: str) -> bool:
    return not is_shown(name) or has_swallowed_secret(name, value)


def without_secrets(configs: Mapping[str, str]) -> dict[str, str]:
    """A broker's configuration for the log."""
    return {name: "(hidden)" if may_hold_secret(name, text) else text for name, text in configs.items()}


def has_store(given: Mapping[str, str]) -> bool:
    """True if tiered storage is on. With a Java plugin, the `rsm.config.` keys and the archives are that plugin's."""
    is_enabled = given.get("remote.log.storage.system.enable", "").lower() == "true"
    has_plugin = bool(given.get("remote.log.storage.manager.class.name"))
    return is_enabled and bool(given.get(STORE_PREFIX + "url")) and not has_plugin


def is_plugin_key(name: str) -> bool:
    return name in (*AUTHORIZER_KEYS, *OWN_KEYS) or name.startswith(PLUGIN_PREFIXES)


def closest_key(name: str, cutoff: float = 0.6) -> str | None:
    """The known key that `name` was probably meant to be."""
    from difflib import get_close_matches  # only a start with an unknown key pays for it

    if name.startswith("confluent."):  # These are no typos, although many resemble keys of Kafka.
        return None
    matches = get_close_matches(name, _lines(), n=1, cutoff=cutoff)
    return matches[0] if matches else None


def reason_for(key: ConfigKey) -> str | None:
    """Why setting `key` changes nothing here, or None when it does."""
    return REASONS.get(key.effect)
