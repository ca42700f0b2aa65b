"""`--metrics-port`: an HTTP server in its own thread for /metrics, /healthz, /readyz and /syncedz.

It starts before the first log is loaded, so that monitoring can tell a recovering broker from a dead one: /healthz is
200 while the process works, /readyz once it accepts requests, and /syncedz once it has also caught up. The event loop
owns the counters, and writes the page in slices. This thread only compresses and sends it, because Python in a thread
would slow each system call of the loop.
"""

import asyncio
import concurrent.futures
import contextlib
import logging
import socket
import socketserver
import sys
import threading
import time
import zlib
from collections.abc import Callable, Iterable, Iterator
from urllib.parse import parse_qs
from wsgiref.simple_server import WSGIRequestHandler, WSGIServer
from wsgiref.types import StartResponse, WSGIApplication, WSGIEnvironment

from prometheus_client import CollectorRegistry, ProcessCollector
from prometheus_client.core import GaugeMetricFamily, Metric
from prometheus_client.exposition import choose_encoder, gzip_accepted, make_wsgi_app

from kstore.common.steps import Steps, finish
from kstore.log.dirs.parallel import run_all
from kstore.server.metrics.page import Encoder, size_of_series, write_page
from kstore.server.network.binding import listening_sockets
from kstore.server.time_slices import in_slices

log = logging.getLogger(__name__)

# A loop that is busy for longer than this counts as dead.
PATIENCE_S = 10
# Timeout of a connection, because an incomplete request holds a thread.
CLIENT_TIMEOUT_S = 30
# Maximum number of simultaneous clients. Further ones are refused.
MAX_CLIENTS = 16
# Metrics are cached for this long, because gathering them takes time on the event loop.
FRESH_S = 1.0
# The higher levels take longer than gathering the page.
GZIP_LEVEL = 1
GZIP_WINDOW_BITS = 31  # with a gzip header
# A page above this size is cached only while it is being sent. Other scrapes then share it, which takes no memory.
LARGE_PAGE_BYTES = 4 * 1024 * 1024
SENT_BYTES = 32 * 1024

type Gather = Callable[[], Iterable[Metric | None]]
# As socketserver declares it. A TCP server always has a socket.
type ServerRequest = socket.socket | tuple[bytes, socket.socket]


class _Server(socketserver.ThreadingMixIn, WSGIServer):
    """Serves one address; `free` counts the clients of all addresses."""

    daemon_threads = True
    block_on_close = False

    def __init__(self, listening: socket.socket, free: threading.BoundedSemaphore, app: WSGIApplication) -> None:
        # Skip HTTPServer's constructor, which looks up the host's name and may wait for a name server.
        socketserver.BaseServer.__init__(self, listening.getsockname(), _Handler)
        self._free = free
        listening.setblocking(True)
        self.socket = listening
        self.server_name, self.server_port = listening.getsockname()[:2]
        self.setup_environ()
        self.set_app(app)
        self.server_activate()

    def process_request(self, request: ServerRequest, client_address: object) -> None:
        if self._free.acquire(blocking=False):
            super().process_request(request, client_address)
        else:
            self.shutdown_request(request)

    def process_request_thread(self, request: ServerRequest, client_address: object) -> None:
        deadline = threading.Timer(CLIENT_TIMEOUT_S, _cut_off, [request])
        deadline.daemon = True
        deadline.start()
        try:
            super().process_request_thread(request, client_address)
        finally:
            deadline.cancel()
            self._free.release()

    def handle_error(self, request: ServerRequest, client_address: object) -> None:
        """Logs no traceback for a client that leaves or stays silent, because health checks and scanners do that."""
        if isinstance(error := sys.exception(), OSError):
            log.debug("metrics: connection from %s ended: %s", client_address, error)
        else:
            log.exception("metrics: request from %s failed", client_address)


def _cut_off(request: socket.socket) -> None:
    with contextlib.suppress(OSError):
        request.shutdown(socket.SHUT_RDWR)


class _Handler(WSGIRequestHandler):
    timeout = CLIENT_TIMEOUT_S

    def log_message(self, format: str, *args: object) -> None:
        log.debug("%r", format % args)


def readiness(*, is_ready: bool) -> Metric:
    return GaugeMetricFamily("kstore_ready", "1 while the broker accepts requests", value=is_ready)


def _compressed(parts: list[bytes]) -> list[bytes]:
    compressor = zlib.compressobj(GZIP_LEVEL, wbits=GZIP_WINDOW_BITS)
    return [*filter(None, map(compressor.compress, parts)), compressor.flush()]


def _joined(parts: list[bytes]) -> Iterator[bytes]:
    """Joins small parts, because each one costs a system call. It empties the list, to free what is sent."""
    parts.reverse()
    while parts:
        chunk = parts.pop()
        while parts and len(chunk) < SENT_BYTES:
            chunk += parts.pop()
        yield chunk


def _gather_in_steps(gather: Gather) -> Steps[list[Metric]]:
    metrics = []
    for metric in gather():
        if metric is not None:
            metrics.append(metric)
        yield
    return metrics


