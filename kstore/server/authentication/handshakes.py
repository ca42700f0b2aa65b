"""The TLS handshakes of new clients, with limits on their number and size.

The event loop moves the bytes. Threads do the computation, because a signature takes milliseconds. So a slow client
holds no thread, and a silent one holds no memory of OpenSSL.
"""

import asyncio
import socket
import ssl
from contextlib import suppress
from typing import NamedTuple

from kstore._native.system.build import NO_SIGNAL
from kstore.security.libssl import addresses_of
from kstore.server.authentication.places import Place
from kstore.server.connections.tls_stream import SCRATCH_BYTES, TlsStream
from kstore.server.lazy_threads import LazyThreads

THREADS = 2
MAX_RECEIVED_BYTES = 64 * 1024
READ_BYTES = 4096
# A handshake takes two to five reads. Later steps count as the client's delay, so single bytes cannot hold a place.
MAX_EXCUSED_STEPS = 8
# The first byte of a handshake record, and of a hello in the format of SSL 2.
HELLO_STARTS = (b"\x16", b"\x80")


class HandshakeError(OSError):
    """A refusal that is not OpenSSL's."""


class Established(NamedTuple):
    stream: TlsStream
    certificate: bytes | None  # the client's, verified


class _Step(NamedTuple):
    is_complete: bool = False
    error: ssl.SSLError | None = None


class Handshakes:
    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self._loop = loop
        self._threads = LazyThreads("tls-handshake", THREADS)
        self._scratch = bytearray(SCRATCH_BYTES)

    async def accept(
        self, client: socket.socket, context: ssl.SSLContext, place: Place, deadline: float
    ) -> Established | None:
        """Performs the server's side of a handshake.

        None if the client leaves without a byte, as a health check does. Raises OSError, also TimeoutError.
        """
        async with asyncio.timeout_at(deadline) as timeout:
            hello = b""
            with suppress(ConnectionError):
                hello = await self._loop.sock_recv(client, READ_BYTES)
            if not hello:
                return None
            place.evict = lambda: None if timeout.expired() else timeout.reschedule(0)
            await place.take()
            try:
                return await self._exchange(client, context, place, hello)
            except ssl.SSLError:
                if not hello.startswith(HELLO_STARTS):
                    raise HandshakeError("the client does not use TLS; check its security.protocol") from None
                raise

    def close(self) -> None:
        self._threads.close()

    async def _exchange(self, client: socket.socket, context: ssl.SSLContext, place: Place, data: bytes) -> Established:
        incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        session = context.wrap_bio(incoming, outgoing, server_side=True)
        received = steps = 0
        while data:
            received += incoming.write(data)
            if received > MAX_RECEIVED_BYTES:
                raise HandshakeError(f"the handshake has more than {MAX_RECEIVED_BYTES} bytes")
            steps += 1
            place.is_computing = steps <= MAX_EXCUSED_STEPS
            step = await self._loop.run_in_executor(self._threads, _advance, session)
            place.is_computing = False
            if step.error is not None:
                with suppress(OSError):
                    client.send(outgoing.read(), NO_SIGNAL)  # the alert with the reason
                # Free OpenSSL's memory now. The error refers to this frame, which would keep it until a garbage
                # collection.
                del session
                raise step.error
            if outgoing.pending:
                await self._loop.sock_sendall(client, outgoing.read())
            if step.is_complete:
                stream = TlsStream(client, session, incoming, outgoing, self._scratch, addresses_of(session))
                return Established(stream, session.getpeercert(binary_form=True))
            data = await self._loop.sock_recv(client, READ_BYTES)
        raise HandshakeError("the client closed the connection")


def _advance(session: ssl.SSLObject) -> _Step:
    try:
        session.do_handshake()
    except ssl.SSLWantReadError:
        return _Step()
    except ssl.SSLError as error:
        return _Step(error=error.with_traceback(None))
    return _Step(is_complete=True)
