"""The port of an HTTP server. Clients can connect to it before the server is loaded."""

import socket

from kstore.testing.settings import LOOPBACK


def listen(name: str, port: int) -> socket.socket:
    """Raises OSError with the `name` of the server."""
    try:
        return socket.create_server((LOOPBACK, port))
    except (OSError, OverflowError) as error:
        raise OSError(f"{name} cannot listen on {LOOPBACK}:{port}: {error}") from None


def url_of(listener: socket.socket) -> str:
    return f"http://{LOOPBACK}:{listener.getsockname()[1]}"
