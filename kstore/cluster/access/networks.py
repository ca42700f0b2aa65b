"""Ranges of addresses in CIDR notation, which Kafka 4.4 allows as the host of an ACL (CidrUtils.java).

Java accepts more spellings than Python does. They count here too, because a DENY that is not understood opens a door.
"""

import re
from functools import lru_cache
from typing import TYPE_CHECKING

if TYPE_CHECKING:  # Few brokers have such ACLs, and the import delays the start.
    from ipaddress import IPv4Network, IPv6Network

NETWORKS_FROM = 32  # metadata.version 4.4-IV1

# Brackets, a zone, and leading zeros, which Java does not take for octal.
DECORATION = re.compile(r"[\[\]]|%.*|\b0+(?=\w)")


@lru_cache(maxsize=4096)
def network_of(text: str) -> IPv4Network | IPv6Network | None:
    """None if the text is no range. The bits of the address after the prefix are ignored."""
    from ipaddress import ip_network

    address, _, length = text.partition("/")
    try:
        return ip_network((DECORATION.sub("", address), int(length)), strict=False)
    except ValueError:
        return None


def is_in_network(address: str, text: str) -> bool:
    from ipaddress import ip_address

    network = network_of(text)
    return network is not None and ip_address(address) in network
