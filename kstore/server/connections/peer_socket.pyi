import socket
from collections.abc import Callable

from kstore._native.network.poller import Poller
from kstore._native.network.tls_stream import TlsStream
from kstore.client.connection import ClientConnection, Response

class PeerSocket:
    def __init__(
        self,
        sock: socket.socket,
        *,
        poller: Poller,
        tls: TlsStream | None,
        connection: ClientConnection,
        on_responses: Callable[[list[Response]], None],
        on_lost: Callable[[Exception | None], None],
    ) -> None: ...
    def write(self, frame: bytes) -> None: ...
    def abort(self) -> None: ...
    def get_extra_info(self, name: str) -> socket.socket | None: ...
