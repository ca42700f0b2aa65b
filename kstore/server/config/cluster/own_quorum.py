"""Finds a combined node whose only bootstrap server is another node (KIP-853).

Kafka would join that node's quorum. kstore would be a separate broker with the same cluster id, and clients would write
to any one of several logs. An address that is not of this machine proves nothing alone, because it may be that of a
service or a NAT in front of this node.
"""

import re
import socket
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache

from kstore.common.config_def import KeyValue
from kstore.errors import InvalidConfigError
from kstore.server.config.cluster.controllers import BOOTSTRAP, LISTENER_NAMES, NO_RAFT, VOTERS, Fault
from kstore.server.config.endpoints import Endpoint, parse_endpoints

WILDCARDS = ("", "0.0.0.0", "::")


def check_bootstrap_server(value: Callable[[str], KeyValue], fault: Fault, warn: Callable[[str], None]) -> None:
    """For a standalone broker."""
    if len(value(BOOTSTRAP)) != 1 or value(VOTERS):
        return
    (text,) = value(BOOTSTRAP)
    names = (value(LISTENER_NAMES) or "").upper().replace(" ", "").split(",")
    is_own = None
    with suppress(InvalidConfigError):
        (server,) = parse_endpoints(f"CONTROLLER://{text}")
        own = [each for key in ("listeners", "advertised.listeners") for each in parse_endpoints(value(key) or "")]
        is_own = _is_own(server, own, [each for each in own if each.listener in names])
    cure = f"leave the key out for a standalone broker. {NO_RAFT}"
    if is_own is None:
        warn(f"{BOOTSTRAP}: {text} may be another node, and this one will not join it; {cure}")
    elif not is_own:
        fault(BOOTSTRAP, f"{text} is another node, and this one would not join it; {cure}")


def is_this_machine(host: str) -> bool:
    return any(address.startswith("127.") or address == "::1" or _is_local(address) for address in _addresses(host))


def _is_own(server: Endpoint, own: Sequence[Endpoint], of_controller: Sequence[Endpoint]) -> bool | None:
    """None if there is no proof either way."""
    host = server.host.lower()
    hosts = {each.host.lower() for each in own}.difference(WILDCARDS) | {socket.gethostname().lower()}
    if host not in hosts and not any(map(_is_local, _addresses(host))):
        if host.replace(".", "").isdecimal():  # The next address may be that of a service.
            hosts = {each.host for each in of_controller}
        return False if any(_is_sibling(host, each) for each in hosts) else None
    at_port = [each.host.lower() for each in of_controller if each.port == server.port]
    if any(each in (host, *WILDCARDS) or _addresses(each) & _addresses(host) for each in at_port):
        return True
    if not of_controller or not all(_is_sibling(host, each) for each in at_port):
        return None
    return False


def _is_sibling(host: str, other: str) -> bool:
    """True for names such as kafka-1 and kafka-2.example, and for IPv4 addresses that differ only at the end."""
    if host.replace(".", "").isdecimal():
        return host != other and host.rpartition(".")[0] == other.rpartition(".")[0]
    first, second = host.partition(".")[0], other.partition(".")[0]
    return first != second and re.split(r"\d+", first) == re.split(r"\d+", second)


@cache
def _addresses(host: str) -> frozenset[str]:
    """Looked up once, because a name server may answer late."""
    try:
        return frozenset(str(address[0]) for *_, address in socket.getaddrinfo(host, None))
    except OSError, UnicodeError:
        return frozenset()


def _is_local(address: str) -> bool:
    with suppress(OSError), socket.socket(socket.AF_INET6 if ":" in address else socket.AF_INET) as probe:
        probe.bind((address, 0))
        return True
    return False
