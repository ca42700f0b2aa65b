import socket
import ssl

from kstore._native.network.frame_buffer import EncryptedStream
from kstore.security.libssl import SessionAddresses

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
