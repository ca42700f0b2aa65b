"""Everything that a listener with TLS or SASL has loaded: certificates, mechanisms and passwords.

A SecuredListener is immutable. A changed configuration makes a new one, which new connections and renewals use.
"""

import os
from collections.abc import Callable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Self

from kstore.errors import ConfigError
from kstore.security.client_security import ClientSecurity
from kstore.security.jaas import OAUTH_MODULE, LoginModule, check_modules, login_of, parse_module, plain_passwords
from kstore.security.key_stores import KEYSTORE, TRUSTSTORE, with_java_trust_store
from kstore.security.oauth.settings import TokenRules, UnsignedRules
from kstore.security.sasl import (
    OAUTHBEARER,
    PLAIN,
    FindCredential,
    PlainServer,
    SaslServer,
    ScramServer,
    check_mechanism,
)
from kstore.server.authentication.listener_tls import ListenerTls
from kstore.server.config.config_keys import MAX_REAUTH
from kstore.server.config.listener_security import (
    ENABLED,
    INTER_BROKER_MECHANISM,
    JAAS,
    enabled_mechanisms,
    listener_settings,
)
from kstore.server.config.oauth.token_rules import UNSIGNED_OPTION, read_token_rules
from kstore.server.config.server_config import ServerConfig

SECTION = "KafkaServer"
MAX_RECEIVE = "sasl.server.max.receive.size"
# 100 years. Java's clients keep the lifetime of a session as nanoseconds in 64 bits.
MAX_LIFETIME_MS = 100 * 365 * 24 * 60 * 60 * 1000

# Returns the first of two sections that the JAAS file has.
type ReadSection = Callable[[str, str], list[LoginModule] | None]


@dataclass(frozen=True)
class ListenerSource:
    """The input of a SecuredListener. Nothing is loaded again while it stays equal."""

    name: str
    protocol: str
    is_for_brokers: bool
    max_login_bytes: int
    settings: Mapping[str, str] = field(repr=False)
    file_versions: list[object]

    @classmethod
    def of(cls, config: ServerConfig, name: str, system_properties: Mapping[str, str]) -> Self:
        protocol = config.protocols[name]
        settings = with_java_trust_store(listener_settings(config.given, name, protocol), system_properties)
        max_login_bytes = int(settings.get(MAX_RECEIVE) or config.value(MAX_RECEIVE))
        return cls(
            name,
            protocol,
            config.is_in_cluster and name in (config.inter_broker_listener, config.control_plane_listener),
            max_login_bytes if max_login_bytes >= 0 else config.socket_request_max_bytes,
            settings,
            store_versions(settings),
        )


