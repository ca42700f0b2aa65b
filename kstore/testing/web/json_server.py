"""An HTTP server on loopback whose responses are JSON objects.

Requests of web pages are refused, because a browser on the same machine reaches loopback too.
"""

import json
import socket
from collections.abc import Callable, Mapping
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlsplit

from werkzeug import Request, Response
from werkzeug.datastructures import Headers
from werkzeug.exceptions import ClientDisconnected, RequestEntityTooLarge
from werkzeug.serving import BaseWSGIServer, WSGIRequestHandler, make_server

from kstore.testing.settings import LOOPBACK

MAX_BODY_BYTES = 64 * 1024
TOO_LARGE = f"a body may have at most {MAX_BODY_BYTES} bytes"

type JsonResponse = tuple[HTTPStatus, Mapping[str, object]]


class HttpRequest(NamedTuple):
    route: str  # such as "POST /reset"
    headers: Headers
    body: bytes


type Responder = Callable[[HttpRequest], JsonResponse]


def json_server(listener: socket.socket, respond: Responder) -> BaseWSGIServer:
    """A server on a copy of `listener`. A ValueError of `respond` becomes status 400.

    A server that bound its own socket would look up the name of the host, which may take seconds.
    """

    @Request.application
    def application(request: Request) -> Response:
        status, content = _execute(request, respond)
        return Response(json.dumps(content) + "\n", status, content_type="application/json")

    return make_server(LOOPBACK, 0, application, threaded=True, request_handler=_Handler, fd=listener.fileno())


def _execute(request: Request, respond: Responder) -> JsonResponse:
    try:
        body = _read_body(request)
        host = urlsplit(f"//{request.headers.get('Host', LOOPBACK)}").hostname
        if "Origin" in request.headers or host not in (LOOPBACK, "localhost"):
            return HTTPStatus.FORBIDDEN, {"error": "requests with an Origin or for another Host are refused"}
        return respond(HttpRequest(f"{request.method} {request.environ['RAW_URI']}", request.headers, body))
    except ValueError as error:
        return HTTPStatus.BAD_REQUEST, {"error": str(error)}


def _read_body(request: Request) -> bytes:
    """Raises ValueError where werkzeug would return only a part of the body."""
    if (encoding := request.headers.get("Transfer-Encoding", "chunked")).strip().lower() != "chunked":
        raise ValueError(f"the Transfer-Encoding is {encoding!r}, not chunked")
    request.max_content_length = MAX_BODY_BYTES + 1
    try:
        body = request.get_data()
    except RequestEntityTooLarge:
        raise ValueError(TOO_LARGE) from None
    except ClientDisconnected:
        raise ValueError("the body is incomplete, or its chunks are invalid") from None
    if len(body) > MAX_BODY_BYTES:
        raise ValueError(TOO_LARGE)
    return body


class _Handler(WSGIRequestHandler):
    timeout = 10

    def handle_expect_100(self) -> bool:
        """Sends nothing, because werkzeug sends "100 Continue" too."""
        return True

    def log(self, type: str, message: str, *args: object) -> None:
        """Logs nothing, because the caller gets each error."""
