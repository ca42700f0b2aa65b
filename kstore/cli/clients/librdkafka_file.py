"""TLS and login in the keys of librdkafka, from a file such as `kcat.conf` or from `-X`.

Unlike Java's properties, such a file is UTF-8, and a backslash in a password is no escape.
"""

import os
import re
import ssl
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from kstore.cli.clients.broker_connection import Security
from kstore.cli.clients.client_keys import ADDRESS_KEYS, SECURITY_KEYS, unsupported_text
from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.cli.terminal.output import warn
from kstore.common.text_file import EncodingError, decode_text
from kstore.errors import ConfigError
from kstore.security import jks, key_stores
from kstore.security.client_security import PROTOCOLS, ClientSecurity
from kstore.security.jaas import Login
from kstore.security.sasl import OAUTHBEARER, SERVER_MECHANISMS, check_mechanism
from kstore.security.tls import IDENTIFICATION, TlsConfig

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
OAUTH = "sasl.oauthbearer."
# librdkafka's other names for keys.
ALIASES = {
    "sasl.mechanisms": "sasl.mechanism",
    f"{OAUTH}client.credentials.client.id": f"{OAUTH}client.id",
    f"{OAUTH}client.credentials.client.secret": f"{OAUTH}client.secret",
}
# The keys that kstore's own client supports.
STORE_KEYS = (key_stores.KEYSTORE, key_stores.KEYSTORE_PASSWORD, key_stores.KEY_PASSWORD)
VERIFICATION = "enable.ssl.certificate.verification"
PEM_KEYS = tuple(f"ssl.{name}.{form}" for name in ("ca", "certificate", "key") for form in ("location", "pem"))
TLS_KEYS = (*STORE_KEYS, *PEM_KEYS, IDENTIFICATION, VERIFICATION)
PASSWORD_KEYS = ("sasl.username", "sasl.password")
PROVIDER_KEYS = (f"{OAUTH}token.endpoint.url", f"{OAUTH}client.id", f"{OAUTH}client.secret")
OAUTH_KEYS = (
    *PROVIDER_KEYS,
    *(OAUTH + name for name in ("method", "grant.type", "scope", "extensions")),
    *("https.ca.location", "https.ca.pem"),
)
SUPPORTED_KEYS = ("security.protocol", "sasl.mechanism", *TLS_KEYS, *PASSWORD_KEYS, *OAUTH_KEYS)
EXTENSION = re.compile(r"(?!auth=)([A-Za-z]+)=([ -~]+)")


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
        # No other keys are passed on, because the group.id in the file of an application would move its offsets.
        self._config = {key: value for key, value in settings.items() if key.startswith(SECURITY_KEYS)}
        self.bootstrap = next(filter(None, map(settings.get, ADDRESS_KEYS)), "").replace(" ", "")
        if unused := [key for key in settings if key not in self._config and key not in ADDRESS_KEYS]:
            warn(f"{path}: these keys have no effect here: {', '.join(unused)}")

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


def security_of_librdkafka(settings: Mapping[str, str], source: str) -> Security:
    """The same TLS and login for kstore's own client. Later keys win. Raises UsageError that begins with `source`."""
    config = {ALIASES.get(key, key): value for key, value in settings.items()}
    protocol = config.get("security.protocol", "PLAINTEXT").upper()
    mechanism = config.get("sasl.mechanism") if protocol.startswith("SASL") else ""
    try:
        if protocol not in PROTOCOLS:
            raise ConfigError(f"security.protocol: {protocol!r} is not one of {', '.join(PROTOCOLS)}")
        if protocol.startswith("SASL"):
            mechanism = check_mechanism("sasl.mechanism", mechanism, SERVER_MECHANISMS)
        if unsupported := [key for key in config if key not in SUPPORTED_KEYS]:
            raise ConfigError(unsupported_text(unsupported))
        tls = _tls_context(config) if protocol.endswith("SSL") else None
        used = ["security.protocol", *(TLS_KEYS if tls else ())]
        if mechanism:
            used += ["sasl.mechanism", *(OAUTH_KEYS if mechanism == OAUTHBEARER else PASSWORD_KEYS)]
        if unused := [key for key in config if key not in used]:
            warn(f"{source}: these keys have no effect with {mechanism or protocol}: {', '.join(unused)}")
        if mechanism == OAUTHBEARER:
            return _oauth_security(config, tls)
        if mechanism:
            return ClientSecurity(tls, mechanism, Login(*_required(config, PASSWORD_KEYS)))
        return ClientSecurity(tls)
    except ConfigError as error:
        raise UsageError(f"{source}: {error}") from None


def _required(config: Mapping[str, str], keys: Sequence[str]) -> list[str]:
    if missing := [key for key in keys if not config.get(key)]:
        raise ConfigError(f"the login needs {' and '.join(missing)}")
    return [config[key] for key in keys]


def _oauth_security(config: Mapping[str, str], tls: ssl.SSLContext | None) -> Security:
    """Raises ConfigError."""
    from kstore.cli.clients.oauth import OAuthSecurity, TokenSource

    if config.get(f"{OAUTH}method", "").lower() != "oidc":
        raise ConfigError(f"OAUTHBEARER needs {OAUTH}method=oidc")
    if (grant := config.get(f"{OAUTH}grant.type", "client_credentials")).lower() != "client_credentials":
        raise ConfigError(unsupported_text([f"{OAUTH}grant.type={grant}"]))
    matches = [EXTENSION.fullmatch(each) for each in config.get(f"{OAUTH}extensions", "").split(",") if each]
    if not all(matches):
        raise ConfigError(f"{OAUTH}extensions: give NAME=VALUE pairs, separated by commas")
    url, client_id, secret = _required(config, PROVIDER_KEYS)
    extensions = {each[1]: each[2] for each in matches if each}
    provider_tls = TlsConfig(_trusted(config, "https.ca"), warn).client_context()
    scope = config.get(f"{OAUTH}scope", "")
    return OAuthSecurity(tls, TokenSource(url, client_id, secret, scope, extensions, provider_tls))


def _trusted(config: Mapping[str, str], prefix: str) -> dict[str, str]:
    """With `probe`, librdkafka searches for the authorities of the system."""
    text = None if config.get(f"{prefix}.location") == "probe" else _pem(config, prefix)
    if text == "" and config.get(f"{prefix}.location"):
        raise ConfigError(f"{prefix}.location: {config[f'{prefix}.location']} contains no certificate")
    return {key_stores.TRUSTED: text} if text else {}


def _tls_context(config: Mapping[str, str]) -> ssl.SSLContext:
    """Translates to the keys of Java. Raises ConfigError."""
    settings = {
        **{key: config.get(key) for key in STORE_KEYS},
        key_stores.KEY: _pem(config, "ssl.key"),
        key_stores.CHAIN: _pem(config, "ssl.certificate"),
        **_trusted(config, "ssl.ca"),
    }
    context = TlsConfig({key: value for key, value in settings.items() if value}, warn).client_context()
    context.check_hostname = config.get(IDENTIFICATION, "").lower() != "none"
    if config.get(VERIFICATION, "").lower() in ("false", "f", "0"):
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
