import socket
from collections.abc import Callable

from kstore.client.connection import ClientConnection, Response
from kstore.server.connections.poller import Poller
from kstore.server.connections.tls_stream import TlsStream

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