class SecuredListener:
    def __init__(self, source: ListenerSource, read_section: ReadSection) -> None:
        """Loads the listener's certificates and passwords. Raises ConfigError."""
        self.source = source
        self.name = source.name
        self.warnings: list[str] = []
        self.tls = ListenerTls(source.settings, self.warnings.append) if source.protocol.endswith("SSL") else None
        # Empty only if the protocol has no SASL.
        self.mechanisms = enabled_mechanisms(source.settings) if source.protocol.startswith("SASL") else []
        self._modules = {mechanism: self._read_modules(mechanism, read_section) for mechanism in self.mechanisms}
        self._passwords = plain_passwords(self._modules.get(PLAIN, []))
        if PLAIN in self.mechanisms and not self._passwords:
            self.warnings.append('PLAIN refuses all clients, because no PlainLoginModule has user_NAME="password"')
        self.token_rules = self._read_token_rules() if OAUTHBEARER in self.mechanisms else None
        # For connections to the same listener of other brokers.
        self.client = self._client_security() if source.is_for_brokers else None

    def password_server(self, mechanism: str, find_credential: FindCredential) -> SaslServer:
        return PlainServer(self._passwords) if mechanism == PLAIN else ScramServer(mechanism, find_credential)

    def has_user(self, name: str, mechanism: str, find_credential: FindCredential) -> bool:
        """The users of OAUTHBEARER are known only to their provider."""
        if mechanism == PLAIN:
            return name in self._passwords
        return mechanism == OAUTHBEARER or find_credential(name, mechanism) is not None

    def session_lifetime_ms(self, mechanism: str, expiry_ms: int | None, now_ms: int) -> int:
        """The lifetime of a new session whose token ends at `expiry_ms`. 0 is unlimited."""
        settings = self.source.settings
        configured_ms = int(settings.get(f"{mechanism.lower()}.{MAX_REAUTH}") or settings.get(MAX_REAUTH) or 0)
        limits_ms = [configured_ms] if configured_ms > 0 else []
        if expiry_ms is not None:
            limits_ms.append(max(1, expiry_ms - now_ms))
        return min(*limits_ms, MAX_LIFETIME_MS) if limits_ms else 0

    def check_replaces(self, earlier: SecuredListener) -> None:
        """Raises ConfigError if the change would cut off clients, or brokers that still have the earlier stores."""
        if self.token_rules != earlier.token_rules:
            raise ConfigError(f"the settings of {OAUTHBEARER} change only with a restart; put them into the file")
        if self.tls is None or earlier.tls is None:
            return
        self.tls.check_replaces(earlier.tls)
        # Check that old and new stores accept each other, unless the old ones fail every handshake. Their certificate
        # or an authority has expired then, and must still be replaceable.
        if self.source.is_for_brokers and earlier.tls.accepts_itself():
            self.tls.check_accepts(earlier.tls, "a broker with the old stores cannot connect")
            earlier.tls.check_accepts(self.tls, "a broker with the new stores cannot connect")

    def _read_modules(self, mechanism: str, read_section: ReadSection) -> list[LoginModule]:
        name = f"{mechanism.lower()}.{JAAS}"
        key = f"listener.name.{self.name.lower()}.{name}"
        if name in self.source.settings:
            origin, modules = key, [parse_module(self.source.settings[name], key)]
        else:
            origin, modules = SECTION, read_section(f"{self.name.lower()}.{SECTION}", SECTION) or []
        if not modules:
            raise ConfigError(f"{mechanism} needs {key}, or a JAAS file in KAFKA_OPTS with a section {SECTION}")
        check_modules(modules, origin)
        return modules

    def _read_token_rules(self) -> TokenRules:
        options = next((each.options for each in self._modules[OAUTHBEARER] if each.name == OAUTH_MODULE), None)
        if options is None:
            raise ConfigError(f"the JAAS configuration for {OAUTHBEARER} must name {OAUTH_MODULE}")
        # The check of the configuration has given the warnings.
        rules = read_token_rules(self.name, self.source.settings, options, lambda _warning: None)
        used_prefix = UNSIGNED_OPTION if isinstance(rules, UnsignedRules) else "ssl."
        if unused := [name for name in options if not name.startswith(used_prefix)]:
            self.warnings.append(f"these JAAS options of {OAUTHBEARER} have no effect: {', '.join(unused)}")
        return rules

    def _client_security(self) -> ClientSecurity:
        context = None
        if self.tls is not None:
            self.tls.check_accepts(self.tls, "a broker with the same stores cannot connect")
            context = self.tls.config.client_context()
        if not self.mechanisms:
            return ClientSecurity(context)
        mechanism = check_mechanism(INTER_BROKER_MECHANISM, self.source.settings.get(INTER_BROKER_MECHANISM))
        if mechanism not in self.mechanisms:
            raise ConfigError(f"{INTER_BROKER_MECHANISM}: {mechanism} is not in {ENABLED}")
        login = login_of(self._modules[mechanism], f"the JAAS configuration for {mechanism} between brokers")
        return ClientSecurity(context, mechanism, login)


def store_versions(settings: Mapping[str, str]) -> list[object]:
    """Values that change when the file of the key store or the trust store does."""
    return [_file_version(settings.get(key, "")) for key in (KEYSTORE, TRUSTSTORE)]


def _file_version(path: str) -> object:
    with suppress(OSError, ValueError):  # the loading of the file reports it
        status = os.stat(path)
        return status.st_ino, status.st_size, status.st_ctime_ns
    return None
