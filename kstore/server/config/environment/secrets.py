"""The variables of apache/kafka that name key stores and files with passwords (its script `configure`)."""

import os
from collections.abc import Mapping, Sequence

from kstore.errors import ConfigError
from kstore.server.config.config_keys import base_name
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
    if "SSL://" not in given.get("advertised.listeners", ""):
        return []
    checks_clients = any(base_name(key) == "ssl.client.auth" and text != "none" for key, text in given.items())
    wanted = KEY_STORE | TRUST_STORE if checks_clients else KEY_STORE
    found = [
        _read(variable, key, f"{root}{SECRETS}/{environment[variable]}")
        for variable, key in wanted.items()
        if environment.get(variable)
    ]
    if checks_clients and not _has_trust_store([*given, *(entry.key for entry in found)]):
        raise ConfigError(
            "ssl.client.auth needs KAFKA_SSL_TRUSTSTORE_FILENAME, because the broker would otherwise accept the"
            " certificates of all public authorities"
        )
    return found


def _has_trust_store(keys: Sequence[str]) -> bool:
    return any(base_name(key) in ("ssl.truststore.location", "ssl.truststore.certificates") for key in keys)


def _read(variable: str, key: str, path: str) -> Property:
    if key.endswith(".location"):
        return Property(key, path, variable)
    try:
        with open(path, "rb") as file:
            return unescaped(Property(key, os.fsdecode(file.read()).strip(), variable))
    except OSError as error:
        # The name is not shown, because it may be the password itself.
        raise ConfigError(f"{variable}: must name a file in {SECRETS} with the password: {error.strerror}") from None
