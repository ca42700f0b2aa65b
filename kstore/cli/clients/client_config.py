"""`--config client.properties`: TLS and login in the keys of Kafka's Java clients, for our sockets and librdkafka."""

import os
import ssl
import sys
from collections.abc import Mapping

from kstore.cli.terminal.errors import CommandError, UsageError
from kstore.errors import ConfigError
from kstore.security.client_security import ClientSecurity, client_security
from kstore.security.jaas import Login
from kstore.security.sasl import check_mechanism
from kstore.security.stores import read_key_store, read_trust_store
from kstore.security.tls import IDENTIFICATION
from kstore.server.config.mistakes.values import mistakes_in
from kstore.server.config.properties_file import read_properties

KEYS = (
    "bootstrap.servers",
    "security.protocol",
    "sasl.mechanism",
    "sasl.jaas.config",
    "ssl.key.password",
    IDENTIFICATION,
)
KEY_PREFIXES = ("ssl.keystore.", "ssl.truststore.")
# Keys that apply only to kstore's own sockets, because librdkafka has no such settings.
SOCKET_KEYS = ("ssl.protocol", "ssl.enabled.protocols", "ssl.cipher.suites")


class ClientProperties:
    def __init__(self, path: str, *, is_for_librdkafka: bool) -> None:
        """Reads the client settings. Names the keys without effect on standard error. Raises UsageError."""
        try:
            properties = read_properties(path)
            # A line without a dot may be the rest of a JAAS entry or of a private key, and is not shown.
            for mistake in mistakes_in([entry for entry in properties if "." in entry.key]):
                print(f"kstore: {mistake}", file=sys.stderr)
            self._settings = {entry.key: entry.value.strip() for entry in properties}
            self.security = client_security(self._settings, os.environ)
            self.bootstrap = ",".join(map(str.strip, self._settings.get("bootstrap.servers", "").split(",")))
        except ConfigError as error:
            raise UsageError(f"{path}: {str(error).removeprefix(f'{path}: ')}") from None
        used = KEYS if is_for_librdkafka else (*KEYS, *SOCKET_KEYS)
        unused = [key for key in self._settings if "." in key and key not in used and not key.startswith(KEY_PREFIXES)]
        if unused:
            print(f"kstore: {path}: without effect here: {', '.join(unused)}", file=sys.stderr)

    def librdkafka_config(self) -> dict[str, str]:
        config = {"security.protocol": self._settings.get("security.protocol", "PLAINTEXT")}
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


def security_of_librdkafka(config: Mapping[str, str]) -> ClientSecurity:
    """The usual keys of librdkafka for TLS and the login, for our own sockets. Raises CommandError."""
    protocol, tls = config.get("security.protocol", "").upper(), None
    try:
        if protocol.endswith("SSL"):
            tls = ssl.create_default_context(cafile=config.get("ssl.ca.location"), cadata=config.get("ssl.ca.pem"))
            tls.check_hostname = config.get(IDENTIFICATION) != "none"
            if config.get("enable.ssl.certificate.verification") == "false":
                tls.check_hostname, tls.verify_mode = False, ssl.CERT_NONE
            if own := config.get("ssl.certificate.location"):
                tls.load_cert_chain(own, config.get("ssl.key.location"), config.get("ssl.key.password", ""))
        if not protocol.startswith("SASL"):
            return ClientSecurity(tls)
        mechanism = check_mechanism("sasl.mechanism", config.get("sasl.mechanism") or config.get("sasl.mechanisms"))
    except (ConfigError, OSError) as error:
        raise CommandError(f"-X: {error}") from None
    return ClientSecurity(tls, mechanism, Login(config.get("sasl.username", ""), config.get("sasl.password", "")))
