"""TLS and login in the keys of librdkafka, from a file such as `kcat.conf` or from `-X`.

Unlike Java's properties, such a file is UTF-8, and a backslash in a password is no escape.
"""

import os
import re
import ssl
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from kstore.cli.terminal.errors import CommandError
from kstore.cli.terminal.output import warn
from kstore.errors import ConfigError
from kstore.security import jks, key_stores
from kstore.security.client_security import PROTOCOLS, ClientSecurity
from kstore.security.jaas import Login
from kstore.security.sasl import check_mechanism
from kstore.security.tls import IDENTIFICATION, TlsConfig
from kstore.text_file import EncodingError, decode_text

SETTING = re.compile(r"\s*(\w[\w.]*)\s*=(.*)")
# The beginnings of keys that only one kind of client has.
OWN_KEYS = (
    "metadata.broker.list",
    "sasl.mechanisms",
    "sasl.username",
    "sasl.password",
    "sasl.kerberos.keytab",
    "sasl.kerberos.principal",
    "sasl.oauthbearer.method",
    "sasl.oauthbearer.config",
    "ssl.ca.",
    "ssl.certificate.",
    "enable.ssl.",
)
JAVA_KEYS = ("sasl.jaas.", "ssl.truststore.", "ssl.keystore.type", "ssl.keystore.key")
ADDRESS_KEYS = ("metadata.broker.list", "bootstrap.servers")
# No other keys are passed on, because the group.id in the file of an application would move its offsets.
SECURITY_KEYS = ("security.protocol", "sasl.", "ssl.", "https.", "enable.sasl.", "enable.ssl.")


def parse_settings(data: bytes) -> dict[str, str]:
    """Empty for another encoding, because the file may be one of Java in Latin-1."""
    with suppress(EncodingError):
        lines = map(SETTING.fullmatch, re.split("[\r\n]", decode_text(data)))
        return {each[1]: each[2].strip() for each in lines if each}
    return {}


def is_of_librdkafka(settings: Mapping[str, str]) -> bool:
    if any(key.startswith(JAVA_KEYS) for key in settings):
        return False
    return settings.get(IDENTIFICATION) == "none" or any(key.startswith(OWN_KEYS) for key in settings)


class LibrdkafkaFile:
    def __init__(self, path: str, settings: Mapping[str, str]) -> None:
        """Names the keys without effect on standard error."""
        self._path = path
        self._config = {key: value for key, value in settings.items() if key.startswith(SECURITY_KEYS)}
        self.bootstrap = next(filter(None, map(settings.get, ADDRESS_KEYS)), "").replace(" ", "")
        if unused := [key for key in settings if key not in self._config and key not in ADDRESS_KEYS]:
            warn(f"{path}: these keys have no effect here: {', '.join(unused)}")

    @property
    def security(self) -> ClientSecurity:
        """Raises CommandError for a login that only librdkafka has."""
        return security_of_librdkafka(self._config, self._path)

    def librdkafka_config(self) -> dict[str, str]:
        return dict(self._config)


def with_jks_as_pem(config: dict[str, str], source: str) -> dict[str, str]:
    """librdkafka reads a key store only in PKCS12. Raises CommandError that begins with `source`."""
    try:
        with open(config[key_stores.KEYSTORE], "rb") as file:
            is_jks = file.read(len(jks.MAGIC)) == jks.MAGIC
        own = key_stores.read_key_store(config) if is_jks else None
    except OSError:
        return config  # librdkafka reports it
    except ConfigError as error:
        raise CommandError(f"{source}: {error}") from None
    if own is None:
        return config
    others = {key: value for key, value in config.items() if not key.startswith(("ssl.keystore.", "ssl.key."))}
    return others | {"ssl.key.pem": own.key_pem, "ssl.certificate.pem": own.chain_pem}


def security_of_librdkafka(config: Mapping[str, str], source: str) -> ClientSecurity:
    """The same TLS and login for our own sockets. Raises CommandError that begins with `source`."""
    protocol = config.get("security.protocol", "PLAINTEXT").upper()
    try:
        if protocol not in PROTOCOLS:
            raise ConfigError(f"security.protocol: {protocol!r} is not one of {', '.join(PROTOCOLS)}")
        tls = _tls_context(config) if protocol.endswith("SSL") else None
        if not protocol.startswith("SASL"):
            return ClientSecurity(tls)
        mechanism = check_mechanism("sasl.mechanism", config.get("sasl.mechanism") or config.get("sasl.mechanisms"))
    except ConfigError as error:
        raise CommandError(f"{source}: {error}") from None
    return ClientSecurity(tls, mechanism, Login(config.get("sasl.username", ""), config.get("sasl.password", "")))


def _tls_context(config: Mapping[str, str]) -> ssl.SSLContext:
    """Translates to the keys of Java. Raises ConfigError."""
    settings = {
        **{
            key: config.get(key) for key in (key_stores.KEYSTORE, key_stores.KEYSTORE_PASSWORD, key_stores.KEY_PASSWORD)
        },
        key_stores.KEY: _pem(config, "ssl.key"),
        key_stores.CHAIN: _pem(config, "ssl.certificate"),
        # With `probe`, librdkafka searches for the authorities of the system.
        "ssl.truststore.certificates": None if config.get("ssl.ca.location") == "probe" else _pem(config, "ssl.ca"),
    }
    context = TlsConfig({key: value for key, value in settings.items() if value}, warn).client_context()
    context.check_hostname = config.get(IDENTIFICATION) != "none"
    if config.get("enable.ssl.certificate.verification", "").lower() in ("false", "f", "0"):
        context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    return context


def _pem(config: Mapping[str, str], prefix: str) -> str | None:
    """The text of PREFIX.pem, or of the file or directory PREFIX.location. Raises ConfigError."""
    if not (location := config.get(f"{prefix}.location")):
        return config.get(f"{prefix}.pem")
    try:
        files = filter(Path.is_file, Path(location).iterdir()) if os.path.isdir(location) else [Path(location)]
        return "\n".join(each.read_text("latin-1") for each in files)
    except OSError as error:
        raise ConfigError(f"{prefix}.location: {location}: {error.strerror}") from None
