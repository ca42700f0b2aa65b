"""Reads the key set of an OAuth provider, with limits on size and time. It blocks, so a thread runs it.

Redirects are not followed, because only the configured address is trusted.
"""

import socket
import ssl
import threading
import time
from contextlib import closing, suppress
from http import HTTPStatus
from http.client import HTTPConnection, HTTPException, HTTPSConnection
from urllib.parse import SplitResult, unquote

MAX_BYTES = 1024 * 1024
TIMEOUT_S = 10


def download(url: SplitResult, tls: ssl.SSLContext | None) -> bytes:
    """`tls` is for an address with https. Raises OSError, ValueError."""
    if url.scheme == "file":
        with open(unquote(url.path), "rb") as file:
            document = file.read(MAX_BYTES + 1)
    else:
        try:
            document = _get_in_time(url, tls)
        except HTTPException as error:
            raise OSError(f"HTTP failed: {error!r:.200}") from None
    if len(document) > MAX_BYTES:
        raise ValueError(f"the content has more than {MAX_BYTES} bytes")
    return document


def _get_in_time(url: SplitResult, tls: ssl.SSLContext | None) -> bytes:
    deadline = time.monotonic() + TIMEOUT_S
    connection = HTTPSConnection(url.netloc, context=tls) if url.scheme == "https" else HTTPConnection(url.netloc)
    connection.timeout = TIMEOUT_S
    with closing(connection):
        connection.connect()
        # The timeout of the socket is not enough, because each received byte renews it.
        timer = threading.Timer(deadline - time.monotonic(), _interrupt, [connection.sock])
        timer.start()
        try:
            return _get(connection, url)
        finally:
            timer.cancel()
            if time.monotonic() >= deadline:
                raise TimeoutError(f"the download took more than {TIMEOUT_S} s")


def _get(connection: HTTPConnection, url: SplitResult) -> bytes:
    target = (url.path or "/") + (f"?{url.query}" if url.query else "")
    connection.request("GET", target, headers={"User-Agent": "kstore"})
    with connection.getresponse() as response:
        if response.status != HTTPStatus.OK:
            location = response.getheader("Location")
            raise OSError(f"HTTP status {response.status}" + (f", moved to {location!r:.200}" if location else ""))
        return response.read(MAX_BYTES + 1)


def _interrupt(connected: socket.socket) -> None:
    with suppress(OSError):
        # The method of SSLSocket would also take the TLS state away from the reading thread.
        socket.socket.shutdown(connected, socket.SHUT_RDWR)
