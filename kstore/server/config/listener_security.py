"""The TLS and SASL keys that apply to each listener, and the checks of them that need no file.

`listener.name.<listener>.<key>` overrides `<key>`, with two exceptions (ChannelBuilders.java, JaasContext.java):
`sasl.jaas.config` needs the listener and the mechanism in its name, and on SASL_SSL `ssl.client.auth` needs the
listener. The keys for sessions and tokens may have the mechanism after the listener too.
"""

import re
from collections.abc import Callable, Iterator, Mapping
from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.security.principal_mapping import RULES, PrincipalMapping
from kstore.security.sasl import OAUTHBEARER, SERVER_MECHANISMS, check_mechanism
from kstore.server.config.config_check import REFUSALS
from kstore.server.config.config_keys import (
    MAX_REAUTH,
    OAUTH_PREFIX,
    base_name,
    broker_key,
    is_default,
    is_security_key,
    split_listener_prefix,
)
from kstore.server.config.oauth.classes import LOGIN_HANDLERS, SERVER_HANDLERS, UNSIGNED_HANDLER
from kstore.server.config.oauth.token_rules import HANDLER, JWKS_URL, read_token_rules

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

# The keys that ask for a protection. The others only adjust one.
PROTECTIONS = {
    CLIENT_AUTH,
    ENABLED,
    JWKS_URL,
    MAX_REAUTH,
    f"{OAUTH_PREFIX}expected.audience",
    f"{OAUTH_PREFIX}expected.issuer",
    "ssl.cipher.suites",
    "ssl.enabled.protocols",
    "ssl.keystore.certificate.chain",
    "ssl.keystore.key",
    "ssl.keystore.location",
    "ssl.truststore.certificates",
    "ssl.truststore.location",
}

# A callback that gets a key and the description of its error.
type Fault = Callable[[str, str], None]


class UnusedKey(NamedTuple):
    key: str
    reason: str
    is_protection: bool  # The key asks for a protection that takes effect nowhere.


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
    return [check_mechanism(ENABLED, name, SERVER_MECHANISMS) for name in dict.fromkeys(names)]


def _keys_of(given: Mapping[str, str], listener: str, protocol: str) -> dict[str, str]:
    """Name without the prefix -> the key that sets it."""
    prefix = f"listener.name.{listener.lower()}."
    own = {key.removeprefix(prefix): key for key in given if key.startswith(prefix)}
    visible = {key: key for key in given if key != CLIENT_AUTH or protocol == "SSL"} | own
    keys: dict[str, str] = {}
    if protocol.endswith("SSL"):
        keys |= {name: key for name, key in visible.items() if name.startswith("ssl.")}
    if protocol.startswith("SASL"):
        keys |= _sasl_keys(visible, given[visible[ENABLED]] if ENABLED in visible else "", own)
    return keys


def _sasl_keys(visible: Mapping[str, str], enabled: str, own: Mapping[str, str]) -> dict[str, str]:
    mechanisms = [each.strip() for each in enabled.lower().split(",")]
    keys = {name: key for name, key in visible.items() if name.startswith(("sasl.", MAX_REAUTH)) and name != JAAS}
    keys |= {name: own[name] for each in mechanisms for end in (JAAS, MAX_REAUTH) if (name := f"{each}.{end}") in own}
    if OAUTHBEARER.lower() not in mechanisms:
        return {name: key for name, key in keys.items() if not name.startswith(OAUTH_PREFIX)}
    prefix = f"{OAUTHBEARER.lower()}."
    keys |= {name.removeprefix(prefix): key for name, key in own.items() if name.startswith(prefix + OAUTH_PREFIX)}
    return keys | ({HANDLER: own[HANDLER]} if HANDLER in own else {})


def check_security(given: Mapping[str, str], protocols: Mapping[str, str], fault: Fault) -> list[str]:
    """Checks the TLS and SASL keys.

    Reports errors to `fault`, and returns warnings. `protocols` has the listeners that are bound.
    """
    warnings = []
    for key, text in given.items():
        if base_name(key) == "sasl.login.callback.handler.class" and text.strip() in LOGIN_HANDLERS:
            warnings.append(f"{key} has no effect: kstore does not request OAuth tokens for itself")
        elif (reason := REFUSALS.get(base_name(key))) and not _is_harmless(key, text.strip()):
            fault(key, f"{reason}; leave it out")
    for listener, protocol in protocols.items():
        settings = listener_settings(given, listener, protocol)
        remarks: list[str] = []
        try:
            PrincipalMapping(settings.get(RULES, ""))
            if protocol.startswith("SASL") and OAUTHBEARER in enabled_mechanisms(settings):
                if listener in given.get("controller.listener.names", "").upper().replace(",", " ").split():
                    check_mechanism(CONTROLLER_MECHANISM, OAUTHBEARER)
                _check_keys_are_used(settings, _keys_of(given, listener, protocol))
                read_token_rules(listener, settings, {}, remarks.append)
        except ConfigError as error:
            fault("listeners", f"{listener}: {error}")
        warnings += (f"listener {listener}: {remark}" for remark in remarks)
    return warnings


