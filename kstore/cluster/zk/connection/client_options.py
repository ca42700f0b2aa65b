"""KazooClient's options for connecting, TLS and the login."""

import importlib.util
import socket
from typing import Any

from kazoo.handlers.threading import SequentialThreadingHandler

from kstore.cluster.zk.connection.members import Members
from kstore.cluster.zk.connection.tls_context import tls_context
from kstore.cluster.zk.security import Security, Tls
from kstore.errors import ConfigError
from kstore.extras import how_to_install

# The system repeats an unanswered SYN after one second.
CONNECT_TIMEOUT_S = 2.0


class MemberHandler(SequentialThreadingHandler):  # type: ignore[misc]
    """Gives each server a part of the time, because kazoo would wait a whole session for a silent one.

    It uses our TLS context, because kazoo's always trusts the system's authorities too.
    """

    def __init__(self, members: Members, tls: Tls | None, timeout_s: float) -> None:
        super().__init__()
        self._members = members
        self._tls = tls
        self._part_s = timeout_s / 4

    def create_connection(self, address: tuple[str, int], **_options: object) -> socket.socket:
        plain: socket.socket = super().create_connection(address, timeout=min(CONNECT_TIMEOUT_S, self._part_s))
        plain.settimeout(max(CONNECT_TIMEOUT_S, self._part_s))
        if self._tls is None:
            return plain
        with plain:
            return tls_context(self._tls).wrap_socket(plain, server_hostname=self._members.name_of(address))


def client_options(security: Security, members: Members, timeout_s: float) -> dict[str, Any]:
    """Raises ConfigError if the library for the login is not installed."""
    tls, login = security.tls, security.login
    options: dict[str, Any] = {"use_ssl": tls is not None, "handler": MemberHandler(members, tls, timeout_s)}
    if login is not None:
        if importlib.util.find_spec("puresasl") is None:
            cure = how_to_install("sasl", "pure-sasl")
            raise ConfigError(f"a login with ZooKeeper needs pure-sasl: {cure}")
        options["sasl_options"] = {"mechanism": "DIGEST-MD5", "username": login.username, "password": login.password}
    return options
