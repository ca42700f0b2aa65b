"""The control API of `kstore-server --ephemeral`: the calls of `kstore.testing` over HTTP, on loopback only.

`POST /faults/error` with a JSON object calls `faults.error` with these keyword arguments. Calls run one at a time.
Requests of web pages are refused, because a browser on the same machine reaches loopback too.
"""

import inspect
import json
import socketserver
import sys
import threading
from collections.abc import Callable
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any, get_type_hints
from urllib.parse import urlsplit

from kstore.errors import KstoreError
from kstore.testing.ephemeral import Ephemeral
from kstore.testing.faults.fault import Fault, Selection
from kstore.testing.node import LOOPBACK
from kstore.testing.snapshot import Snapshot

MAX_BODY_BYTES = 64 * 1024


class Commands:
    def __init__(self, brokers: Ephemeral) -> None:
        self._brokers = brokers
        self._snapshots: dict[str, Snapshot] = {}
        self._faults: list[Fault] = []
        self.lock = threading.Lock()
        self.routes: dict[str, Callable[..., object]] = {
            **_methods("POST /faults/", brokers.faults),
            **_methods("POST /time/", brokers.time),
            "GET /faults": self._describe_faults,
            "POST /faults/remove": self._remove_fault,
            "POST /snapshot": self._snapshot,
            "POST /restore": self._restore,
            "POST /reset": brokers.reset,
            "POST /advertise": brokers.advertise,
        }

    def call(self, route: str, arguments: dict[str, object]) -> object:
        """Returns a result for JSON. A fault becomes its id."""
        function = self.routes[route]
        _check_types(function, arguments)
        with self.lock:
            result = function(**arguments)
            if not isinstance(result, Fault):
                return result
            self._faults.append(result)
            return len(self._faults) - 1

    def _describe_faults(self) -> object:
        return {"counts": self._brokers.faults.counts, "by_id": [fault.count for fault in self._faults]}

    def _remove_fault(self, id: int) -> None:
        if not 0 <= id < len(self._faults):
            raise ValueError(f"there is no fault with the id {id}")
        self._faults[id].remove()

    def _snapshot(self, name: str) -> None:
        self._snapshots[name] = self._brokers.snapshot()

    def _restore(self, name: str) -> None:
        if name not in self._snapshots:
            raise ValueError(f"there is no snapshot {name!r}; the snapshots are {list(self._snapshots)}")
        self._brokers.restore(self._snapshots[name])


def _methods(prefix: str, owner: object) -> dict[str, Callable[..., object]]:
    methods = inspect.getmembers(owner, inspect.ismethod)
    return {prefix + name: method for name, method in methods if name[0] != "_" and not name.endswith("_async")}


def _check_types(function: Callable[..., object], arguments: dict[str, object]) -> None:
    """Raises TypeError, because a string in place of a number would give a fault that never matches."""
    types = get_type_hints(function)
    del types["return"]
    if types.pop("selection", None):
        types |= get_type_hints(Selection)
    for name, value in arguments.items():
        if name not in types:
            raise TypeError(f"{name!r} is not one of the arguments {list(types)}")
        wanted = types[name]
        is_number = type(value) is int and issubclass(float, wanted)
        if not (is_number or isinstance(value, wanted)) or isinstance(value, bool) != (wanted is bool):
            raise TypeError(f"{name}: {json.dumps(value)} is not of the type {getattr(wanted, '__name__', wanted)}")


class ControlServer(socketserver.ThreadingTCPServer):
    """Not an HTTPServer, because that looks up the name of the host, which may take seconds."""

    allow_reuse_address = True
    daemon_threads = True

    def __init__(self, brokers: Ephemeral, port: int) -> None:
        """Raises OSError."""
        try:
            super().__init__((LOOPBACK, port), ControlHandler)
        except (OSError, OverflowError) as error:
            raise OSError(f"the control API cannot listen on {LOOPBACK}:{port}: {error}") from None
        self.commands = Commands(brokers)
        self.url = f"http://{LOOPBACK}:{self.server_address[1]}"

    def handle_error(self, request: Any, client_address: object) -> None:
        """Prints no traceback for a client that has left."""
        if not isinstance(sys.exception(), OSError):
            super().handle_error(request, client_address)


class ControlHandler(BaseHTTPRequestHandler):
    server: ControlServer
    timeout = 10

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

    def _execute(self) -> tuple[HTTPStatus, dict[str, object]]:
        commands, route = self.server.commands, f"{self.command} {self.path}"
        try:
            arguments = self._read_arguments()
            host = urlsplit(f"//{self.headers.get('Host', LOOPBACK)}").hostname
            if "Origin" in self.headers or host not in (LOOPBACK, "localhost"):
                return HTTPStatus.FORBIDDEN, {"error": "requests with an Origin or for another Host are refused"}
            if route not in commands.routes:
                return HTTPStatus.NOT_FOUND, {"error": f"there is no {route}", "routes": list(commands.routes)}
            return HTTPStatus.OK, {"result": commands.call(route, arguments)}
        except (TypeError, ValueError, OverflowError) as error:
            return HTTPStatus.BAD_REQUEST, {"error": str(error)}
        except (AssertionError, KstoreError, OSError) as error:
            return HTTPStatus.CONFLICT, {"error": str(error)}

    def _read_arguments(self) -> dict[str, object]:
        size = int(self.headers.get("Content-Length", 0))
        if "Transfer-Encoding" in self.headers or not 0 <= size <= MAX_BODY_BYTES:
            raise ValueError(f"a body needs a Content-Length of at most {MAX_BODY_BYTES}")
        try:
            arguments = json.loads(self.rfile.read(size) or b"{}")
        except (ValueError, RecursionError) as error:
            raise ValueError(f"the body is not JSON: {error}") from None
        if not isinstance(arguments, dict):
            raise TypeError("the body is not a JSON object")
        return arguments

    def log_message(self, format: str, *args: object) -> None:
        """Logs nothing, because the caller gets each error."""
