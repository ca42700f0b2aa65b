"""The TLS and SASL keys that apply to each listener, and the checks of them that need no file.

`listener.name.<listener>.<key>` overrides `<key>`, with two exceptions (ChannelBuilders.java, JaasContext.java):
`sasl.jaas.config` needs the listener and the mechanism in its name, and on SASL_SSL `ssl.client.auth` needs the
listener.
"""

from collections.abc import Callable, Iterator, Mapping

from kstore.errors import ConfigError
from kstore.security.principal_mapping import RULES, PrincipalMapping
from kstore.security.sasl import check_mechanism
from kstore.server.config.config_check import REFUSALS
from kstore.server.config.config_keys import base_name, broker_key, is_security_key

JAAS, ENABLED, CLIENT_AUTH = "sasl.jaas.config", "sasl.enabled.mechanisms", "ssl.client.auth"
CONTROLLER_MECHANISM = "sasl.mechanism.controller.protocol"
INTER_BROKER_MECHANISM = "sasl.mechanism.inter.broker.protocol"

# Kafka's own classes, whose work kstore does.
BUILT_IN_CLASSES = {
    f"org.apache.kafka.common.security.{name}"
    for name in (
        "authenticator.AbstractLogin$DefaultLoginCallbackHandler",
        "authenticator.DefaultKafkaPrincipalBuilder",
        "authenticator.DefaultLogin",
        "authenticator.SaslClientCallbackHandler",
        "plain.internals.PlainServerCallbackHandler",
        "ssl.DefaultSslEngineFactory",
    )
}

# A callback that gets a key and the description of its error.
Fault = Callable[[str, str], None]


def listener_settings(given: Mapping[str, str], listener: str, protocol: str) -> dict[str, str]:
    """The values for one listener, without its prefix. `given` are all keys that are set."""
    return {name: given[key].strip() for name, key in _keys_of(given, listener, protocol).items()}


def with_controller_mechanism(given: Mapping[str, str], listener: str) -> dict[str, str]:
    """Enables the one mechanism with which a broker logs in to the controllers, on their listener."""
    if CONTROLLER_MECHANISM not in given:
        return dict(given)
    return {**given, f"listener.name.{listener.lower()}.{ENABLED}": given[CONTROLLER_MECHANISM]}


def enabled_mechanisms(settings: Mapping[str, str]) -> list[str]:
    """The validated names in `sasl.enabled.mechanisms`. Raises ConfigError."""
    names = [name.strip() for name in settings[ENABLED].split(",")] if ENABLED in settings else [None]
    return [check_mechanism(ENABLED, name) for name in dict.fromkeys(names)]


def _keys_of(given: Mapping[str, str], listener: str, protocol: str) -> dict[str, str]:
    """Name without the prefix -> the key that sets it."""
    prefix = f"listener.name.{listener.lower()}."
    own = {key.removeprefix(prefix): key for key in given if key.startswith(prefix)}
    visible = {key: key for key in given if key != CLIENT_AUTH or protocol == "SSL"} | own
    keys: dict[str, str] = {}
    if protocol.endswith("SSL"):
        keys |= {name: key for name, key in visible.items() if name.startswith("ssl.")}
    if protocol.startswith("SASL"):
        keys |= {name: key for name, key in visible.items() if name.startswith("sasl.") and name != JAAS}
        mechanisms = given[keys[ENABLED]].lower().split(",") if ENABLED in keys else []
        keys |= {name: own[name] for each in mechanisms if (name := f"{each.strip()}.{JAAS}") in own}
    return keys


def check_security(given: Mapping[str, str], protocols: Mapping[str, str], fault: Fault) -> list[str]:
    """Checks the TLS and SASL keys.

    Reports errors to `fault`, and returns warnings. `protocols` has the listeners that are bound.
    """
    is_open = set(protocols.values()) <= {"PLAINTEXT"} and not given.get("authorizer.class.name")
    warnings = list(_unused_keys(given, protocols))
    for key, text in given.items():
        if (reason := REFUSALS.get(base_name(key))) and not _is_harmless(key, text.strip()):
            if is_open:
                warnings.append(f"{key} has no effect: {reason}")
            else:
                fault(key, f"{reason}; leave it out")
    for listener, protocol in protocols.items():
        settings = listener_settings(given, listener, protocol)
        try:
            PrincipalMapping(settings.get(RULES, ""))
            if protocol.startswith("SASL"):
                enabled_mechanisms(settings)
        except ConfigError as error:
            fault("listeners", f"{listener}: {error}")
    return warnings


def _is_harmless(key: str, text: str) -> bool:
    if key.endswith("connections.max.reauth.ms"):
        return int(text) <= 0
    return not text or text in BUILT_IN_CLASSES


def _unused_keys(given: Mapping[str, str], protocols: Mapping[str, str]) -> Iterator[str]:
    used = {key for listener, protocol in protocols.items() for key in _keys_of(given, listener, protocol).values()}
    for key in given:
        definition = broker_key(base_name(key))
        if key in used or not is_security_key(key) or definition is None or definition.effect != "honoured":
            continue
        hint = ""
        if key != key.lower():
            hint = "; write it in lower case"
        elif definition.name == JAAS:
            hint = f"; an enabled mechanism reads listener.name.<listener>.<mechanism>.{JAAS}"
        elif key == CLIENT_AUTH and "SASL_SSL" in protocols.values():
            hint = f"; SASL_SSL reads only listener.name.<listener>.{CLIENT_AUTH}"
        yield f"{key} has no effect: no listener uses it{hint}"
