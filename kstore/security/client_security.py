"""The TLS context and the login with which a client connects, from Kafka's client keys."""

import ssl
from collections.abc import Mapping
from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.security.jaas import Login, check_modules, login_of, parse_module, read_section, system_properties
from kstore.security.key_stores import with_java_trust_store
from kstore.security.sasl import check_mechanism
from kstore.security.tls import TlsConfig

JAAS = "sasl.jaas.config"
PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


class ClientSecurity(NamedTuple):
    tls: ssl.SSLContext | None = None
    mechanism: str = ""
    login: Login | None = None


def client_security(settings: Mapping[str, str], environment: Mapping[str, str]) -> ClientSecurity:
    """Builds the TLS context and the login that `security.protocol` needs. Raises ConfigError."""
    stripped = {key: value.strip() for key, value in settings.items()}
    settings = with_java_trust_store(stripped, system_properties(environment))
    protocol = settings.get("security.protocol", "PLAINTEXT").upper()
    if protocol not in PROTOCOLS:
        raise ConfigError(f"security.protocol: {protocol!r} is not one of {', '.join(PROTOCOLS)}")
    tls = TlsConfig(settings).client_context() if protocol.endswith("SSL") else None
    if not protocol.startswith("SASL"):
        return ClientSecurity(tls)
    mechanism = check_mechanism("sasl.mechanism", settings.get("sasl.mechanism"))
    return ClientSecurity(tls, mechanism, client_login(settings, environment))


def client_login(settings: Mapping[str, str], environment: Mapping[str, str]) -> Login:
    """The user name and password from `sasl.jaas.config`, or else from the JAAS file in KAFKA_OPTS.

    Raises ConfigError.
    """
    if JAAS in settings:
        source, modules = JAAS, [parse_module(settings[JAAS])]
    else:
        source, modules = "KafkaClient", read_section(system_properties(environment), "KafkaClient") or []
    if not modules:
        raise ConfigError(f"{JAAS} is not set, and KAFKA_OPTS names no JAAS file with a section KafkaClient")
    check_modules(modules, source)
    return login_of(modules, source)
