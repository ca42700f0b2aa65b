"""Failures of ZooKeeper, as errors for the client whose request needed it."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

from kstore.errors import CorruptMetadataError, RequestTimedOutError, SessionLostError, UnknownServerError

TIMEOUT_S = 10


@asynccontextmanager
async def zookeeper_call() -> AsyncIterator[None]:
    """Limits the time that a request waits for ZooKeeper, and turns failures into a KafkaError."""
    try:
        async with asyncio.timeout(TIMEOUT_S):
            yield
    except (SessionLostError, TimeoutError) as error:
        raise RequestTimedOutError(f"ZooKeeper gave no answer: {error}") from None
    except CorruptMetadataError as error:
        raise UnknownServerError(str(error)) from None
