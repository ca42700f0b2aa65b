"""Turns `KAFKA_*` variables into keys (KafkaDockerWrapper.scala), and lists the other variables.

An environment also has variables for the JVM, for other images and from Kubernetes. So an unknown name is an error only
if the broker could be open or lose records without it. No message shows a value.
"""

import re
from collections.abc import Iterator, Mapping, Sequence
from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.server.config.config_check import faults_in
from kstore.server.config.config_keys import (
    AUTHORIZER_KEYS,
    FOREIGN_SECURITY_KEYS,
    base_name,
    broker_key_names,
    find_broker_key,
    is_only_of_kafka_3,
    is_plugin_key,
    is_security_key,
)
from kstore.server.config.properties_file import Property, unescaped

PREFIX, BITNAMI_PREFIX = "KAFKA_", "KAFKA_CFG_"
BITNAMI_SECURITY = re.compile(
    r"KAFKA_((CLIENT|BROKER|INTER_BROKER|CONTROLLER|ZOOKEEPER|CERTIFICATE)_(USER|PASSWORD)S?(_FILE)?|TLS_\w*CLIENT_AUTH)"
)
# Kubernetes sets these for each service whose name begins with "kafka".
OF_A_SERVICE = re.compile(r".*_(SERVICE_HOST|SERVICE_PORT\w*|PORT|PORT_\d+_\w+)")
# These only look like misspelt keys.
FOREIGN_KEYS = (*FOREIGN_SECURITY_KEYS, "zookeeper.sasl.client", "zookeeper.sasl.enabled")
# Debezium's image reads these without the prefix.
OF_DEBEZIUM = ("ADVERTISED_HOST_NAME", "ADVERTISED_PORT", "CREATE_TOPICS", "HOST_NAME", "NODE_ROLE")
# No client has these, so without the prefix they are still meant for the broker.
PROTECTIONS = ("AUTHORIZER_CLASS_NAME", "SASL_ENABLED_MECHANISMS", "SSL_CLIENT_AUTH")

GUARDED_WORDS = ("retention", "cleanup.policy", "log.dir", "security", "authorizer", "zookeeper.ssl", ".acl")
UNITS = {"ms": "milliseconds", "seconds": "seconds", "minutes": "minutes", "hours": "hours", "bytes": "bytes"}
NEAR_MISS = 0.84  # retention.ms and log.retention.ms have 0.86
# Beginnings of keys -> the key that was probably meant, whatever the rest is.
STEMS = {
    "log.retention": "log.retention.hours",
    "log.dir": "log.dirs",
    "authorizer": "authorizer.class.name",
    "ssl.client": "ssl.client.auth",
}


class Variables(NamedTuple):
    properties: list[Property]  # the origin of each is its variable
    ignored: list[str]


def key_of(variable: str) -> str:
    """One underscore is a dot, two are an underscore, and three are a hyphen."""
    name = variable.removeprefix(_prefix_of(variable))
    return name.lower().replace("_", ".").replace("...", "-").replace("..", "_")


def _prefix_of(variable: str) -> str:
    return BITNAMI_PREFIX if variable.startswith(BITNAMI_PREFIX) else PREFIX


def read_variables(environment: Mapping[str, str]) -> Variables:
    """Raises ConfigError."""
    names = sorted(name for name in environment if name.startswith(PREFIX) and name != "KAFKA_OPTS")
    has_roles = any(key_of(name) == "process.roles" and environment[name].strip() for name in names)
    found: dict[str, Property] = {}
    ignored, faults = [], []
    for name in names:
        key = key_of(name)
        if find_broker_key(key) is None and not is_plugin_key(key):
            ignored.append(name)
            if environment[name].strip() and (fault := _fault_of_unknown(name)):
                faults.append(f"{name}: {fault}")
            continue
        # Kafka's image writes the values into a properties file, so a backslash has its meaning there.
        entry = unescaped(Property(key, environment[name], name))
        if has_roles and _is_left_from_kafka_3(entry):
            ignored.append(name)
        elif found.setdefault(key, entry).value.strip() != entry.value.strip():
            faults.append(f"{name}: {found[key].origin} gives {key} another value; leave one of the two out")
    if faults:
        raise ConfigError("\n".join(faults))
    return Variables(list(found.values()), ignored)


def unprefixed_warnings(environment: Mapping[str, str], properties: Sequence[Property]) -> Iterator[str]:
    """Names the variables that other images take as settings, unless their key is set or a value refers to them.

    Raises ConfigError for one that asks for a protection.
    """
    for name in sorted(environment):
        if name.startswith(PREFIX) or any(name in each.value or each.key == key_of(name) for each in properties):
            continue
        if name in PROTECTIONS and environment[name].strip().lower() not in ("", "none"):
            raise ConfigError(f"{name}: has no effect, and the broker would be less protected; write {PREFIX}{name}")
        if name in OF_DEBEZIUM:
            yield f"{name} has no effect: only the scripts of Debezium's image read it"
        elif name != "LOG_DIR" and find_broker_key(key_of(name)):  # That one is for the files of log4j.
            yield f"{name} has no effect: write {PREFIX}{name}"


def _is_left_from_kafka_3(entry: Property) -> bool:
    """True for a setting that Kafka 4 does not read, and that would stop the start of kstore."""
    return entry.key == "zookeeper.connect" or (is_only_of_kafka_3(entry.key) and bool(faults_in([entry])))


def _fault_of_unknown(variable: str) -> str | None:
    key = key_of(variable)
    if BITNAMI_SECURITY.fullmatch(variable):
        return "only the scripts of Bitnami's image read it; use Kafka's keys for logins (docs/reference/container.md)"
    if OF_A_SERVICE.fullmatch(variable) or base_name(key) in FOREIGN_KEYS or "confluent." in key:
        return None
    if key.startswith("listener.") and any(key.endswith(f".{each}") for each in _known_keys() if _is_guarded(each)):
        return (
            f"{key} is not listener.name.<listener>.<key>; within the name of a listener or a mechanism,"
            " write _ as __ and - as ___"
        )
    if meant := _near_miss(base_name(key)):
        if re.search(r"retention\.([kmgt]i?b|size)$", key):
            meant = "log.retention.bytes"  # a size cannot be converted to the closest key, which is a time
        meant = key.removesuffix(base_name(key)) + meant
        spelling = meant.upper().replace("_", "__").replace("-", "___").replace(".", "_")
        return f"no Kafka knows the key {key}; did you mean {_prefix_of(variable)}{spelling}?{_unit_advice(key, meant)}"
    return None


def _unit_advice(key: str, meant: str) -> str:
    """A variable that is only renamed could turn a retention of 9 days into 9 ms."""
    unit = meant.rpartition(".")[2]
    if unit not in UNITS or key.endswith((f".{unit}", f".{UNITS[unit].removesuffix('s')}")):
        return ""
    return f" Its value must be converted to {UNITS[unit]}"


def _near_miss(name: str) -> str | None:
    """The key for security, retention or directories that `name` was probably meant to be."""
    from difflib import get_close_matches  # only a start with an unknown variable pays for it

    closest = get_close_matches(name, _known_keys(), n=1, cutoff=NEAR_MISS)
    if closest and _is_guarded(closest[0]):
        return closest[0]
    return next((meant for stem, meant in STEMS.items() if name.startswith(stem)), None)


def _known_keys() -> list[str]:
    return [*broker_key_names(), *AUTHORIZER_KEYS]


def _is_guarded(key: str) -> bool:
    return key in AUTHORIZER_KEYS or any(word in key for word in GUARDED_WORDS) or is_security_key(key)
