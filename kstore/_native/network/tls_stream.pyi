import socket
import ssl

from typing_extensions import Buffer

from kstore.security.libssl import SessionAddresses

SCRATCH_BYTES: int

class TlsStream:
    def __init__(
        self,
        sock: socket.socket,
        session: ssl.SSLObject,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        scratch: bytearray,
        addresses: SessionAddresses | None,
    ) -> None: ...
    @property
    def scratch(self) -> bytearray: ...
    def has_input(self) -> bool: ...
    def receive(self, buffer: Buffer, position: int, room: int) -> int: ...
    def encrypt(self, size: int) -> None: ...
    def flush(self) -> bool: ...
    def close(self) -> None: ...
