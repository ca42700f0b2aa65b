"""The control API of `kstore-server --ephemeral`: the calls of `kstore.testing` over HTTP, on loopback only.

`POST /faults/error` with a JSON object calls `faults.error` with these keyword arguments. Calls run one at a time.
"""

import inspect
import json
import threading
from collections.abc import Callable
from http import HTTPStatus
from typing import get_type_hints

from kstore.errors import KstoreError
from kstore.testing.ephemeral import Ephemeral
from kstore.testing.faults.fault import Fault, Selection
from kstore.testing.snapshot import Snapshot
from kstore.testing.web.json_server import HttpRequest, JsonResponse


class Commands:
    def __init__(self, brokers: Ephemeral, reset: Callable[[], None]) -> None:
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
            "POST /reset": reset,
            "POST /advertise": brokers.advertise,
        }

    def respond(self, request: HttpRequest) -> JsonResponse:
        if request.route not in self.routes:
            return HTTPStatus.NOT_FOUND, {"error": f"there is no {request.route}", "routes": list(self.routes)}
        try:
            return HTTPStatus.OK, {"result": self._call(request.route, _parse_arguments(request.body))}
        except (TypeError, ValueError, OverflowError) as error:
            return HTTPStatus.BAD_REQUEST, {"error": str(error)}
        except (AssertionError, KstoreError, OSError) as error:
            return HTTPStatus.CONFLICT, {"error": str(error)}

    def _call(self, route: str, arguments: dict[str, object]) -> object:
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
            raise TypeError(f"{name}: {json.dumps(value)} is not of type {getattr(wanted, '__name__', wanted)}")


def _parse_arguments(body: bytes) -> dict[str, object]:
    try:
        arguments = json.loads(body or b"{}")
    except (ValueError, RecursionError) as error:
        raise ValueError(f"the body is not JSON: {error}") from None
    if not isinstance(arguments, dict):
        raise TypeError("the body is not a JSON object")
    return arguments
