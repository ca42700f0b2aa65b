"""Runs wire.c: prepared requests on open connections, and the broker's CPU time meanwhile."""

import json
import socket
import struct
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import Any, NamedTuple, Self

from benchmarks.side_by_side.load import Run, Target, measured, program

ENTRY = struct.Struct("=3i")


class Request(NamedTuple):
    """The request that one connection sends repeatedly. The fields are those of wire.c."""

    frame: bytes
    error_at: int


class WireLoad:
    """Connections to a broker, each with its request. They stay open between runs."""

    def __init__(self, target: Target, plan: Path, connections: Sequence[tuple[socket.socket, Request]]) -> None:
        self._target = target
        self._plan = plan
        self._sockets = [connection for connection, _ in connections]
        with plan.open("wb") as file:
            for connection, request in connections:
                file.write(ENTRY.pack(connection.fileno(), request.error_at, len(request.frame)))
                file.write(request.frame + bytes(-len(request.frame) % 4))

    def run(self, seconds: float) -> Run:
        command = [str(program("wire")), str(self._plan), str(seconds)]
        descriptors = [connection.fileno() for connection in self._sockets]

        def run() -> dict[str, Any]:
            done = subprocess.run(command, capture_output=True, text=True, timeout=600, pass_fds=descriptors)
            if done.returncode:
                raise RuntimeError(f"wire: {done.stderr[-2000:]}")
            found: dict[str, Any] = json.loads(done.stdout)
            return found

        return measured(self._target, run)

    def close(self) -> None:
        for connection in self._sockets:
            connection.close()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *error: object) -> None:
        self.close()


def connect(port: int, count: int) -> list[socket.socket]:
    connections = [socket.create_connection(("127.0.0.1", port), timeout=30) for _ in range(count)]
    for connection in connections:
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connections
