"""Checks a configuration before anything is opened: errors, and keys without effect.

All errors of a file are reported together, each with its line, its key and a valid value.
"""

from collections.abc import Sequence

from kstore.errors import InvalidConfigError
from kstore.server.config.config_keys import (
    AUTHORIZER_KEYS,
    CLASS_KEYS,
    FOREIGN_SECURITY_KEYS,
    OWN_KEYS,
    STORE_PREFIX,
    SWALLOWED_LINE,
    base_name,
    broker_key,
    closest_key,
    find_broker_key,
    has_store,
    has_swallowed_secret,
    is_plugin_key,
    is_security_key,
    reason_for,
    split_listener_prefix,
)
from kstore.server.config.properties_file import Property

# These keys stop the start, because the broker might accept clients or requests that Kafka refuses.
NO_CLASSES = "kstore cannot load Java classes"
REFUSALS = {
    "alter.config.policy.class.name": NO_CLASSES,
    "client.quota.callback.class": NO_CLASSES,
    "create.topic.policy.class.name": NO_CLASSES,
    "delegation.token.master.key": "kstore has no delegation tokens",
    "delegation.token.secret.key": "kstore has no delegation tokens",
    "principal.builder.class": NO_CLASSES,
    "sasl.client.callback.handler.class": NO_CLASSES,
    "sasl.login.callback.handler.class": NO_CLASSES,
    "sasl.login.class": NO_CLASSES,
    "sasl.server.callback.handler.class": f"{NO_CLASSES}, but supports Kafka's own handlers for PLAIN and OAUTHBEARER",
    "security.providers": NO_CLASSES,
    "ssl.engine.factory.class": NO_CLASSES,
}


# The keys of a cluster that a broker under KRaft controllers uses too.
CLUSTER_KEYS_OF_BROKERS = (
    "controlled.shutdown.enable",
    "sasl.mechanism.inter.broker.protocol",
    "ssl.endpoint.identification.algorithm",
)

# Keys of earlier Kafkas -> what to do instead.
GONE = {
    "advertised.host.name": "write advertised.listeners=PLAINTEXT://{value}:9092",
    "advertised.port": "write advertised.listeners=PLAINTEXT://HOST:{value}",
    "host.name": "write listeners=PLAINTEXT://{value}:9092",
    "port": "write listeners=PLAINTEXT://:{value}",
    "quota.consumer.default": "run kstore quotas set --default-client-id --consumer-byte-rate {value}",
    "quota.producer.default": "run kstore quotas set --default-client-id --producer-byte-rate {value}",
    "replica.lag.max.messages": "write replica.lag.time.max.ms=30000",
}


def faults_in(properties: Sequence[Property]) -> list[str]:
    """An error message for each key in the file or the arguments that prevents the start."""
    has_plugin = any(entry.key in CLASS_KEYS and entry.value.strip() for entry in properties)
    faults = []
    previous = None
    for entry in properties:
        if previous and previous.is_sensitive and not _looks_like_key(entry.key):
            # The line is not shown, because it is probably a part of the secret.
            faults.append(
                f"{entry.origin}: is not a key; if it continues {previous.name}, end the line before it with \\"
            )
            continue
        previous = find_broker_key(entry.key)
        fault = _fault_of(entry.key, entry.value, may_be_plugins=has_plugin)
        if fault and has_swallowed_secret(entry.key, entry.value):
            fault = f"{entry.key}: {SWALLOWED_LINE}"
        if "\0" in entry.value:
            fault = f"{entry.key}: contains a NUL character"
        if fault:
            faults.append(f"{entry.origin}: {fault}")
    return faults


def _looks_like_key(name: str) -> bool:
    return ("." in name and name[0].isalpha()) or name in GONE or broker_key(name) is not None


def _fault_of(name: str, text: str, *, may_be_plugins: bool) -> str | None:
    if (base := base_name(name)) != name:
        fault = _fault_of(base, text, may_be_plugins=may_be_plugins)
        return fault and name.removesuffix(base) + fault
    key = OWN_KEYS.get(name) or broker_key(name)
    if key is None:
        if name in GONE:
            # Accept a removed key if a plugin class is configured, which may own it. `notes_on` names the successor.
            return None if may_be_plugins else f"{name}: {_successor(name, text)}"
        return None if is_plugin_key(name) or name in FOREIGN_SECURITY_KEYS else _unknown(name, may_be_plugins)
    try:
        key.parse(text)
    except InvalidConfigError as error:
        return str(error)
    return None


def _successor(name: str, text: str) -> str:
    return f"Kafka no longer has this key; {GONE[name].format(value=text.strip())}"


def _unknown(name: str, may_be_plugins: bool) -> str | None:
    # Accept an unknown key if a plugin class is configured, which may own it, unless it is nearly one of Kafka's.
    closest = closest_key(name, cutoff=0.9 if may_be_plugins else 0.6)
    if may_be_plugins and closest is None:
        return None
    return f"{name}: no Kafka knows this key" + (f"; did you mean {closest}?" if closest else "")


def notes_on(properties: Sequence[Property]) -> list[str]:
    """A line for each key that is set and changes nothing here, with the reason."""
    notes = []
    in_cluster = any(entry.key == "zookeeper.connect" and entry.value.strip() for entry in properties)
    has_controllers = {entry.key: entry.value.strip() for entry in properties}.get("process.roles") == "broker"
    has_authorizer = {entry.key: entry.value.strip() for entry in properties}.get("authorizer.class.name")
    is_tiering = has_store({entry.key: entry.value.strip() for entry in properties})
    for name, text in {entry.key: entry.value for entry in properties}.items():
        if name.startswith("config.providers.") or name in OWN_KEYS or (is_tiering and name.startswith(STORE_PREFIX)):
            continue
        prefixed = split_listener_prefix(name)
        base = base_name(name)
        key = broker_key(base)
        if key:
            reason = reason_for(key)
        elif name in AUTHORIZER_KEYS:
            reason = None if has_authorizer else "without authorizer.class.name every client may do everything"
        elif base in FOREIGN_SECURITY_KEYS:
            reason = "it is a key of clients or start scripts, which Kafka's broker ignores too"
        elif name == STORE_PREFIX + "url":
            reason = "it needs remote.log.storage.system.enable=true, and no remote.log.storage.manager.class.name"
        elif base in GONE:
            reason = _successor(base, text)
        else:
            reason = "it belongs to a plugin, and kstore loads none"
        if key and ((in_cluster and key.effect == "cluster") or (is_tiering and key.effect == "store")):
            reason = None
        if has_controllers and key and key.effect in ("cluster", "kraft"):
            is_used = key.effect == "kraft" or key.name in CLUSTER_KEYS_OF_BROKERS
            reason = None if is_used else "it is a setting of the controllers, or of a cluster with ZooKeeper"
        if prefixed and reason is None and prefixed.name != "max.connections" and not is_security_key(name):
            reason = "kstore applies this setting to all listeners together"
        if reason:
            notes.append(f"{name} has no effect: {reason}")
    return notes
