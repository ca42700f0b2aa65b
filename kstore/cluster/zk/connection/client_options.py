"""KazooClient's options for TLS and the login."""

import importlib.util
import socket
from typing import Any

from kazoo.handlers.threading import SequentialThreadingHandler

from kstore.cluster.zk.connection.tls_context import tls_context
from kstore.cluster.zk.security import Security, Tls
from kstore.errors import ConfigError
from kstore.extras import how_to_install


class TlsHandler(SequentialThreadingHandler):  # type: ignore[misc]
    """Connects with our TLS context, because kazoo's always trusts the system's authorities too."""

    def __init__(self, tls: Tls) -> None:
        super().__init__()
        self._tls = tls

    def create_connection(
        self, address: tuple[str, int], hostname: str | None = None, timeout: float | None = None, **_files: object
    ) -> socket.socket:
        context = tls_context(self._tls)
        with super().create_connection(address, timeout=timeout) as plain:
            return context.wrap_socket(plain, server_hostname=hostname or address[0])


def client_options(security: Security) -> dict[str, Any]:
    """Raises ConfigError if the library for the login is not installed."""
    options: dict[str, Any] = {}
    tls, login = security.tls, security.login
    if tls is not None:
        options |= {"use_ssl": True, "handler": TlsHandler(tls)}
    if login is not None:
        if importlib.util.find_spec("puresasl") is None:
            cure = how_to_install("sasl", "pure-sasl")
            raise ConfigError(f"a login with ZooKeeper needs pure-sasl: {cure}")
        options["sasl_options"] = {"mechanism": "DIGEST-MD5", "username": login.username, "password": login.password}
    return options
