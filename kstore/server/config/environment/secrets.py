"""The variables of apache/kafka that name key stores and files with passwords (its script `configure`)."""

import os
import re
from collections.abc import Mapping

from kstore.errors import ConfigError
from kstore.server.config.cluster.controllers import PROTOCOL_MAP
from kstore.server.config.config_keys import base_name
from kstore.server.config.listener_security import CLIENT_AUTH, listener_settings
from kstore.server.config.properties_file import Property, unescaped

SECRETS = "/etc/kafka/secrets"
KEY_STORE = {
    "KAFKA_SSL_KEYSTORE_FILENAME": "ssl.keystore.location",
    "KAFKA_SSL_KEYSTORE_CREDENTIALS": "ssl.keystore.password",
    "KAFKA_SSL_KEY_CREDENTIALS": "ssl.key.password",
}
TRUST_STORE = {
    "KAFKA_SSL_TRUSTSTORE_FILENAME": "ssl.truststore.location",
    "KAFKA_SSL_TRUSTSTORE_CREDENTIALS": "ssl.truststore.password",
}


def read_secrets(environment: Mapping[str, str], given: Mapping[str, str], root: str) -> list[Property]:
    """The keys that these variables set. `given` are all other keys. Raises ConfigError."""
    if not _has_tls_listener(given):
        if environment.get(variable := "KAFKA_SSL_KEYSTORE_FILENAME"):
            raise ConfigError(f"{variable}: no listener has TLS; give one the protocol SSL, or leave this variable out")
        return []
    checks_clients = any(base_name(key) == CLIENT_AUTH and text != "none" for key, text in given.items())
    wanted = KEY_STORE | TRUST_STORE if checks_clients else KEY_STORE
    return [
        _read(variable, key, f"{root}{SECRETS}/{environment[variable]}")
        for variable, key in wanted.items()
        if environment.get(variable)
    ]


def check_trust_stores(given: Mapping[str, str], protocols: Mapping[str, str]) -> None:
    """Raises ConfigError if a listener asks for client certificates and has no trust store."""
    for listener, protocol in protocols.items():
        settings = listener_settings(given, listener, protocol)
        has_trust_store = settings.get("ssl.truststore.location") or settings.get("ssl.truststore.certificates")
        if settings.get(CLIENT_AUTH, "").lower() not in ("", "none") and not has_trust_store:
            raise ConfigError(
                f"listener {listener}: {CLIENT_AUTH} needs KAFKA_SSL_TRUSTSTORE_FILENAME, because the broker would"
                " otherwise accept the certificates of all public authorities"
            )


def _has_tls_listener(given: Mapping[str, str]) -> bool:
    """Skips malformed entries, because ServerConfig reports them with their origin."""
    protocols = dict(re.findall(r"([^,\s:]+)\s*:\s*(\w+)", given.get(PROTOCOL_MAP, "").upper()))
    endpoints = f"{given.get('listeners', '')},{given.get('advertised.listeners', '')}".upper()
    return any(protocols.get(name, name).endswith("SSL") for name in re.findall(r"([^,\s]+)://", endpoints))


def _read(variable: str, key: str, path: str) -> Property:
    if key.endswith(".location"):
        return Property(key, path, variable)
    try:
        with open(path, "rb") as file:
            return unescaped(Property(key, os.fsdecode(file.read()).strip(), variable))
    except OSError as error:
        # The name is not shown, because it may be the password itself.
        raise ConfigError(f"{variable}: must name a file in {SECRETS} with the password: {error.strerror}") from None
