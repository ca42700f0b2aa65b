from collections.abc import Callable

from kstore.server.connections.connection import Request

class SessionCore:
    end_ms: int

    def __init__(self, dispatch: Callable[[Request], object], monotonic_ms: Callable[[], int]) -> None: ...
    def __call__(self, request: Request) -> object: ...

    # The steps that `SaslSession` in `session.py` adds:

    def intercept(self, request: Request) -> object:
        """Handles a SaslHandshake, or any request from `end_ms` on. Returns as the dispatcher does."""