def _check_keys_are_used(settings: Mapping[str, str], origins: Mapping[str, str]) -> None:
    """An address without the listener's prefix passes, because it may be meant for another listener."""
    if settings.get(HANDLER) == UNSIGNED_HANDLER and settings.get(JWKS_URL) and origins[JWKS_URL] != JWKS_URL:
        raise ConfigError(f"{origins[JWKS_URL]} is set, but {origins[HANDLER]} accepts unsigned tokens")


def _is_harmless(key: str, text: str) -> bool:
    return not text or text in BUILT_IN_CLASSES or (key.endswith(HANDLER) and text in SERVER_HANDLERS)


def unused_keys(given: Mapping[str, str], protocols: Mapping[str, str], outgoing: str | None) -> Iterator[UnusedKey]:
    """A key without a prefix is a default, so it counts as used even if each listener has a value of its own.

    `outgoing` is the listener among `protocols` on which this broker is only a client.
    """
    used = {key for each in protocols.items() for key in _used_by(given, *each)}
    served = [listener_settings(given, *each) for each in protocols.items() if each[0] != outgoing]
    demands_certificates = any(each.get(CLIENT_AUTH, "").lower() == "required" for each in served)
    # A broker that is its own controller does not bind that listener, so nothing is left open there.
    unbound = _unbound_listeners(given, protocols)
    of_unbound = {key for each in unbound.items() for key in _used_by(given, *each)}
    for key, text in given.items():
        definition = broker_key(base_name(key))
        if not is_security_key(key) or definition is None:
            continue
        if definition.effect != "honoured" and not key.endswith(HANDLER):
            continue
        if key == CLIENT_AUTH and text.lower() == "required" and not demands_certificates:
            yield UnusedKey(key, _reason(key, protocols), True)
        elif key not in used:
            is_needless = key in of_unbound or (key == CLIENT_AUTH and demands_certificates)
            yield UnusedKey(key, _reason(key, protocols), not is_needless and _is_protection(key, text, protocols))


def _used_by(given: Mapping[str, str], listener: str, protocol: str) -> set[str]:
    keys = _keys_of(given, listener, protocol)
    if HANDLER in keys and given[keys[HANDLER]].strip() == UNSIGNED_HANDLER:
        keys = {name: key for name, key in keys.items() if not name.startswith(OAUTH_PREFIX)}
    return {*keys, *keys.values()}


def _unbound_listeners(given: Mapping[str, str], protocols: Mapping[str, str]) -> dict[str, str]:
    """The listeners of the broker's own controller, and their protocols."""
    names = given.get("controller.listener.names", "").upper().replace(",", " ").split()
    mapped = dict(re.findall(r"([^,\s:]+)\s*:\s*(\w+)", given.get("listener.security.protocol.map", "").upper()))
    return {name: mapped.get(name, name) for name in names if name not in protocols}


def _is_protection(key: str, text: str, protocols: Mapping[str, str]) -> bool:
    if base_name(key) == JAAS:  # Logins are in force if the listener has another JAAS configuration.
        prefixed = split_listener_prefix(key)
        meant = [protocols.get(prefixed.listener.upper(), "")] if prefixed else protocols.values()
        return bool(text) and not any(each.startswith("SASL") for each in meant)
    is_optional = base_name(key) == CLIENT_AUTH and text.lower() == "requested"
    return base_name(key) in PROTECTIONS and not is_optional and not is_default(key, text)


def _reason(key: str, protocols: Mapping[str, str]) -> str:
    prefixed, name = split_listener_prefix(key), base_name(key)
    if key != key.lower():
        hint = "write it in lower case"
    elif prefixed and prefixed.listener.upper() not in protocols:
        hint = f"name one of the listeners {', '.join(protocols).lower()}"
    elif name == JAAS:
        hint = f"an enabled mechanism of a listener with SASL reads listener.name.<listener>.<mechanism>.{JAAS}"
    elif key == CLIENT_AUTH and "SASL_SSL" in protocols.values():
        hint = f"SASL_SSL reads only listener.name.<listener>.{CLIENT_AUTH}"
    elif key == CLIENT_AUTH and "SSL" in protocols.values():
        hint = f"remove the listeners' own listener.name.<listener>.{CLIENT_AUTH}"
    elif name.startswith(OAUTH_PREFIX):
        hint = f"it needs a listener with {OAUTHBEARER} and signed tokens"
    else:
        hint = f"it needs a listener with {'SSL or SASL_SSL' if name.startswith('ssl.') else 'SASL'}"
    return f"no listener uses it; {hint}"
