"""Listening sockets for a host of `listeners`: one for each of its addresses, all with the same port.

`0.0.0.0`, `[::]` and an empty host mean all addresses of both families, as with Java's sockets
(NET_InetAddressToSockaddr in the JDK). `localhost` is 127.0.0.1 and ::1, whatever the hosts file contains. An address
that the machine does not have is skipped if there is another one. If another process has the port in one family, that
family is skipped with a warning.
"""

import errno
import logging
import socket
from collections.abc import Callable, Collection
from contextlib import suppress
from typing import NamedTuple

log = logging.getLogger(__name__)

LOCALHOST = "localhost"
EVERY_IPV4, EVERY_IPV6 = "0.0.0.0", "::"
WILDCARDS = ("", EVERY_IPV4, EVERY_IPV6)

# The machine has no such address, or no IPv6 at all.
NOT_HERE = (errno.EADDRNOTAVAIL, errno.EAFNOSUPPORT)
# Attempts to find a port that is free at all addresses, for port 0.
PORT_TRIES = 20

# Sets options of a socket before it is bound.
type Prepare = "Callable[[socket.socket], None] | None"


class Address(NamedTuple):
    host: str
    scope: int = 0  # of a link-local IPv6 address
    serves_both: bool = False  # an IPv6 socket that takes IPv4 clients as well

    @property
    def is_ipv6(self) -> bool:
        return ":" in self.host


def listening_sockets(
    host: str, port: int, *, prepare: Prepare = None, other_hosts: Collection[str] = ()
) -> list[socket.socket]:
    """Bound sockets that do not listen yet; with port 0 all have the same free one. `prepare` sets further options.

    `other_hosts` are those of other listeners on the same port: a wildcard then is every address of its own family
    only, and a name leaves them their IPv6 addresses. Raises OSError.
    """
    if host in WILDCARDS and not (other_hosts and host):
        return _every_address(host, port, prepare)
    addresses = addresses_of(host)
    if EVERY_IPV6 in other_hosts:
        other_hosts = [each.host for each in addresses]
    addresses = [each for each in addresses if not each.is_ipv6 or each.host not in other_hosts] or addresses
    for _ in range(PORT_TRIES - 1):
        try:
            return _bind_all(addresses, port, prepare)
        except OSError as error:
            if port or error.errno != errno.EADDRINUSE:
                raise
    return _bind_all(addresses, port, prepare)


def _every_address(host: str, port: int, prepare: Prepare) -> list[socket.socket]:
    if socket.has_dualstack_ipv6():
        try:
            return [_bind(Address(EVERY_IPV6, serves_both=True), port, prepare)]
        except OSError as error:
            if error.errno == errno.EADDRINUSE and host:
                one_family = _bind(Address(host), port, prepare)
                log.warning("port %d is in use at other addresses: only %s is served", port, host)
                return [one_family]
            if error.errno not in NOT_HERE:
                raise
    return [_bind(Address(EVERY_IPV4), port, prepare)]


def addresses_of(host: str) -> list[Address]:
    """The addresses of a name, IPv4 first, or the address itself. Raises OSError."""
    if host.lower() == LOCALHOST:
        return [Address("127.0.0.1"), Address("::1")]
    with suppress(OSError, ValueError):  # getaddrinfo would import the codec for international names
        return [Address(socket.inet_ntoa(socket.inet_pton(socket.AF_INET, host)))]
    try:
        found = socket.getaddrinfo(host, None, type=socket.SOCK_STREAM, flags=socket.AI_PASSIVE)
    except UnicodeError:
        raise OSError(errno.EINVAL, f"{host!r} is not the name of a host") from None
    addresses = []
    for family, _, _, _, address in found:
        if family == socket.AF_INET:
            addresses.append(Address(str(address[0])))
        elif family == socket.AF_INET6:
            addresses.append(Address(str(address[0]).partition("%")[0], int(address[3])))  # type: ignore[misc]
    return sorted(dict.fromkeys(addresses), key=lambda address: address.is_ipv6)


def _bind_all(addresses: list[Address], port: int, prepare: Prepare) -> list[socket.socket]:
    bound: list[socket.socket] = []
    missing: OSError | None = None
    is_port_given = port != 0
    try:
        for address in addresses:
            try:
                bound.append(_bind(address, port, prepare))
            except OSError as error:
                if error.errno == errno.EADDRINUSE and is_port_given and address.is_ipv6 and bound:
                    served = ", ".join(each.getsockname()[0] for each in bound)
                    log.warning("port %d is in use at %s: only %s is served", port, address.host, served)
                    continue
                if error.errno not in NOT_HERE:
                    where = f"{address.host}: " if len(addresses) > 1 else ""
                    raise OSError(error.errno, f"{where}{error.strerror}") from error
                missing = error
                continue
            port = bound[0].getsockname()[1]
        if not bound and missing is not None:
            raise missing
    except BaseException:
        for each in bound:
            each.close()
        raise
    return bound


def _bind(address: Address, port: int, prepare: Prepare) -> socket.socket:
    family = socket.AF_INET6 if address.is_ipv6 else socket.AF_INET
    listening = socket.socket(family, socket.SOCK_STREAM)
    try:
        listening.setblocking(False)
        listening.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        if address.is_ipv6:
            listening.setsockopt(socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, int(not address.serves_both))
        if prepare is not None:
            prepare(listening)
        listening.bind((address.host, port, 0, address.scope) if address.is_ipv6 else (address.host, port))
    except BaseException:
        listening.close()
        raise
    return listening
