"""A client, a connection and its event loop, whose every step a seed chooses. `test_conversations.py` runs them."""

import random
import select
import socket
import ssl
import struct
import zlib
from collections.abc import Callable
from contextlib import suppress
from enum import IntEnum
from functools import partial
from typing import Any, cast

from kstore._native.storage.file_records import FileRecords, FileSlice
from kstore.protocol import api_keys  # noqa: F401 - tells the header decoder which requests are flexible
from kstore.security.libssl import addresses_of
from kstore.server.connections.connection import PENDING, Connection, Request
from kstore.server.connections.memory_budget import MemoryBudget
from kstore.server.connections.tls_stream import SCRATCH_BYTES, TlsStream
from kstore.server.connections.turn_scheduler import TurnScheduler

NOISE = random.Random(0).randbytes(1_300_000)
# Sizes around the limits of a connection: its first buffer, a TLS record, joined responses, reading ahead, its queue.
SIZES = (0, 1, 100, 8 * 1024, 16 * 1024, 64 * 1024, 256 * 1024, 300_000, 1_100_000)
# More steps than any conversation needs. A connection that needs more spins.
MAX_STEPS = 200_000


def random_size(choices: random.Random) -> int:
    limit = choices.choice(SIZES[: choices.choice((3, 6, len(SIZES)))])
    return max(0, limit + choices.randint(-20, 20))


class Kind(IntEnum):
    """The treatment of a request."""

    RESPOND = 0
    NO_RESPONSE = 1
    WAIT = 2
    MUTE = 3
    PAUSE = 4
    FILE = 5
    COLD_FILE = 6


class Timer:
    def __init__(self, timers: list[Timer], callback: Callable[[], object]) -> None:
        self._timers, self.callback = timers, callback
        timers.append(self)

    def cancel(self) -> None:
        with suppress(ValueError):
            self._timers.remove(self)


class Job:
    """The future of a thread's work. Unlike a real one, it does not hide the exceptions of its callback."""

    def __init__(self, work: Callable[[], object]) -> None:
        self._work = work

    def add_done_callback(self, callback: Callable[[Job], object]) -> None:
        self._on_done = callback

    def exception(self) -> None:
        return None

    def run(self) -> None:
        self._work()
        self._on_done(self)


class Loop:
    """An event loop that only remembers what is to be called."""

    def __init__(self) -> None:
        self.soon: list[Callable[[], object]] = []
        self.timers: list[Timer] = []
        self.jobs: list[Job] = []
        self.watched: dict[int, Callable[[], object]] = {}
        self._fd = -1

    def call_soon(self, callback: Callable[[], object]) -> None:
        self.soon.append(callback)

    def call_later(self, _delay_s: float, callback: Callable[[], object]) -> Timer:
        return Timer(self.timers, callback)

    def run_in_executor(self, _threads: None, function: Callable[..., object], *arguments: object) -> Job:
        self.jobs.append(Job(partial(function, *arguments)))
        return self.jobs[-1]

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        raise context["exception"]

    def add_reader(self, fd: int, callback: Callable[[], object]) -> None:
        self._fd, self.watched[select.POLLIN] = fd, callback

    def add_writer(self, fd: int, callback: Callable[[], object]) -> None:
        self._fd, self.watched[select.POLLOUT] = fd, callback

    def remove_reader(self, _fd: int) -> None:
        del self.watched[select.POLLIN]

    def remove_writer(self, _fd: int) -> None:
        del self.watched[select.POLLOUT]

    def ready(self) -> list[Callable[[], object]]:
        """The calls that a real loop may make next."""
        calls: list[Callable[[], object]] = [lambda: self.soon.pop(0)()] if self.soon else []
        for event, callback in self.watched.items():
            poll = select.poll()
            poll.register(self._fd, event)
            if poll.poll(0):
                calls.append(callback)
        return calls

    def late_events(self) -> list[Callable[[], object]]:
        """The end of a timer, and of a read from the disk."""
        events: list[Callable[[], object]] = []
        if self.timers:
            events.append(lambda: self.timers.pop(0).callback())
        if self.jobs:
            events.append(lambda: self.jobs.pop(0).run())
        return events


class ColdSlice:
    """A slice of a file that is not in the page cache before a thread has read it."""

    def __init__(self, piece: FileSlice) -> None:
        self._piece = piece

    def is_warm(self, _sent: int, _most: int) -> bool:
        return False

    def __len__(self) -> int:
        return len(self._piece)

    def __getattr__(self, name: str) -> Any:
        return getattr(self._piece, name)


