"""The value of `zookeeper.connect`, and why no ZooKeeper server responds.

kazoo does not report the reason, so each server is tried once more.
"""

import re
import socket

from kstore.cluster.zk.connection.tls_context import tls_context
from kstore.cluster.zk.security import Tls
from kstore.errors import InvalidConfigError

DEFAULT_PORT = 2181
# [IPv6]:port, or name:port; the port may be missing.
MEMBER = re.compile(r"(?:\[([0-9a-zA-Z:.%]+)\]|([\w-]+(?:\.[\w-]+)*\.?))(?::([0-9]*))?")
TRY_S = 2.0


def addresses(connect: str) -> list[tuple[str, int]]:
    """The servers in `zookeeper.connect`, without the chroot. Raises InvalidConfigError.

    Empty entries are skipped (ConnectStringParser.java).
    """
    members, _, chroot = connect.partition("/")
    if chroot.startswith("/"):
        raise InvalidConfigError(f"{connect!r} is a URL; write HOST:PORT,HOST:PORT/CHROOT")
    found = []
    for text in filter(None, (text.strip() for text in members.split(","))):
        match = MEMBER.fullmatch(text)
        port = int(match[3] or DEFAULT_PORT) if match else 0
        if match is None or not 0 < port < 65536:
            raise InvalidConfigError(f"{text!r} is not HOST:PORT")
        found.append((match[1] or match[2], port))
    if not found:
        raise InvalidConfigError(f"{connect!r} has no ZooKeeper server")
    return found


def chroot_warning(connect: str) -> str | None:
    """A warning if the chroot seems to contain more servers.

    ZooKeeper treats them as part of the chroot (ConnectStringParser.java), and a running cluster may use that chroot.
    """
    _, slash, chroot = connect.partition("/")
    if not re.search(r",.*:[0-9]+", chroot):
        return None
    return f"the chroot is {slash + chroot!r}; to list more servers, write HOST:PORT,HOST:PORT/CHROOT"


def normalize(connect: str) -> str:
    """`zookeeper.connect` in the format that kazoo reads. Raises InvalidConfigError."""
    members = ",".join(f"[{host}]:{port}" if ":" in host else f"{host}:{port}" for host, port in addresses(connect))
    _, slash, chroot = connect.partition("/")
    return members + slash + chroot


def explain_failure(connect: str, tls: Tls | None) -> str:
    """The state of each server. A server may have recovered in the meantime."""
    return "; ".join(f"{host}:{port} {_diagnose(host, port, tls)}" for host, port in addresses(connect))


def _diagnose(host: str, port: int, tls: Tls | None) -> str:
    try:
        with socket.create_connection((host, port), TRY_S) as connection:
            if tls is None:
                return "accepts connections, but no session starts"
            with tls_context(tls).wrap_socket(connection, server_hostname=host) as encrypted:
                # Try a short read, because with TLS 1.3 a server that requires a certificate closes the connection only
                # after the handshake.
                encrypted.settimeout(0.5)
                encrypted.recv(1)
                return "closed the connection after the TLS handshake"
    except TimeoutError:
        return "accepts connections, but no session starts" if tls else "does not respond"
    except OSError as error:
        return str(error.strerror or error)


def check_files(tls: Tls) -> str | None:
    """The first error in the TLS files, or None."""
    for name in (tls.keystore, tls.truststore):
        if name is not None:
            try:
                open(name).close()
            except OSError as error:
                return f"{name}: {error.strerror}"
    try:
        tls_context(tls)
    except (OSError, ValueError) as error:
        return f"{tls.keystore or tls.truststore}: {error}"
    return None
