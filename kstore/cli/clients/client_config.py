"""`--config client.properties`: TLS and login in the keys of Kafka's Java clients, for our sockets and librdkafka."""

import os
import sys
from pathlib import Path

from kstore._native.system import calls
from kstore.cli.clients.librdkafka_file import LibrdkafkaFile, is_of_librdkafka, parse_settings
from kstore.cli.terminal.errors import UsageError
from kstore.errors import ConfigError
from kstore.security.client_security import client_security
from kstore.security.key_stores import read_key_store, read_trust_store
from kstore.security.sasl import OAUTHBEARER
from kstore.security.tls import IDENTIFICATION
from kstore.server.config.mistakes.values import mistakes_in
from kstore.server.config.properties_file import Property, read_properties

PROTOCOL = "security.protocol"
KEYS = (
    "bootstrap.servers",
    PROTOCOL,
    "sasl.mechanism",
    "sasl.jaas.config",
    "ssl.key.password",
    IDENTIFICATION,
)
KEY_PREFIXES = ("ssl.keystore.", "ssl.truststore.")
# Keys that apply only to kstore's own sockets, because librdkafka has no such settings.
SOCKET_KEYS = ("ssl.protocol", "ssl.enabled.protocols", "ssl.cipher.suites")


def read_client_file(path: str, *, is_for_librdkafka: bool) -> ClientProperties | LibrdkafkaFile:
    """Its keys tell the kind of the file. Raises UsageError."""
    try:
        data = Path(path).read_bytes()
    except OSError as error:
        raise UsageError(f"{path}: cannot be read: {error.strerror}") from None
    settings = parse_settings(data)
    if is_of_librdkafka(settings):
        return LibrdkafkaFile(path, settings)
    return ClientProperties(path, None if os.path.isfile(path) else data, is_for_librdkafka=is_for_librdkafka)


def _properties_of_pipe(path: str, data: bytes) -> list[Property]:
    """A pipe can be read only once. Its copy counts as a secret, because it has passwords. Raises ConfigError."""
    with calls.secret_file(data) as copy:
        try:
            return [each._replace(origin=each.origin.replace(copy, path)) for each in read_properties(copy)]
        except ConfigError as error:
            raise ConfigError(str(error).replace(copy, path)) from None


class ClientProperties:
    def __init__(self, path: str, piped: bytes | None = None, *, is_for_librdkafka: bool) -> None:
        """Reads the client settings. Names the keys without effect on standard error. Raises UsageError."""
        try:
            properties = read_properties(path) if piped is None else _properties_of_pipe(path, piped)
            # A line without a dot may be the rest of a JAAS entry or of a private key, and is not shown.
            for mistake in mistakes_in([entry for entry in properties if "." in entry.key]):
                print(f"kstore: {mistake.text}", file=sys.stderr)
            self._settings = {entry.key: entry.value.strip() for entry in properties}
            if self._settings.get("sasl.mechanism") == OAUTHBEARER and self._settings.get(
                PROTOCOL, ""
            ).upper().startswith("SASL"):
                raise ConfigError(
                    "for OAUTHBEARER, use the keys of librdkafka instead of Java's (docs/security/oauth.md)"
                )
            self.security = client_security(self._settings, os.environ)
            self.bootstrap = ",".join(map(str.strip, self._settings.get("bootstrap.servers", "").split(",")))
        except ConfigError as error:
            raise UsageError(f"{path}: {str(error).removeprefix(f'{path}: ')}") from None
        used = KEYS if is_for_librdkafka else (*KEYS, *SOCKET_KEYS)
        unused = [key for key in self._settings if "." in key and key not in used and not key.startswith(KEY_PREFIXES)]
        if unused:
            print(f"kstore: {path}: these keys have no effect here: {', '.join(unused)}", file=sys.stderr)

    def librdkafka_config(self) -> dict[str, str]:
        config = {PROTOCOL: self._settings.get(PROTOCOL, "PLAINTEXT")}
        tls, mechanism, login = self.security
        if login is not None:
            config |= {"sasl.mechanism": mechanism, "sasl.username": login.username, "sasl.password": login.password}
        if tls is not None:
            config[IDENTIFICATION] = "https" if tls.check_hostname else "none"
            if trusted := read_trust_store(self._settings):
                config["ssl.ca.pem"] = trusted.pem
            if own := read_key_store(self._settings):
                config |= {"ssl.key.pem": own.key_pem, "ssl.certificate.pem": own.chain_pem}
        return config
