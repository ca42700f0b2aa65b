"""A relay in front of MinIO, which counts requests, and can delay them as the distance to a cloud's store does."""

import asyncio
import ssl
import threading
from collections import Counter
from contextlib import suppress

import uvloop

from tests.fix_minio import Minio

METHODS = (b"GET /", b"PUT /", b"POST /", b"HEAD /", b"DELETE /")
CHUNK_BYTES = 1 << 20


class Front:
    def __init__(self, minio: Minio) -> None:
        self.requests: Counter[str] = Counter()
        self.delay_s = 0.0
        self._minio = minio
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain(minio.directory / "certs/public.crt", minio.directory / "certs/private.key")
        loop = uvloop.new_event_loop()
        listening = asyncio.start_server(self._relay, "127.0.0.1", 0, ssl=context, limit=CHUNK_BYTES)
        self._server = loop.run_until_complete(listening)
        self.endpoint = f"https://127.0.0.1:{self._server.sockets[0].getsockname()[1]}"
        threading.Thread(target=loop.run_forever, daemon=True).start()

    async def _relay(self, from_client: asyncio.StreamReader, to_client: asyncio.StreamWriter) -> None:
        assert self._minio.pki is not None
        from_store, to_store = await asyncio.open_connection(
            "127.0.0.1", self._minio.port, ssl=self._minio.pki.context(), limit=CHUNK_BYTES
        )
        await asyncio.gather(self._pass_on(from_client, to_store), self._pass_on(from_store, to_client))

    async def _pass_on(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """A client sends its next request only after a response, so each request begins a chunk."""
        with suppress(OSError, RuntimeError):
            while chunk := await reader.read(CHUNK_BYTES):
                if chunk.startswith(METHODS):
                    self.requests[chunk[: chunk.index(b" ")].decode()] += 1
                    await asyncio.sleep(self.delay_s)
                writer.write(chunk)
                await writer.drain()
        writer.close()
