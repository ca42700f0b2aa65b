"""Chooses the TCP congestion control of a running broker, without changing a setting of the machine."""

import ctypes
import os
import socket
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

from benchmarks.side_by_side.brokers import Broker

# Python has no function for the second, and conda's builds lack the first too.
SYS_PIDFD_OPEN, SYS_PIDFD_GETFD = 434, 438
MAX_NAME_BYTES = 16


@contextmanager
def congestion_control(broker: Broker, name: str) -> Iterator[None]:
    """New connections inherit it from the listener. Only root may choose one that the machine does not allow to all."""
    with listener_of(broker) as listener:
        before = listener.getsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, MAX_NAME_BYTES)
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, name.encode())
        try:
            yield
        finally:
            listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_CONGESTION, before)


def listener_of(broker: Broker) -> socket.socket:
    """A duplicate of the socket on which the broker accepts the clients of the benchmarks."""
    if (process := ctypes.CDLL(None).syscall(SYS_PIDFD_OPEN, broker.pid, 0)) < 0:
        raise RuntimeError(f"the process of {broker.name} is not accessible")
    try:
        for link in Path(f"/proc/{broker.pid}/fd").iterdir():
            with suppress(FileNotFoundError):  # The broker has closed it meanwhile.
                is_socket = os.readlink(link).startswith("socket:")
                if is_socket and (copy := ctypes.CDLL(None).syscall(SYS_PIDFD_GETFD, process, int(link.name), 0)) >= 0:
                    with socket.socket(fileno=copy) as found:
                        if is_listener(found, broker.port):
                            return socket.socket(fileno=found.detach())
    finally:
        os.close(process)
    raise RuntimeError(f"the listener of {broker.name} is not accessible")


def is_listener(found: socket.socket, port: int) -> bool:
    if found.family == socket.AF_UNIX or not found.getsockopt(socket.SOL_SOCKET, socket.SO_ACCEPTCONN):
        return False
    host, its_port, *_ = found.getsockname()
    return bool(its_port == port and host != "::1")
