"""The health check of the image: exit status 0 if the container's broker responds on a listener.

It needs no port of its own and no login, because a broker responds to ApiVersions before the login.
"""

import os
import socket
import sys
from contextlib import suppress
from pathlib import Path

from kstore.cli.clients.broker_connection import Address, BrokerConnection
from kstore.cli.terminal.errors import CommandError
from kstore.errors import ConfigError
from kstore.server.config.server_config import ServerConfig
from kstore.server.main import load_config, new_parser

TIMEOUT_S = 5
PREFERRED = ("PLAINTEXT", "SASL_PLAINTEXT", "SASL_SSL", "SSL")
LOOPBACK = {"": "127.0.0.1", "0.0.0.0": "127.0.0.1", "::": "::1"}


def running_config() -> ServerConfig:
    """The configuration of the broker's process, because a script may have given it other variables and options."""
    for pid in sorted(int(name) for name in os.listdir("/proc") if name.isdigit()):
        with suppress(FileNotFoundError, ProcessLookupError):  # the process has ended
            if (arguments := server_arguments(_words(f"/proc/{pid}/cmdline"))) is not None:
                environment = dict(word.partition("=")[::2] for word in _words(f"/proc/{pid}/environ"))
                os.chdir(f"/proc/{pid}/cwd")
                return load_config(new_parser().parse_args(arguments), environment)
    raise CommandError("no kstore-server runs in this container")


def server_arguments(command: list[str]) -> list[str] | None:
    """None for another program. An emulator such as QEMU or Rosetta puts its own words before those of Python."""
    names = [os.path.basename(word) for word in command]
    position = names.index("kstore-server") if "kstore-server" in names else 0
    return command[position + 1 :] if any(name.startswith("python") for name in names[:position]) else None


def _words(path: str) -> list[str]:
    return os.fsdecode(Path(path).read_bytes()).split("\0")[:-1]


def probe(config: ServerConfig) -> None:
    """Raises OSError, CommandError."""
    endpoint = min(config.listeners, key=lambda each: PREFERRED.index(config.protocols[each.listener]))
    address = Address(LOOPBACK.get(endpoint.host, endpoint.host), endpoint.port)
    if config.protocols[endpoint.listener].endswith("SSL"):
        _wait_for_accept(address)
    else:
        BrokerConnection(address, TIMEOUT_S).close()


def _wait_for_accept(address: Address) -> None:
    """Sends nothing, and waits until the broker closes its side. A handshake may count as a failed authentication."""
    with socket.create_connection(address, TIMEOUT_S) as connection:
        connection.shutdown(socket.SHUT_WR)
        connection.recv(1)


def main() -> int:
    try:
        probe(running_config())
    except (CommandError, ConfigError, OSError) as error:
        print(f"not healthy: {error}")
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
