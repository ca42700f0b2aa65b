"""Sends batches from a file to a socket with sendfile, which does not copy them to this process.

With TLS the batches are read and encrypted here.
"""

import os
import select
import sys
import time
from contextlib import suppress
from typing import TYPE_CHECKING, NamedTuple

from kstore._native.batches.batch import iter_batches
from kstore._native.storage.file_records import FileSlice

if TYPE_CHECKING:
    import socket


class Sent(NamedTuple):
    """The result of `Log.send_slice`, as a named tuple."""

    size: int
    """The number of bytes that were sent."""
    next_offset: int
    """The offset to pass to the next call."""


class Slice:
    """Whole batches: `size` bytes with the offsets before `next_offset`. Empty at the end of the log."""

    __slots__ = ("_piece", "next_offset", "size")

    def __init__(self, piece: FileSlice | bytes, offset: int, end_offset: int) -> None:
        self.size = 0
        self.next_offset = offset
        self._piece = piece  # Bytes come from an archive, and the end of a log is b"".
        for batch in iter_batches(piece) if isinstance(piece, bytes) else piece.batch_headers():
            if batch.next_offset > end_offset:  # The files of another process may hold unflushed batches.
                break
            self.size += batch.size_in_bytes
            self.next_offset = batch.next_offset

    def read(self) -> bytes:
        return self._piece if isinstance(self._piece, bytes) else self._piece.read()[: self.size]

    def send_some(self, descriptor: int, already_sent: int) -> int:
        """Sends until the socket would block, and returns the number of bytes. Raises OSError."""
        if isinstance(self._piece, bytes):
            with suppress(BlockingIOError):
                return os.write(descriptor, memoryview(self._piece)[already_sent:])
            return 0
        return self._piece.send_to(descriptor, already_sent, self.size - already_sent)


def is_plain(sock: socket.socket) -> bool:
    """True if the socket does not use TLS."""
    ssl = sys.modules.get("ssl")
    return ssl is None or not isinstance(sock, ssl.SSLSocket)


def send(sock: socket.socket, piece: Slice) -> None:
    """Sends all bytes, within the timeout of the socket. Raises TimeoutError, OSError."""
    timeout_s = sock.gettimeout()
    if timeout_s == 0:
        raise ValueError("the socket is non-blocking: await AsyncLog.send_slice, or set a timeout")
    if not is_plain(sock):
        sock.sendall(piece.read())
        return
    deadline = None if timeout_s is None else time.monotonic() + timeout_s
    poll = select.poll()
    poll.register(sock, select.POLLOUT)
    sent = 0
    while sent < piece.size:
        went = piece.send_some(sock.fileno(), sent)
        sent += went
        if not went:
            left_ms = None if deadline is None else max(0, deadline - time.monotonic()) * 1000
            if not poll.poll(left_ms):
                raise TimeoutError(f"only {sent} of {piece.size} bytes were sent in {timeout_s} s")
