from abc import abstractmethod
from collections.abc import Callable
from typing import Any

from kstore.errors import InvalidRequestError
from kstore.server.connections.connection import Request

class DispatcherCore:
    def __init__(self, context: object) -> None: ...
    @property
    def context(self) -> Any: ...
    def __call__(self, request: Request) -> object: ...

    # The steps that `Dispatcher` in `dispatch.py` adds:

    @abstractmethod
    def load(self, api_key: int) -> tuple[Callable[..., object], int, int, bool]:
        """Returns the handler of an API, its lowest and its highest version, and whether its requests are questions,
        which change nothing. Called with the first request."""

    @abstractmethod
    def unsupported_version(self, request: Request, lowest: int, highest: int) -> InvalidRequestError:
        """The error for a version outside this range."""

    @abstractmethod
    def on_failure(self, request: Request, error: Exception) -> bytes:
        """Returns the response after a handler has raised `error`, or raises InvalidRequestError."""

class Gate:
    is_open: bool
    def __init__(self, dispatch: Callable[[Request], object], while_closed: Callable[[Request], object]) -> None: ...
    def __call__(self, request: Request) -> object: ...
