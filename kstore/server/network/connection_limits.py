"""Limits on connections: in total, per listener and per address.

One address cannot use up all connections, and all clients together cannot use up the machine (KIP-306, KIP-402;
ConnectionQuotas in SocketServer.scala). Only accepted connections that are still open count.

Clients cannot lock the brokers out of a listener of their own. `max.connections` does not apply to it, and the
connections of an address to the other listeners do not count there. On a shared listener, the machines of brokers are
exempt from the default of `max.connections`, which Kafka does not have.
"""

import logging
from collections import Counter
from collections.abc import Callable, Iterable, Mapping

from kstore.cluster.host_names import last_addresses, look_up
from kstore.cluster.image import BrokerImage
from kstore.server.config.control_plane import inter_broker_endpoint, is_reserved_for_brokers
from kstore.server.config.endpoints import canonical_address
from kstore.server.config.server_config import ServerConfig

log = logging.getLogger(__name__)

MAPPED_IPV4 = "::ffff:"


class ConnectionLimits:
    def __init__(self, live_brokers: Callable[[], Iterable[BrokerImage]] = tuple) -> None:
        self._live_brokers = live_brokers
        # Address -> connections, of the hosts that max.connections.per.ip.overrides names.
        self.of_hosts: Mapping[str, int] = {}
        # Address -> listener -> connections.
        self._by_ip: dict[str, Counter[str]] = {}
        self._by_listener: Counter[str] = Counter()

    @property
    def total(self) -> int:
        return self._by_listener.total()

    def refusal(self, ip: str, listener: str, config: ServerConfig) -> str | None:
        """The reason why a new connection would exceed a limit, or None."""
        is_reserved = is_reserved_for_brokers(config, listener)
        if self.total >= config.max_connections and not (is_reserved or self._is_spared(ip, config)):
            return f"max.connections is {config.max_connections}"
        of_listener = config.listener_connection_limits.get(listener)
        if of_listener is not None and self._by_listener[listener] >= of_listener:
            return f"max.connections of listener {listener} is {of_listener}"
        address = plain(ip)
        of_host = self.of_hosts.get(address, config.max_connections_per_ip)
        of_ip = config.ip_connection_limits.get(address, of_host)
        counts = self._by_ip.get(address) or Counter()
        if (counts[listener] if is_reserved else counts.total()) >= of_ip:
            return f"max.connections.per.ip is {of_ip} for {address}"
        return None

    def _is_spared(self, ip: str, config: ServerConfig) -> bool:
        if config.is_set("max.connections") or not config.is_in_cluster:
            return False
        endpoints = filter(None, (inter_broker_endpoint(config, each) for each in self._live_brokers()))
        hosts = [each.host for each in endpoints]
        for name in hosts:
            # This broker may never have connected to that one. The answer serves its next attempt.
            if not canonical_address(name) and not last_addresses(name):
                look_up(name)
        return any(plain(ip) in (canonical_address(host), *last_addresses(host)) for host in hosts)

    def opened(self, ip: str, listener: str) -> None:
        self._by_ip.setdefault(plain(ip), Counter())[listener] += 1
        self._by_listener[listener] += 1

    def closed(self, ip: str, listener: str) -> None:
        self._by_listener[listener] -= 1
        address = plain(ip)
        self._by_ip[address][listener] -= 1
        if not self._by_ip[address].total():
            del self._by_ip[address]


def plain(ip: str) -> str:
    """Removes the IPv4-mapped prefix, so that an IPv4 client has the same address on every socket."""
    return ip.removeprefix(MAPPED_IPV4)


def host_names(overrides: Mapping[str, int]) -> dict[str, int]:
    """The entries of `max.connections.per.ip.overrides` whose host is a name, not an address."""
    return {host: count for host, count in overrides.items() if canonical_address(host) is None}


def limits_of_hosts(names: Mapping[str, int]) -> dict[str, int]:
    """The limit of each address that a name has. Asks the system's resolver, which may take seconds."""
    limits: dict[str, int] = {}
    for name, count in names.items():
        try:
            found = look_up(name).result()
        except OSError as error:
            log.warning("max.connections.per.ip.overrides: %s has no effect: %s", name, error)
            continue
        limits |= {plain(address): count for address in found}
    return limits