class MetricsServer:
    """The HTTP server for metrics and health checks.

    `gather` gives the metrics once the broker is ready; it runs on `loop`, which may pause after each item.
    """

    def __init__(self, host: str, port: int) -> None:
        """Listens at once. Raises OSError."""
        self._loop: asyncio.AbstractEventLoop | None = None
        self._gather: Gather | None = None
        # Returns the metrics that replace all others while the loop is stuck.
        self.without_loop: Callable[[], list[Metric]] = list
        # True while a hung disk keeps the broker from serving.
        self.is_out: Callable[[], bool] = bool
        # Returns the reason why the broker has not caught up. It is forgotten after its first None.
        self.reason_to_wait: Callable[[], Steps[str | None]] | None = None
        self._gathering = threading.Lock()
        self._gathered: list[Metric] = []
        self._gathered_at = float("-inf")
        self._large_pages = 0  # those that are being sent
        self._process = ProcessCollector(registry=CollectorRegistry())
        self._other_methods: WSGIApplication = make_wsgi_app(CollectorRegistry())
        free = threading.BoundedSemaphore(MAX_CLIENTS)
        try:
            self._servers = [_Server(each, free, self._answer) for each in listening_sockets(host, port)]
        except OSError as error:
            raise OSError(error.errno, f"cannot listen for metrics on {host}:{port}: {error.strerror}") from error
        self.port: int = self._servers[0].server_port
        self._threads = [
            threading.Thread(target=server.serve_forever, name="metrics", daemon=True) for server in self._servers
        ]
        for thread in self._threads:
            thread.start()
        log.info("metrics listen on %s:%d", host, self.port)

    def ready(self, loop: asyncio.AbstractEventLoop, gather: Gather) -> None:
        self._loop, self._gather = loop, gather

    def not_ready(self) -> None:
        """Reports the broker as not ready. To be called when it begins to stop."""
        self._gather = None

    def close(self) -> None:
        """Stops the server within half a second; a page that is being sent is broken off at the end of the process."""
        # Stop the servers in parallel, because each takes up to half a second to notice.
        run_all([server.shutdown for server in self._servers], len(self._servers), "stopped")
        for thread in self._threads:
            thread.join()
        for server in self._servers:
            server.server_close()

    def _metrics(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
        """Yields the page in parts, so that it is in memory only once."""
        if environ["REQUEST_METHOD"] != "GET":
            yield from self._other_methods(environ, start_response)
            return
        encode, content_type = choose_encoder(environ.get("HTTP_ACCEPT", ""))
        with self._page(encode, parse_qs(environ.get("QUERY_STRING", "")).get("name[]")) as parts:
            headers = [("Content-Type", content_type)]
            if gzip_accepted(environ.get("HTTP_ACCEPT_ENCODING", "")):
                parts[:] = _compressed(parts)
                headers.append(("Content-Encoding", "gzip"))
            start_response("200 OK", [*headers, ("Content-Length", str(sum(map(len, parts))))])
            yield from _joined(parts)

    @contextlib.contextmanager
    def _page(self, encode: Encoder, names: list[str] | None) -> Iterator[list[bytes]]:
        """The parts of the page. No lock is held while they are sent, because a client may read slowly."""
        gather, process = self._gather, list(self._process.collect())
        few = [] if gather is None else self.without_loop()
        if gather is None or few:
            yield finish(write_page([readiness(is_ready=False), *few, *process], encode, names))
            return
        with self._gathering:
            if time.monotonic() - self._gathered_at > (CLIENT_TIMEOUT_S if self._large_pages else FRESH_S):
                self._gathered = []  # The old samples are freed before there are new ones.
                self._gathered = self._on_loop(_gather_in_steps(gather))
                self._gathered_at = time.monotonic()
            ready = readiness(is_ready=not self.is_out())
            parts = self._on_loop(write_page([ready, *self._gathered, *process], encode, names))
            is_large = sum(map(len, parts)) > LARGE_PAGE_BYTES
            self._large_pages += is_large
            self._drop_large_samples()
        try:
            yield parts
        finally:
            if is_large:
                with self._gathering:
                    self._large_pages -= 1
                    self._drop_large_samples()

    def _drop_large_samples(self) -> None:
        if not self._large_pages and size_of_series(self._gathered) > LARGE_PAGE_BYTES:
            self._gathered, self._gathered_at = [], float("-inf")

    def _on_loop[Value](self, steps: Steps[Value]) -> Value:
        """Runs the steps on the event loop and returns their result. Raises TimeoutError if the loop is too busy."""
        assert self._loop is not None
        future = asyncio.run_coroutine_threadsafe(in_slices(steps), self._loop)
        try:
            return future.result(PATIENCE_S)
        except TimeoutError:
            future.cancel()
            raise

    def _answer(self, environ: WSGIEnvironment, start_response: StartResponse) -> Iterator[bytes]:
        path = environ.get("PATH_INFO", "/")
        try:
            if path == "/metrics":
                yield from self._metrics(environ, start_response)
                return
            status, text = self._state(path)
        except TimeoutError, concurrent.futures.CancelledError:
            status, text = "503 Service Unavailable", f"the broker's loop was busy for {PATIENCE_S} s"
        body = text.encode() + b"\n"
        start_response(status, [("Content-Type", "text/plain; charset=utf-8"), ("Content-Length", str(len(body)))])
        yield body

    def _state(self, path: str) -> tuple[str, str]:
        is_ready = self._gather is not None
        if path == "/healthz":
            if is_ready:
                self._on_loop(_gather_in_steps(list))
            return "200 OK", "alive"
        if path not in ("/readyz", "/syncedz"):
            return "404 Not Found", "the paths are /metrics, /healthz, /readyz and /syncedz"
        if self.is_out():
            return "503 Service Unavailable", "not ready: hung disk"
        if not is_ready:
            return "503 Service Unavailable", "not ready: starting or stopping"
        if path == "/readyz":
            return "200 OK", "ready"
        if (find_reason := self.reason_to_wait) is not None and (reason := self._on_loop(find_reason())):
            return "503 Service Unavailable", f"catching up: {reason}"
        # A later lag may be the fault of another broker, and must not take this one out of service.
        self.reason_to_wait = None
        return "200 OK", "caught up"
