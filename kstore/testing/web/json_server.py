"""An HTTP server on loopback whose responses are JSON objects.

Requests of web pages are refused, because a browser on the same machine reaches loopback too.
"""

import json
import socketserver
import sys
from collections.abc import Callable, Mapping
from email.message import Message
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any, NamedTuple
from urllib.parse import urlsplit

from kstore.testing.settings import LOOPBACK
from kstore.testing.web.request_body import read_body

JsonResponse = tuple[HTTPStatus, Mapping[str, object]]


class HttpRequest(NamedTuple):
    route: str  # such as "POST /reset"
    headers: Message
    body: bytes


class JsonServer(socketserver.ThreadingTCPServer):
    """Not an HTTPServer, because that looks up the name of the host, which may take seconds."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, name: str, port: int, respond: Callable[[HttpRequest], JsonResponse]) -> None:
        """A ValueError of `respond` becomes status 400. Raises OSError."""
        try:
            super().__init__((LOOPBACK, port), _Handler)
        except (OSError, OverflowError) as error:
            raise OSError(f"{name} cannot listen on {LOOPBACK}:{port}: {error}") from None
        self.respond = respond
        self.url = f"http://{LOOPBACK}:{self.server_address[1]}"

    def handle_error(self, request: Any, client_address: object) -> None:
        """Prints no traceback for a client that has left."""
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)


class _Handler(BaseHTTPRequestHandler):
    server: JsonServer
    timeout = 10
    # With 1.0, a client that sends "Expect: 100-continue" before its chunks would wait in vain.
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        status, content = self._execute()
        body = json.dumps(content).encode() + b"\n"
        self.send_response(status)
        self.send_header("Content-Type", "application/json")
        self.send_header("Content-Length", str(len(body)))
        self.send_header("Connection", "close")
        self.end_headers()
        self.wfile.write(body)

    do_POST = do_GET

    def _execute(self) -> JsonResponse:
        try:
            body = read_body(self.headers, self.rfile)
            host = urlsplit(f"//{self.headers.get('Host', LOOPBACK)}").hostname
            if "Origin" in self.headers or host not in (LOOPBACK, "localhost"):
                return HTTPStatus.FORBIDDEN, {"error": "requests with an Origin or for another Host are refused"}
            return self.server.respond(HttpRequest(f"{self.command} {self.path}", self.headers, body))
        except ValueError as error:
            return HTTPStatus.BAD_REQUEST, {"error": str(error)}

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because the caller gets each error."""
