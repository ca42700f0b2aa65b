"""TLS and SASL to the controllers. The keys are those of their listener, which this broker does not bind."""

import logging
from collections.abc import Callable, Mapping

from kstore.errors import ConfigError
from kstore.security.client_security import ClientSecurity
from kstore.security.jaas import login_of, parse_module, read_section, system_properties
from kstore.security.key_stores import with_java_trust_store
from kstore.security.sasl import check_mechanism
from kstore.security.tls import TlsConfig
from kstore.server.authentication.secured_listener import SECTION, store_versions
from kstore.server.config.cluster.controllers import Controllers
from kstore.server.config.listener_security import (
    CONTROLLER_MECHANISM,
    JAAS,
    listener_settings,
    with_controller_mechanism,
)
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)


class ControllerSecurity:
    """A new connection uses new certificates, if their files or keys have changed."""

    def __init__(
        self, controllers: Controllers, config: Callable[[], ServerConfig], environment: Mapping[str, str]
    ) -> None:
        """Raises ConfigError."""
        self._controllers = controllers
        self._config = config
        self._properties = system_properties(environment)
        self._source = self._read_source()
        self._security = self._load()

    def __call__(self, _listener: str) -> ClientSecurity:
        if (source := self._read_source()) != self._source:
            self._source = source
            try:
                self._security = self._load()
            except ConfigError as error:
                log.error("the earlier certificates and passwords stay in use: %s", error)
        return self._security

    def _read_source(self) -> tuple[Mapping[str, str], list[object]]:
        listener, protocol = self._controllers.listener, self._controllers.protocol
        given = with_controller_mechanism(self._config().given, listener)
        settings = with_java_trust_store(listener_settings(given, listener, protocol), self._properties)
        return settings, store_versions(settings)

    def _load(self) -> ClientSecurity:
        (settings, _), (_, _, listener, protocol) = self._source, self._controllers
        try:
            tls = TlsConfig(settings).client_context() if protocol.endswith("SSL") else None
            if not protocol.startswith("SASL"):
                return ClientSecurity(tls)
            mechanism = check_mechanism(CONTROLLER_MECHANISM, settings.get(CONTROLLER_MECHANISM))
            name = f"{mechanism.lower()}.{JAAS}"
            key = f"listener.name.{listener.lower()}.{name}"
            if name in settings:
                modules = [parse_module(settings[name], key)]
            else:
                modules = read_section(self._properties, f"{listener.lower()}.{SECTION}", SECTION) or []
            return ClientSecurity(tls, mechanism, login_of(modules, f"{key}, or the JAAS section {SECTION},"))
        except ConfigError as error:
            raise ConfigError(f"listener {listener} of the controllers: {error}") from None
