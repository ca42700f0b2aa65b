"""The listeners with TLS or SASL of one broker, and changes of their configuration."""

import logging
from collections.abc import Collection, Mapping
from functools import cache, partial
from typing import TYPE_CHECKING

from kstore.clock import Clock
from kstore.errors import ConfigError
from kstore.security.client_security import ClientSecurity
from kstore.security.expiry import DAY_MS
from kstore.security.jaas import read_section, system_properties
from kstore.security.oauth.mechanism import BearerServer
from kstore.security.sasl import OAUTHBEARER, FindCredential, SaslServer
from kstore.server.authentication.secured_listener import ListenerSource, SecuredListener
from kstore.server.config.server_config import ServerConfig

if TYPE_CHECKING:
    from kstore.server.authentication.listener_tokens import ListenerTokens
    from kstore.server.authentication.provider_keys import ProviderKeys

log = logging.getLogger(__name__)

CHECK_REVOCATION = "com.sun.net.ssl.checkRevocation"


class SecuredListeners:
    def __init__(self, config: ServerConfig, clock: Clock, environment: Mapping[str, str]) -> None:
        """Loads all listeners with TLS or SASL. Raises ConfigError."""
        properties = system_properties(environment)
        if properties.get(CHECK_REVOCATION, "").lower() == "true":
            raise ConfigError(f"KAFKA_OPTS: {CHECK_REVOCATION}: kstore cannot check whether a certificate is revoked")
        self._properties = properties
        self.clock = clock
        # Read each JAAS section only once. As in Kafka, a changed file needs a restart.
        self._read_section = cache(partial(read_section, properties))
        self.by_name: dict[str, SecuredListener] = {}
        for name, protocol in config.protocols.items():
            if protocol != "PLAINTEXT":
                self._use(self._load(config, name))
        # These stay when a listener is loaded again, because its rules for tokens do not change.
        self._tokens = {name: self._new_tokens(each) for name, each in self.by_name.items() if each.token_rules}
        self.provider_keys: dict[str, ProviderKeys] = {
            name: each.keys for name, each in self._tokens.items() if each.keys is not None
        }

    async def start(self) -> None:
        """Gets the keys of the OAuth providers. Raises ConfigError."""
        for keys in self.provider_keys.values():
            await keys.start()

    def close(self) -> None:
        for keys in self.provider_keys.values():
            keys.close()

    def sasl_server(self, listener: SecuredListener, mechanism: str, find_credential: FindCredential) -> SaslServer:
        if mechanism == OAUTHBEARER:
            return BearerServer(self._tokens[listener.name].validate)
        return listener.password_server(mechanism, find_credential)

    def client_security(self, listener: str) -> ClientSecurity | None:
        """The TLS context and login for a new connection to another broker. None if the listener is PLAINTEXT."""
        if listener not in self.by_name:
            return None
        security = self.by_name[listener].client
        assert security is not None, f"{listener} is not a listener for brokers"
        return security

    def check(self, config: ServerConfig, named_keys: Collection[str]) -> None:
        """Raises ConfigError if a change cannot be applied. A bad file does not block changes of other keys."""
        for name, earlier in self.by_name.items():
            source = ListenerSource.of(config, name, self._properties)
            is_named = any(key.startswith(f"listener.name.{name.lower()}.ssl.") for key in named_keys)
            if is_named or source.settings != earlier.source.settings:
                self._load(config, name)

    def reload(self, config: ServerConfig) -> None:
        for name in self.by_name:
            try:
                self._use(self._load(config, name))
            except ConfigError as error:
                log.error("the earlier certificates and passwords stay in use: %s", error)

    def _load(self, config: ServerConfig, name: str) -> SecuredListener:
        """Returns the current listener if its keys and files have not changed. Raises ConfigError."""
        source, earlier = ListenerSource.of(config, name, self._properties), self.by_name.get(name)
        if earlier is not None and earlier.source == source:
            return earlier
        try:
            listener = SecuredListener(source, self._read_section)
            if earlier is not None:
                listener.check_replaces(earlier)
        except ConfigError as error:
            stored = ", ".join(key for key in config.broker if key.startswith(f"listener.name.{name.lower()}."))
            hint = f" (set at run time, which overrides the file: {stored})" if stored and earlier is None else ""
            raise ConfigError(f"listener {name}: {error}{hint}") from None
        return listener

    def _new_tokens(self, listener: SecuredListener) -> ListenerTokens:
        from kstore.server.authentication.listener_tokens import ListenerTokens

        assert listener.token_rules is not None
        try:
            return ListenerTokens(listener.name, listener.token_rules, self.clock, self._properties)
        except ConfigError as error:
            raise ConfigError(f"listener {listener.name}: {error}") from None

    def _use(self, listener: SecuredListener) -> None:
        if listener is self.by_name.get(listener.name):
            return
        self.by_name[listener.name] = listener
        for warning in dict.fromkeys(listener.warnings):
            log.warning("listener %s: %s", listener.name, warning)
        if listener.tls is not None:
            own = listener.tls.key_store.chain[0]
            days = (own.expiry_ms - self.clock.now_ms()) // DAY_MS
            log.info("listener %s: certificate loaded, subject=%r days_left=%d", listener.name, own.subject, days)