class Client:
    """The client's end of the socket, with or without TLS."""

    def __init__(self, sock: socket.socket, context: ssl.SSLContext | None) -> None:
        self.sock = sock
        self.unsent = bytearray()
        self.received = bytearray()
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.session = context and context.wrap_bio(self.incoming, self.outgoing, server_hostname="127.0.0.1")

    def write(self, data: bytes) -> None:
        if self.session is not None and data:
            self.session.write(data)
            data = self.outgoing.read()
        self.unsent += data

    def write_close_notify(self) -> None:
        if self.session is not None:
            with suppress(ssl.SSLWantReadError):
                self.session.unwrap()
            self.unsent += self.outgoing.read()

    def send(self, most: int) -> bool:
        """True if bytes were sent."""
        try:
            sent = self.sock.send(self.unsent[:most]) if self.unsent else 0
        except BlockingIOError:
            return False
        del self.unsent[:sent]
        return sent > 0

    def read(self, most: int) -> bool:
        """True if bytes were received."""
        try:
            data = self.sock.recv(most) if self.sock.fileno() >= 0 else b""
        except BlockingIOError:
            return False
        if self.session is None:
            self.received += data
            return bool(data)
        self.incoming.write(data)
        with suppress(ssl.SSLWantReadError, ssl.SSLZeroReturnError):
            while plain := self.session.read(1 << 16):
                self.received += plain
        return bool(data)


def shake_hands(client: Client, sock: socket.socket, context: ssl.SSLContext, *, is_direct: bool = True) -> TlsStream:
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    session = context.wrap_bio(incoming, outgoing, server_side=True)
    assert client.session is not None
    for _ in range(3):
        with suppress(ssl.SSLWantReadError):
            client.session.do_handshake()
        incoming.write(client.outgoing.read())
        with suppress(ssl.SSLWantReadError):
            session.do_handshake()
        client.incoming.write(outgoing.read())
    addresses = addresses_of(session) if is_direct else None
    return TlsStream(sock, session, incoming, outgoing, bytearray(SCRATCH_BYTES), addresses)


