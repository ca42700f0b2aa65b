"""Connects to another broker with a socket that the poller watches, as it does those of the clients."""

import asyncio
import socket
import ssl
from collections.abc import Callable
from contextlib import suppress
from typing import TYPE_CHECKING, cast

from kstore.client.broker_client import Link, connect_in_loop
from kstore.server.connections.peer_socket import PeerSocket
from kstore.server.connections.poller import Poller

if TYPE_CHECKING:
    from kstore.server.connections.tls_stream import TlsStream

READ_BYTES = 64 * 1024


async def connect_in_poller(
    find_poller: Callable[[], Poller | None], link: Link, address: str, port: int, tls: ssl.SSLContext | None, host: str
) -> None:
    """Without a poller, the event loop watches the socket. Raises OSError, which may be an SSLError."""
    if (poller := find_poller()) is None:
        await connect_in_loop(link, address, port, tls, host)
        return
    transport, _ = await asyncio.get_running_loop().create_connection(asyncio.Protocol, address, port)
    try:
        if transport.is_closing():
            raise ConnectionResetError("the connection was closed")
        # The event loop cannot give up a socket, but the connection lives on in a duplicate.
        sock: socket.socket = transport.get_extra_info("socket").dup()
    finally:
        transport.abort()
    try:
        sock.setblocking(False)
        stream = None if tls is None else await shake_hands(sock, host, tls)
        peer = PeerSocket(
            sock,
            poller=poller,
            tls=stream,
            connection=link.connection,
            on_responses=link.end_requests,
            on_lost=link.connection_lost,
        )
    except BaseException:
        sock.close()
        raise
    link.connection_made(cast(asyncio.Transport, peer))


async def shake_hands(sock: socket.socket, host: str, tls: ssl.SSLContext) -> TlsStream:
    # Imported only with TLS.
    from kstore.security.libssl import addresses_of
    from kstore.server.connections.tls_stream import SCRATCH_BYTES, TlsStream

    loop, incoming, outgoing = asyncio.get_running_loop(), ssl.MemoryBIO(), ssl.MemoryBIO()
    session = tls.wrap_bio(incoming, outgoing, server_hostname=host)
    while True:
        try:
            session.do_handshake()
        except ssl.SSLWantReadError:
            await loop.sock_sendall(sock, outgoing.read())
            if not incoming.write(await loop.sock_recv(sock, READ_BYTES)):
                raise ConnectionResetError("the connection was closed during the TLS handshake") from None
        except ssl.SSLError:
            with suppress(OSError):
                await loop.sock_sendall(sock, outgoing.read())  # the alert with the reason
            raise
        else:
            await loop.sock_sendall(sock, outgoing.read())
            return TlsStream(sock, session, incoming, outgoing, bytearray(SCRATCH_BYTES), addresses_of(session))
