import socket
import ssl

from kstore.security.libssl import SessionAddresses
from kstore.server.connections.frame_buffer import EncryptedStream

SCRATCH_BYTES: int

class TlsStream(EncryptedStream):
    def __init__(
        self,
        sock: socket.socket,
        session: ssl.SSLObject,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
        scratch: bytearray,
        addresses: SessionAddresses | None,
    ) -> None: ...
    def close(self) -> None: ...