class Conversation:
    """`file` has the bytes of NOISE. `tls` are the contexts of client and server."""

    def __init__(self, seed: int, file: FileRecords, tls: tuple[ssl.SSLContext, ssl.SSLContext] | None) -> None:
        self.random = random.Random(seed)
        self.file = file
        self.loop = Loop()
        self.budget = MemoryBudget(self.random.choice((1, 1 << 20, 1 << 30, 1 << 30)))
        # The model: the checksum of each complete request, and all responses.
        self.requests: list[int] = []
        self.responses = bytearray()
        self.handled: list[int] = []
        self.waiting: list[Callable[[], None]] = []
        self.reasons: list[object] = []
        ours, theirs = socket.socketpair()
        for each in (ours, theirs):
            each.setblocking(False)
            each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self.random.choice((8192, 1 << 20, 1 << 20)))
        self.client = Client(ours, tls and tls[0])
        self.connection = Connection(
            sock=theirs,
            peer=("test", 1),
            listener_name="TEST",
            loop=cast("Any", self.loop),
            dispatch=self._dispatch,
            turns=TurnScheduler(loop=cast("Any", self.loop), end_turn=lambda: None),
            on_close=lambda _, reason: self.reasons.append(reason),
            budget=self.budget,
            max_frame=2 << 20,
            tls=tls and shake_hands(self.client, theirs, tls[1], is_direct=seed % 3 > 0),
        )
        self.connection.open()

    # --- the broker ---

    def _dispatch(self, request: Request) -> object:
        assert request.correlation_id == len(self.handled)
        buffer, position, limit = request.buffer, request.position, request.limit
        self.handled.append(checksum := zlib.crc32(buffer[position:limit]))
        kind, size = struct.unpack_from(">bi", buffer, position)
        head = struct.pack(">ii", 4 + size, request.correlation_id)

        def complete() -> None:
            if kind == Kind.MUTE:
                assert zlib.crc32(buffer[position:limit]) == checksum, "the buffer of a muted connection has changed"
                self.connection.unmute()
            request.complete(head + NOISE[:size])

        if kind in (Kind.FILE, Kind.COLD_FILE):
            piece = self.file.slice(0, size)
            return [head, piece if kind == Kind.FILE else ColdSlice(piece)]
        if kind == Kind.MUTE:
            self.connection.mute()
        if kind in (Kind.WAIT, Kind.MUTE):
            self.waiting.append(complete)
            return PENDING
        if kind == Kind.PAUSE:
            self.connection.pause(1000)
        return None if kind == Kind.NO_RESPONSE else head + NOISE[:size]

    # --- the client ---

    def _size(self) -> int:
        return random_size(self.random)

    def _frame(self, kind: Kind, size: int, response_size: int) -> bytes:
        body = struct.pack(">bi", kind, response_size) + NOISE[len(self.requests) : len(self.requests) + size]
        return struct.pack(">ihhih", 10 + len(body), 0, 0, len(self.requests), -1) + body

    def _request(self, kind: Kind, size: int, response_size: int) -> bytes:
        frame = self._frame(kind, size, response_size)
        if kind != Kind.NO_RESPONSE:
            self.responses += struct.pack(">ii", 4 + response_size, len(self.requests)) + NOISE[:response_size]
        self.requests.append(zlib.crc32(frame[14:]))
        return frame

    def _write_one(self) -> None:
        self.client.write(self._request(self.random.choice(list(Kind)), self._size(), self._size()))

    def _write_many(self) -> None:
        """Small requests, often more than fill the buffer or may wait."""
        kind = self.random.choice((Kind.RESPOND, Kind.NO_RESPONSE, Kind.WAIT))
        count, size = self.random.choice((5, 150)), self.random.choice((0, 100, 3000))
        self.client.write(b"".join(self._request(kind, size, 10) for _ in range(count)))

    def _fill_while_paused(self) -> None:
        """Fills a large buffer with small requests when the broker has only just stopped handling them."""
        self.client.write(self._request(Kind.RESPOND, 300_000, 0) + self._request(Kind.WAIT, 0, 0))
        self._run_until_quiet(is_reading=True, with_late_events=False)
        self.connection.pause(1000)
        self.client.write(b"".join(self._request(Kind.RESPOND, 3000, 0) for _ in range(130)))
        self.client.send(1 << 20)
        for call in self.loop.ready() + self._late_events():
            self._take(call)

    # --- steps ---

    def _take(self, step: Callable[[], object]) -> None:
        step()
        self.connection.check_invariants()

    def _late_events(self) -> list[Callable[[], object]]:
        """The ends of waits: a response, a timer, a read from the disk."""
        events: list[Callable[[], object]] = []
        if self.waiting:
            events.append(lambda: self.waiting.pop(self.random.randrange(len(self.waiting)))())
        return events + self.loop.late_events()

    def _run_until_quiet(self, *, is_reading: bool, with_late_events: bool) -> None:
        for _ in range(MAX_STEPS):
            has_moved = self.client.sock.fileno() >= 0 and self.client.send(1 << 20)
            has_moved |= is_reading and self.client.read(1 << 20)
            calls = self.loop.ready() + (self._late_events() if with_late_events else [])
            if calls:
                self._take(self.random.choice(calls))
            elif not has_moved:
                return
        raise AssertionError("the connection keeps the loop busy without work")

    def _step(self) -> None:
        quiet = partial(self._run_until_quiet, is_reading=self.random.random() < 0.5, with_late_events=False)
        steps: list[Callable[[], object]] = [
            self._write_one,
            self._write_many,
            self._fill_while_paused,
            lambda: self.client.send(self._size()),
            lambda: self.client.send(1 << 20),
            lambda: self.client.read(1 + self._size()),
            lambda: self.connection.pause(1000),  # as a quota does when a waiting fetch is complete
            self.connection.release_idle,
            quiet,
            partial(self._run_until_quiet, is_reading=True, with_late_events=True),
        ]
        self._take(self.random.choice(steps + 3 * (self.loop.ready() + self._late_events())))

    def run(self, steps: int) -> None:
        """Talks, leaves in one of four ways, and compares with the model."""
        for _ in range(steps):
            self._step()
        assert not self.reasons
        if self.random.random() < 0.3:
            self.client.write(self._frame(Kind.RESPOND, self._size(), 0)[: -self.random.randint(1, 18)])
        if self.random.random() < 0.5:
            self.client.write_close_notify()
        self._send_the_rest()
        is_half_closed = self.random.random() < 0.5
        if is_half_closed:
            self.client.sock.shutdown(socket.SHUT_WR)
        else:
            self.client.sock.close()
        self._run_until_quiet(is_reading=True, with_late_events=True)
        assert len(self.handled) == len(self.requests), "requests that had arrived were dropped"
        assert self.handled == self.requests
        expected = self.responses if is_half_closed else self.responses[: len(self.client.received)]
        is_equal = self.client.received == expected
        assert is_equal, f"{len(self.client.received)} bytes of responses are not the {len(expected)} that were given"
        assert self.reasons == [None]
        assert (self.budget.used, self.loop.watched) == (0, {})

    def _send_the_rest(self) -> None:
        """The broker works only as much as the socket needs, so that much is left for it after the end."""
        while self.client.unsent:
            if not self.client.send(1 << 20):
                calls = self.loop.ready() or self._late_events()
                assert calls or self.client.read(1 << 20), "the connection neither reads nor writes"
                if calls:
                    self._take(self.random.choice(calls))

    def close(self) -> None:
        self.connection.close()
        self.client.sock.close()
