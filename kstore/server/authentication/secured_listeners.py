"""The listeners with TLS or SASL of one broker. A change of the configuration applies to all of them or to none."""

import logging
from collections.abc import Mapping
from functools import cache, partial

from kstore.clock import Clock
from kstore.errors import ConfigError
from kstore.security.client_security import ClientSecurity
from kstore.security.jaas import read_section, system_properties
from kstore.server.authentication.secured_listener import ListenerSource, SecuredListener
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)

DAY_MS = 24 * 60 * 60 * 1000
EXPIRY_WARNING_DAYS = 14
CHECK_REVOCATION = "com.sun.net.ssl.checkRevocation"


class SecuredListeners:
    def __init__(self, config: ServerConfig, clock: Clock, environment: Mapping[str, str]) -> None:
        """Raises ConfigError."""
        properties = system_properties(environment)
        if properties.get(CHECK_REVOCATION, "").lower() == "true":
            raise ConfigError(f"KAFKA_OPTS: {CHECK_REVOCATION}: kstore cannot check whether a certificate is revoked")
        self._clock = clock
        # As in Kafka, a changed JAAS file needs a restart.
        self._read_section = cache(partial(read_section, properties))
        self.by_name: dict[str, SecuredListener] = {}
        self._use(self.load(config))

    def client_security(self, listener: str) -> ClientSecurity | None:
        """For a new connection to another broker. None if the listener is PLAINTEXT."""
        if listener not in self.by_name:
            return None
        security = self.by_name[listener].client
        assert security is not None, f"{listener} is not a listener for brokers"
        return security

    def load(self, config: ServerConfig) -> list[SecuredListener]:
        """The listeners whose keys or files have changed. They are not used yet. Raises ConfigError."""
        changed = []
        for name in (name for name, protocol in config.protocols.items() if protocol != "PLAINTEXT"):
            source, earlier = ListenerSource.of(config, name), self.by_name.get(name)
            if earlier is not None and earlier.source == source:
                continue
            try:
                changed.append(SecuredListener(source, self._read_section))
                if earlier is not None:
                    changed[-1].check_replaces(earlier, self._clock.now_ms())
            except ConfigError as error:
                raise ConfigError(f"listener {name}: {error}") from None
        return changed

    def reload(self, config: ServerConfig) -> None:
        try:
            self._use(self.load(config))
        except ConfigError as error:
            log.error("the earlier certificates and passwords stay in use: %s", error)

    def _use(self, listeners: list[SecuredListener]) -> None:
        for listener in listeners:
            self.by_name[listener.name] = listener
            for warning in dict.fromkeys(listener.warnings):
                log.warning("listener %s: %s", listener.name, warning)
            if listener.tls is not None:
                own = listener.tls.key_store.chain[0]
                days = (own.expiry_ms - self._clock.now_ms()) // DAY_MS
                level = logging.WARNING if days < EXPIRY_WARNING_DAYS else logging.INFO
                event = "certificate has expired" if days < 0 else "certificate loaded"
                log.log(level, "listener %s: %s, subject=%r days_left=%d", listener.name, event, own.subject, days)
