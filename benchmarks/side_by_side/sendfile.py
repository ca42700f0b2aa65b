"""Files through a socket by `sendfile`: the least that a replication or a fetch can cost."""

import os
import resource
import shutil
import socket
import time
from collections.abc import Sequence
from pathlib import Path

CHUNK = 1 << 20


def sendfile_cpu(files: Sequence[Path], congestion_control: str) -> float:
    """CPU seconds of a process that sends the files to another one, which reads and forgets them."""
    listener = socket.create_server(("127.0.0.1", 0))
    child = os.fork()
    if child == 0:
        try:
            connection, _ = listener.accept()
            buffer = bytearray(CHUNK)
            while connection.recv_into(buffer):
                pass
        finally:
            os._exit(0)
    try:
        with socket.socket() as connection:
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, congestion_control.encode())
            connection.connect(listener.getsockname())
            before = own_cpu()
            for path in files:
                with path.open("rb") as file:
                    connection.sendfile(file)
            return own_cpu() - before
    finally:
        listener.close()
        os.waitpid(child, 0)


def own_cpu() -> float:
    used = resource.getrusage(resource.RUSAGE_SELF)
    return used.ru_utime + used.ru_stime


def sendfile_seconds(files: Sequence[Path], directory: Path) -> float:
    """From the first byte to the last that was written on the other side."""
    shutil.rmtree(directory, ignore_errors=True)
    directory.mkdir(parents=True)
    listener = socket.create_server(("127.0.0.1", 0))
    sizes = [path.stat().st_size for path in files]
    child = os.fork()
    if child == 0:
        status = 1
        try:
            connection, _ = listener.accept()
            write_all(connection, sizes, directory)
            connection.sendall(b"!")
            status = 0
        finally:
            os._exit(status)
    try:
        with socket.create_connection(listener.getsockname()) as connection:
            started = time.monotonic()
            for path in files:
                with path.open("rb") as file:
                    connection.sendfile(file)
            assert connection.recv(1) == b"!"
            return time.monotonic() - started
    finally:
        listener.close()
        os.waitpid(child, 0)
        shutil.rmtree(directory, ignore_errors=True)


def write_all(connection: socket.socket, sizes: Sequence[int], directory: Path) -> None:
    buffer = memoryview(bytearray(CHUNK))
    for number, size in enumerate(sizes):
        with (directory / f"{number}.log").open("wb", buffering=0) as out:
            while size:
                count = connection.recv_into(buffer[: min(size, CHUNK)])
                if not count:
                    raise ConnectionError("the sender has gone")
                out.write(buffer[:count])
                size -= count
