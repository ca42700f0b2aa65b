"""BrokerClient when one side gives the connection up."""

import asyncio

import pytest
import uvloop

from kstore.client.broker_client import BrokerClient, Link
from kstore.errors import BrokerUnreachableError
from kstore.protocol.messages.api_versions import ApiVersionsRequest


def test_request_on_a_closed_connection_raises_broker_unreachable() -> None:
    async def story() -> None:
        def hang_up(_reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
            writer.transport.abort()

        server = await asyncio.start_server(hang_up, "127.0.0.1", 0)
        port = server.sockets[0].getsockname()[1]
        _, link = await asyncio.get_running_loop().create_connection(lambda: Link("test"), "127.0.0.1", port)
        while link.is_open:
            await asyncio.sleep(0.001)
        with pytest.raises(BrokerUnreachableError):
            link.ask(ApiVersionsRequest(), 0)
        server.close()

    uvloop.run(story())


def test_close_ends_all_requests_that_wait_for_the_connection() -> None:
    """They would otherwise try it one after the other, each until its own time-out."""

    async def story() -> None:
        client = BrokerClient("127.0.0.1", 1, client_id="test")
        begun = asyncio.Event()

        async def never_connect(*_: object, **__: object) -> None:
            begun.set()
            await asyncio.Event().wait()

        asyncio.get_running_loop().create_connection = never_connect  # type: ignore[assignment, method-assign]
        asking = [asyncio.ensure_future(client.ask(ApiVersionsRequest(), 0, timeout_ms=1000)) for _ in range(3)]
        await begun.wait()
        client.close()
        for each in asking:
            with pytest.raises(BrokerUnreachableError, match="closed while connecting"):
                await asyncio.wait_for(each, 5)

    asyncio.run(story())


def test_time_out_resets_the_connection() -> None:
    """An orderly close would still deliver the request, perhaps after its repetition."""

    async def story() -> None:
        ends: asyncio.Queue[str] = asyncio.Queue()

        async def stay_silent(reader: asyncio.StreamReader, _writer: asyncio.StreamWriter) -> None:
            try:
                await reader.read()
                ends.put_nowait("closed")
            except ConnectionResetError:
                ends.put_nowait("reset")

        async with await asyncio.start_server(stay_silent, "127.0.0.1", 0) as server:
            client = BrokerClient("127.0.0.1", server.sockets[0].getsockname()[1], client_id="test")
            with pytest.raises(BrokerUnreachableError):
                await client.ask(ApiVersionsRequest(), 0, timeout_ms=50)
            assert await asyncio.wait_for(ends.get(), 10) == "reset"

    uvloop.run(story())
    asyncio.run(story())
