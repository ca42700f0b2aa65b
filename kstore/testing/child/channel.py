"""A connection between the test's process and its child. Each message is a pickle with its length.

    length (8) | pickle

The child never imports the test's modules, so an object of the test's own class arrives as a built-in value.
"""

import posix
import sys
from collections.abc import Iterable, Mapping
from io import BytesIO
from pickle import HIGHEST_PROTOCOL, Pickler, loads
from types import BuiltinFunctionType, FunctionType
from typing import Any

from kstore.embedded.process.green_threads import is_monkey_patched
from kstore.errors import KstoreError

LENGTH_BYTES = 8
READ_BYTES = 64 * 1024
# Objects of these packages arrive as they are.
KNOWN_PACKAGES = ("kstore", "kazoo", "collections", "copyreg", "datetime", "decimal")


class Channel:
    def __init__(self, descriptor: int) -> None:
        self._descriptor = descriptor

    def send(self, message: object) -> None:
        """Raises EOFError if the other side is gone."""
        file = BytesIO()
        _Pickler(file, HIGHEST_PROTOCOL).dump(message)
        rest = memoryview(file.tell().to_bytes(LENGTH_BYTES) + file.getvalue())
        try:
            while rest:
                rest = rest[posix.write(self._descriptor, rest) :]
        except ConnectionError:
            raise EOFError from None

    def receive(self) -> Any:
        """Raises EOFError. The two sides take turns, so nothing follows the message."""
        data = bytearray()
        while len(data) < LENGTH_BYTES + int.from_bytes(data[:LENGTH_BYTES]):
            try:
                part = posix.read(self._descriptor, READ_BYTES)
            except ConnectionError:
                raise EOFError from None
            if not part:
                raise EOFError
            data += part
        return loads(memoryview(data)[LENGTH_BYTES:])

    def let_greenlets_run(self) -> None:
        """Under gevent, waits for the next message in its event loop."""
        if is_monkey_patched():
            import selectors

            with selectors.DefaultSelector() as selector:
                selector.register(self._descriptor, selectors.EVENT_READ)
                selector.select()

    def close(self) -> None:
        posix.close(self._descriptor)


class _Pickler(Pickler):
    def reducer_override(self, value: Any) -> Any:
        """`pickle` does not call this for the exact built-in types, such as str and list."""
        if isinstance(value, KstoreError):  # some of their constructors do not accept their own `args`
            return _new_error, (type(value), value.args), vars(value)
        is_global = isinstance(value, type | FunctionType | BuiltinFunctionType)
        package = str((value if is_global else type(value)).__module__).partition(".")[0]
        if package in KNOWN_PACKAGES or (is_global and package == "builtins") or _is_error(value):
            return NotImplemented
        return _as_built_in(value)


def _is_error(value: object) -> bool:
    return issubclass(value if isinstance(value, type) else type(value), BaseException)


def _new_error(kind: type[KstoreError], arguments: tuple[object, ...]) -> KstoreError:
    return kind.__new__(kind, *arguments)


def _as_built_in(value: Any) -> tuple[object, tuple[object, ...]]:
    """For example, a member of a StrEnum becomes its string."""
    from datetime import timedelta

    if (mock := sys.modules.get("unittest.mock")) is not None and value is mock.ANY:
        return _any, ()
    if isinstance(value, str):
        return str, (str.__str__(value),)
    if isinstance(value, float):
        return float, (float(value),)
    if hasattr(type(value), "__index__"):
        return int, (int(value),)
    if isinstance(value, timedelta):
        return timedelta, (value.days, value.seconds, value.microseconds)
    if isinstance(value, Mapping):
        return dict, (dict(value),)
    if isinstance(value, Iterable):
        return list, (list(value),)
    return _placeholder, (type(value).__name__, repr(value), str(value))


def _any() -> object:
    from unittest.mock import ANY

    return ANY


def _placeholder(type_name: str, representation: str, text: str) -> object:
    """It equals nothing, and an error message shows it like the original."""
    return type(type_name, (), {"__repr__": lambda _: representation, "__str__": lambda _: text})()
