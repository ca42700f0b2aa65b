"""Like `front`, but without TLS. It copies no response, so that it leaves the CPU to clients that are timed."""

import fcntl
import os
import socket
import threading
import time
from collections import Counter
from contextlib import suppress

from benchmarks.tiered.front import CHUNK_BYTES, METHODS


class Relay:
    def __init__(self, store_port: int) -> None:
        self.delay_s = 0.0
        # The bytes of the responses, for "manifest" and "other".
        self.downloaded: Counter[str] = Counter()
        self.requests = self.uploaded_bytes = 0
        self._subjects: dict[socket.socket, str] = {}
        self._server = socket.create_server(("127.0.0.1", 0), backlog=512)
        self.endpoint = f"http://127.0.0.1:{self._server.getsockname()[1]}"
        threading.Thread(target=self._accept, args=(store_port,), daemon=True).start()

    def _accept(self, store_port: int) -> None:
        while True:
            ends = self._server.accept()[0], socket.create_connection(("127.0.0.1", store_port))
            for end, work in zip(ends, (self._pass_requests, self._pass_responses), strict=True):
                end.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                threading.Thread(target=work, args=ends, daemon=True).start()

    def _pass_requests(self, client: socket.socket, store: socket.socket) -> None:
        with suppress(OSError):
            while chunk := client.recv(1 << 16):
                self.uploaded_bytes += len(chunk)
                if chunk.startswith(METHODS):
                    self.requests += 1
                    self._subjects[client] = "manifest" if b"/manifest HTTP" in chunk else "other"
                    time.sleep(self.delay_s)
                store.sendall(chunk)
        with suppress(OSError):
            store.shutdown(socket.SHUT_RDWR)

    def _pass_responses(self, client: socket.socket, store: socket.socket) -> None:
        out, into = os.pipe()
        with suppress(OSError), client, store, open(out, "rb"), open(into, "wb"):
            with suppress(PermissionError):
                fcntl.fcntl(out, fcntl.F_SETPIPE_SZ, CHUNK_BYTES)
            while size := os.splice(store.fileno(), into, CHUNK_BYTES):
                self.downloaded[self._subjects.get(client, "other")] += size
                while size:
                    size -= os.splice(out, client.fileno(), size)
            client.shutdown(socket.SHUT_RDWR)
