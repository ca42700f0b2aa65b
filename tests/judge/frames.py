"""The socket under the clients of tests."""

import socket
import struct
from typing import Self


class FramedConnection:
    """A blocking connection that receives frames with a length in front."""

    def __init__(self, port: int, timeout: float, source: str | None = None) -> None:
        """`source` is the client's own address."""
        self.socket = socket.create_connection(("127.0.0.1", port), timeout, (source, 0) if source else None)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)

    def receive_frame(self) -> bytes:
        (size,) = struct.unpack(">i", self._receive(4))
        return self._receive(size)

    def _receive(self, size: int) -> bytes:
        data = bytearray()
        while len(data) < size:
            part = self.socket.recv(size - len(data))
            if not part:
                raise ConnectionError(f"the server closed the connection after {len(data)} of {size} bytes")
            data += part
        return bytes(data)

    def close(self) -> None:
        self.socket.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()
