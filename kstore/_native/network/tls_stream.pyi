"""The encrypted bytes of one connection after its handshake."""

import socket
import ssl

SCRATCH_BYTES: int

class TlsStream:
    def __init__(
        self,
        sock: socket.socket,
        session: ssl.SSLObject,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        scratch: bytearray,
    ) -> None:
        """Creates the stream. The streams of one thread share `scratch`, which should have SCRATCH_BYTES."""

    @property
    def scratch(self) -> bytearray: ...
    def has_input(self) -> bool:
        """True if `receive` has work even if the socket is not readable."""

    def receive(self, buffer: bytearray, position: int, room: int) -> int:
        """Decrypts up to `room` bytes into `buffer`. Returns their number, or -1 at the end of the stream.

        Raises OSError if the socket fails, and for an invalid record when all bytes before it were returned.
        """

    def encrypt(self, size: int) -> None:
        """Encrypts the first `size` bytes of `scratch` for the next `flush`. Raises OSError."""

    def flush(self) -> bool:
        """Sends the encrypted bytes. False if the socket would block. Raises OSError."""

    def close(self) -> None:
        """Sends close_notify if the socket takes it at once. The socket stays open."""
