"""The certificates of this broker that are about to expire. The status shows them, and the broker warns once a day.

A listener uses the stores that it has loaded. Each new connection to ZooKeeper or to a controller reads its files.
"""

import logging
import os
import time
from collections.abc import Iterator, Mapping
from contextlib import suppress
from typing import NamedTuple

from kstore.errors import ConfigError
from kstore.security.certificate import Certificate
from kstore.security.expiry import DAY_MS, find_expiring
from kstore.security.jaas import system_properties
from kstore.security.key_stores import (
    KEY_PASSWORD,
    KEYSTORE,
    TRUSTSTORE,
    read_key_store,
    read_trust_store,
    with_java_trust_store,
)
from kstore.server.config.listener_security import listener_settings
from kstore.server.config.server_config import ServerConfig
from kstore.server.core_context import CoreContext

log = logging.getLogger(__name__)


class ExpiringCertificates:
    CHECK_MS = 60_000

    def __init__(self, context: CoreContext) -> None:
        self._context = context
        self._of_clients = _read_for_clients(context.config, context.clock.now_ms())
        self._warned_ms: dict[Certificate, int] = {}
        self.warn()

    def describe(self) -> dict[Certificate, str]:
        """A sentence for each certificate. It reads no file."""
        now_ms, listeners = self._context.clock.now_ms(), self._context.secured_listeners
        found = list(self._of_clients)
        for name, listener in listeners.by_name.items() if listeners else ():
            if (tls := listener.tls) is not None:
                verifies_peers = listener.source.is_for_brokers or tls.verifies_clients
                expiring = find_expiring(tls.key_store, tls.config.trust_store, now_ms, verifies_peers=verifies_peers)
                found += [Use(each, f"listener {name}") for each in expiring]
        places: dict[Certificate, list[str]] = {}
        for certificate, place in found:
            places.setdefault(certificate, []).append(place)
        return {each: _sentence(each, used_by, now_ms) for each, used_by in places.items()}

    async def check(self) -> None:
        context = self._context
        if any(_client_settings(context.config)):
            arguments = context.config, context.clock.now_ms()
            self._of_clients = await context.loop.run_in_executor(None, _read_for_clients, *arguments)
        self.warn()

    def warn(self) -> None:
        now_ms = self._context.clock.now_ms()
        self._warned_ms = {each: at_ms for each, at_ms in self._warned_ms.items() if abs(now_ms - at_ms) < DAY_MS}
        for certificate, sentence in self.describe().items():
            if certificate not in self._warned_ms:
                self._warned_ms[certificate] = now_ms
                log.warning("certificate %s, days_left=%d", sentence, (certificate.expiry_ms - now_ms) // DAY_MS)


class Use(NamedTuple):
    certificate: Certificate
    place: str


def _sentence(certificate: Certificate, places: list[str], now_ms: int) -> str:
    date = time.strftime("%Y-%m-%d %H:%M UTC", time.gmtime(certificate.expiry_ms // 1000))
    event = "has expired" if certificate.expiry_ms <= now_ms else "expires"
    return f"{certificate.subject!r} of {', '.join(places)} {event} on {date}"


def _client_settings(config: ServerConfig) -> Iterator[tuple[str, Mapping[str, str]]]:
    if config.controllers is not None and config.controllers.protocol.endswith("SSL"):
        settings = listener_settings(config.given, config.controllers.listener, config.controllers.protocol)
        yield "the connection to the controllers", with_java_trust_store(settings, system_properties(os.environ))
    if (tls := config.zookeeper_security.tls) is not None:
        files = {KEYSTORE: tls.keystore, KEY_PASSWORD: tls.password, TRUSTSTORE: tls.truststore}
        yield "the connection to ZooKeeper", {key: value for key, value in files.items() if value}


def _read_for_clients(config: ServerConfig, now_ms: int) -> list[Use]:
    found: list[Use] = []
    for place, settings in _client_settings(config):
        with suppress(ConfigError):  # The next connection reports a file that cannot be read.
            expiring = find_expiring(read_key_store(settings), read_trust_store(settings), now_ms, verifies_peers=True)
            found += [Use(each, place) for each in expiring]
    return found
