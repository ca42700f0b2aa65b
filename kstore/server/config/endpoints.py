"""Listeners: the addresses to bind and to advertise, from `listeners` and related keys.

Each listener has a name, and a protocol from `listener.security.protocol.map` (KIP-103).
"""

import re
import socket
from contextlib import suppress
from typing import NamedTuple

from kstore.errors import InvalidConfigError

PROTOCOLS = ("PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL")


class Endpoint(NamedTuple):
    listener: str
    host: str  # empty: every address
    port: int  # 0: any that is free

    def __str__(self) -> str:
        host = f"[{self.host}]" if ":" in self.host else self.host
        return f"{self.listener}://{host}:{self.port}"


def parse_endpoints(text: str) -> tuple[Endpoint, ...]:
    """Parses `NAME://host:port,...`. Raises InvalidConfigError."""
    endpoints: list[Endpoint] = []
    for part in filter(None, (part.strip() for part in text.split(","))):
        match = re.fullmatch(r"([^:/]+)://\[?([0-9a-zA-Z\-%._:]*?)\]?:([0-9]+)", part)
        if match is None or int(match[3]) > 65535:
            raise InvalidConfigError(f"{part!r} is not of the form NAME://host:port")
        endpoint = Endpoint(match[1].upper(), match[2], int(match[3]))
        if any(endpoint.listener == other.listener for other in endpoints):
            raise InvalidConfigError(f"two listeners have the name {endpoint.listener}")
        if any(endpoint.port and endpoint[1:] == other[1:] for other in endpoints):
            raise InvalidConfigError(f"two listeners have the address {endpoint.host}:{endpoint.port}")
        endpoints.append(endpoint)
    return tuple(endpoints)


def parse_protocol_map(text: str) -> dict[str, str]:
    """Parses `NAME:PROTOCOL,...`. Raises InvalidConfigError."""
    protocols: dict[str, str] = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        listener, _, protocol = (word.strip().upper() for word in part.partition(":"))
        if not listener or protocol not in PROTOCOLS:
            raise InvalidConfigError(f"{part!r} is not of the form NAME:PROTOCOL with {', '.join(PROTOCOLS)}")
        protocols[listener] = protocol
    return protocols


def canonical_address(host: str) -> str | None:
    """The standard spelling of an IP address, without brackets. `host` may have them. None if it is a name."""
    for family in (socket.AF_INET, socket.AF_INET6):
        with suppress(OSError, ValueError):
            return socket.inet_ntop(family, socket.inet_pton(family, host.strip("[]")))
    return None


def parse_ip_overrides(text: str) -> dict[str, int]:
    """`host:connections,...` as address or name -> connections. Raises InvalidConfigError."""
    limits: dict[str, int] = {}
    for part in filter(None, (part.strip() for part in text.split(","))):
        host, separator, count = part.rpartition(":")
        if not separator or not host or not re.fullmatch(r"[0-9]+", count.strip()):
            raise InvalidConfigError(f"{part!r} is not of the form host:connections")
        limits[canonical_address(host.strip()) or host.strip()] = int(count)
    return limits
