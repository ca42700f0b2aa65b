"""The keys that make a node a broker under KRaft controllers, or a broker that is its own controller."""

from collections.abc import Callable, Sequence
from typing import NamedTuple

from kstore.common.config_def import KeyValue
from kstore.errors import InvalidConfigError
from kstore.server.config.endpoints import parse_endpoints, parse_protocol_map

VOTERS = "controller.quorum.voters"
BOOTSTRAP = "controller.quorum.bootstrap.servers"
LISTENER_NAMES = "controller.listener.names"
PROTOCOL_MAP = "listener.security.protocol.map"
NO_RAFT = "kstore cannot be a controller for other nodes: see docs/cluster/setup.md, and examples/compose-cluster.yaml"

type Fault = Callable[[str, str], None]


class ControllerAddress(NamedTuple):
    host: str
    port: int

    def __str__(self) -> str:
        return f"[{self.host}]:{self.port}" if ":" in self.host else f"{self.host}:{self.port}"


class Controllers(NamedTuple):
    """`addresses` are only the first ones to ask. `voters` is empty for a dynamic quorum (KIP-853)."""

    addresses: tuple[ControllerAddress, ...]
    voters: dict[int, ControllerAddress]
    listener: str
    protocol: str


def read_controllers(
    value: Callable[[str], KeyValue], node_id: int, fault: Fault, *, has_map: bool
) -> Controllers | None:
    """The controllers of a node with `process.roles=broker`, else None. `has_map` is true if PROTOCOL_MAP is set."""
    roles, voters, servers = value("process.roles"), value(VOTERS), value(BOOTSTRAP)
    if roles and "broker" not in roles:
        fault("process.roles", f"write broker, or broker,controller for a standalone node; {NO_RAFT}")
    if roles != ["broker"]:
        _check_own_quorum(voters, servers, node_id, fault)
        return None
    if node_id < 0:
        fault("node.id", "a broker under KRaft controllers needs an id")
    by_id = _parse_voters(voters, node_id, fault)
    addresses = [address for text in servers if (address := _parse_address(BOOTSTRAP, text, fault))]
    if not voters and not servers:
        fault("process.roles", f"a broker needs {BOOTSTRAP} or {VOTERS}; write broker,controller for a standalone node")
    listener = (value(LISTENER_NAMES) or "").split(",")[0].strip().upper()
    if not listener:
        fault(LISTENER_NAMES, "a broker needs the name of the controllers' listener, such as CONTROLLER")
    try:
        protocol = parse_protocol_map(value(PROTOCOL_MAP)).get(listener)
    except InvalidConfigError:
        protocol = "PLAINTEXT"  # the check of the listeners reports it
    if protocol is None and has_map and listener:
        fault(LISTENER_NAMES, f"{listener} is not in {PROTOCOL_MAP}")
    return Controllers((*addresses, *by_id.values()), by_id, listener, protocol or "PLAINTEXT")


def _check_own_quorum(voters: Sequence[str], servers: Sequence[str], node_id: int, fault: Fault) -> None:
    if len(voters) > 1:
        fault(VOTERS, f"names {len(voters)} voters, and process.roles is not broker alone; {NO_RAFT}")
    elif voters and voters[0].partition("@")[0] != str(node_id):
        fault(VOTERS, f"{voters[0]!r} is not of the form {node_id}@host:port")
    if len(servers) > 1:
        fault(BOOTSTRAP, f"names {len(servers)} servers, and process.roles is not broker alone; {NO_RAFT}")


def _parse_voters(voters: Sequence[str], node_id: int, fault: Fault) -> dict[int, ControllerAddress]:
    by_id = {}
    for text in voters:
        number, at, rest = text.partition("@")
        if not (at and number.isascii() and number.isdecimal()):
            fault(VOTERS, f"{text!r} is not of the form id@host:port")
        elif int(number) == node_id:
            fault(VOTERS, f"{text!r} has the id of this broker; a controller needs another one")
        elif address := _parse_address(VOTERS, rest, fault):
            by_id[int(number)] = address
    return by_id


def _parse_address(key: str, text: str, fault: Fault) -> ControllerAddress | None:
    try:
        (endpoint,) = parse_endpoints(f"CONTROLLER://{text}")
        if endpoint.host and endpoint.port:
            return ControllerAddress(endpoint.host, endpoint.port)
    except InvalidConfigError:
        pass
    fault(key, f"{text!r} is not of the form host:port")
    return None
