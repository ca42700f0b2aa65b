"""The configuration of a topic or of this broker, with the source of each value.

The synonyms of a value are all sources that could define it, the effective one first: the topic, then the corresponding
broker key: dynamic for this broker, dynamic for the cluster, from the file, default (KIP-226; ConfigHelper.scala,
DynamicBrokerConfig.brokerConfigSynonyms).
"""

from collections.abc import Collection, Iterator, Mapping
from typing import NamedTuple

from kstore.common.config_def import ConfigKey
from kstore.log.topic_keys import BROKER_SYNONYMS, TOPIC_KEYS
from kstore.server.config.config_keys import OWN_KEYS, broker_key, broker_key_names, find_broker_key
from kstore.server.config.server_config import ServerConfig

# DescribeConfigsResponse.ConfigSource
DYNAMIC_TOPIC_CONFIG = 1
DYNAMIC_BROKER_CONFIG = 2
DYNAMIC_DEFAULT_BROKER_CONFIG = 3
STATIC_BROKER_CONFIG = 4
DEFAULT_CONFIG = 5
DYNAMIC_GROUP_CONFIG = 8

# DescribeConfigsResponse.ConfigType; 0 is unknown.
TYPE_IDS = {
    name: number
    for number, name in enumerate(
        ("boolean", "string", "int", "short", "long", "double", "list", "class", "password"), start=1
    )
}

# Broker keys for the same setting in different units, the finest first.
BROKER_KEY_SYNONYMS = {names[0][0]: [name for name, _ in names] for names in BROKER_SYNONYMS.values() if len(names) > 1}


# Kafka can change these while it runs; kstore binds its listeners once.
ONLY_AT_START = {"advertised.listeners", "listener.security.protocol.map", "listeners"}
# These need a listener's prefix at run time (SslConfigs.RECONFIGURABLE_CONFIGS).
STORE_KEYS = ("ssl.key.password", "ssl.keystore.", "ssl.truststore.")


class Synonym(NamedTuple):
    name: str
    value: str | None
    source: int


class ConfigEntry(NamedTuple):
    name: str
    value: str | None
    source: int
    read_only: bool
    is_sensitive: bool
    type_id: int
    synonyms: tuple[Synonym, ...]

    @property
    def is_default(self) -> bool:
        return self.source == DEFAULT_CONFIG

    def with_default(self, value: str) -> ConfigEntry:
        """The entry if a built-in value takes the place of those in its synonyms."""
        if value == self.value:
            return self
        synonyms = (Synonym(self.name, value, DEFAULT_CONFIG), *self.synonyms)
        return self._replace(value=value, source=DEFAULT_CONFIG, synonyms=synonyms)


def describe_topic(
    configs: Mapping[str, str], config: ServerConfig, names: Collection[str] | None = None
) -> list[ConfigEntry]:
    """The entries of a topic whose own configuration is `configs`; `names` None or empty asks for all."""
    return [_topic_entry(key, configs, config) for key in TOPIC_KEYS.values() if not names or key.name in names]


def _topic_entry(key: ConfigKey, configs: Mapping[str, str], config: ServerConfig) -> ConfigEntry:
    synonyms: list[Synonym] = []
    value = config.topic_defaults[key.name]
    if key.name in configs:
        value = key.parse(configs[key.name])
        synonyms.append(Synonym(key.name, key.format(value), DYNAMIC_TOPIC_CONFIG))
    if key.name in BROKER_SYNONYMS:
        synonyms += broker_synonyms(BROKER_SYNONYMS[key.name][0][0], config)
    return config_entry(key, key.format(value), synonyms, read_only=False)


def describe_broker(config: ServerConfig, names: Collection[str] | None = None) -> list[ConfigEntry]:
    """The configuration entries of this broker, including the keys that are set for single listeners."""
    entries = []
    given = {*config.static, *config.cluster, *config.broker}
    given.update(name for name in names or () if name in OWN_KEYS)
    listed = [*broker_key_names(), *sorted(name for name in given if broker_key(name) is None)]
    for name in listed:
        key = OWN_KEYS.get(name) or broker_key(name)
        if (names and name not in names) or (key is not None and key.internal and name not in given):
            continue
        if key is not None:
            value = key.format(config.value_of(key))
            read_only = _is_read_only(key)
        else:
            key, value = _foreign_key(name), next(_layers(name, config)).value
            read_only = True
        entries.append(config_entry(key, value, broker_synonyms(name, config), read_only=read_only))
    return entries


def describe_cluster_default(config: ServerConfig, names: Collection[str] | None = None) -> list[ConfigEntry]:
    """The entries of the brokers' common dynamic configuration: only what was set there."""
    entries = []
    for name, value in config.cluster.items():
        if not names or name in names:
            key = broker_key(name) or _foreign_key(name)
            synonyms = [Synonym(name, value, DYNAMIC_DEFAULT_BROKER_CONFIG)]
            entries.append(config_entry(key, value, synonyms, read_only=broker_key(name) is None or _is_read_only(key)))
    return entries


def _is_read_only(key: ConfigKey) -> bool:
    """True if a running broker refuses each change under this name."""
    return key.mode == "ro" or key.name in ONLY_AT_START or key.name.startswith(STORE_KEYS)


def _foreign_key(name: str) -> ConfigKey:
    """The definition of a key outside the table. A listener's key has that of its base key. A plugin's key may be a
    secret."""
    base = find_broker_key(name)
    return base._replace(name=name) if base else ConfigKey(name, "unknown", None)


def broker_synonyms(name: str, config: ServerConfig) -> list[Synonym]:
    """All places that may give the broker key `name`, the one in effect first."""
    names = next((group for group in BROKER_KEY_SYNONYMS.values() if name in group), [name])
    if name == "log.flush.scheduler.interval.ms":
        names = [name]  # it stands in for log.flush.interval.ms, and not the other way round
    found = [synonym for layer in _by_layer(names, config) for synonym in layer]
    # A value that is only set in other units is no synonym of this key.
    while found and found[0].name != name:
        del found[0]
    return found


def _by_layer(names: list[str], config: ServerConfig) -> Iterator[list[Synonym]]:
    for layer, source in (
        (config.broker, DYNAMIC_BROKER_CONFIG),
        (config.cluster, DYNAMIC_DEFAULT_BROKER_CONFIG),
        (config.static, STATIC_BROKER_CONFIG),
    ):
        yield [Synonym(name, layer[name], source) for name in names if name in layer]
    defaults = [(name, config.default_of(key)) for name in names if (key := broker_key(name))]
    yield [Synonym(name, value, DEFAULT_CONFIG) for name, value in defaults if value is not None]


def _layers(name: str, config: ServerConfig) -> Iterator[Synonym]:
    return (synonym for layer in _by_layer([name], config) for synonym in layer)


def config_entry(key: ConfigKey, value: str | None, synonyms: list[Synonym], *, read_only: bool) -> ConfigEntry:
    # Also hide the value of a key of unknown type, because it may be a secret (KafkaConfig.maybeSensitive).
    hidden = key.is_sensitive or key.type not in TYPE_IDS
    if hidden:
        value, synonyms = None, [synonym._replace(value=None) for synonym in synonyms]
    source = synonyms[0].source if synonyms else DEFAULT_CONFIG
    return ConfigEntry(key.name, value, source, read_only, hidden, TYPE_IDS.get(key.type, 0), tuple(synonyms))
