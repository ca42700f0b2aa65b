import asyncio

from kstore.client.connection_core import Requester
from kstore.server.core_context import CoreContext

DIRECT_FLUSH_WAIT_MS: int
ROUND_WAIT_MS: int

class FetchTaskCore(Requester):
    _flush_waiter: asyncio.Future[None] | None

    def __init__(self, context: CoreContext) -> None: ...
    def _begin_flush(self) -> bool: ...
