"""gunicorn with four workers on a free port of this machine, and requests to it."""

import os
import socket
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, NamedTuple

ROOT = Path(__file__).parents[2]


class Gunicorn(NamedTuple):
    pid: int
    port: int

    def workers(self) -> list[int]:
        found = subprocess.run(["ps", "-o", "pid=", "--ppid", str(self.pid)], capture_output=True, check=False)
        return [int(each) for each in found.stdout.split()]

    def request(self, body: bytes | None = None) -> bytes:
        """A POST, or without a body a GET. Raises ConnectionError if the worker has died."""
        head = b"%s / HTTP/1.0\r\nContent-Length: %d\r\n\r\n" % (b"POST" if body else b"GET", len(body or b""))
        with socket.socket() as connection:
            connection.connect(("127.0.0.1", self.port))
            connection.sendall(head + (body or b""))
            response = b"".join(iter(lambda: connection.recv(4096), b""))
        if not response:
            raise ConnectionError("no response")
        assert response.split()[1] == b"200", response
        return response.partition(b"\r\n\r\n")[2]


@contextmanager
def gunicorn(*arguments: str, environment: dict[str, str], stderr: IO[str] | None = None) -> Iterator[Gunicorn]:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        port, descriptor = listener.getsockname()[1], listener.fileno()
        options = ["--workers=4", "--log-level=warning", "--no-control-socket", f"--bind=fd://{descriptor}"]
        command = [sys.executable, "-m", "gunicorn", *options, *arguments]
        server = subprocess.Popen(command, cwd=ROOT, env=os.environ | environment, pass_fds=[descriptor], stderr=stderr)
    with server:
        try:
            yield Gunicorn(server.pid, port)
        finally:
            server.terminate()
