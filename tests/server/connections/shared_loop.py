"""Several connections that share a poller, a scheduler and a budget, and whose every step a seed chooses.

Unlike in a `Conversation`, the broker also interferes: it pauses, holds and closes connections, even from inside its
handlers and callbacks. Clients abort, and files fail. `test_conversations.py` runs this.
"""

import errno
import random
import socket
import ssl
import struct
import zlib
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any, cast

from kstore._native.storage.file_records import FileRecords
from kstore.protocol.api_keys import Api
from kstore.server.connections.connection import PENDING, Connection, Request
from kstore.server.connections.memory_budget import MemoryBudget
from kstore.server.connections.poller import Poller
from kstore.server.connections.turn_scheduler import TurnScheduler
from tests.server.connections.conversation import MAX_STEPS, NOISE, Client, ColdSlice, Loop, random_size, shake_hands

Step = Callable[[], object]
TlsContexts = tuple[ssl.SSLContext, ssl.SSLContext]

MAX_FRAME = 2 << 20


class BrokenSlice:
    """A slice of a file that cannot be read."""

    size = 10

    def __init__(self, code: int) -> None:
        self._code = code

    def __len__(self) -> int:
        return self.size

    def is_warm(self, *_arguments: int) -> bool:
        raise OSError(self._code, "the file has failed")

    fileno = is_warm


class Peer:
    """One client, its connection, and the model of both."""

    def __init__(self, broker: SharedLoop, tls: TlsContexts | None) -> None:
        self.broker, self.random = broker, broker.random
        # The model: the checksum of each request, and the responses of the handled ones.
        self.requests: list[int] = []
        self.handled = 0
        self.responses = bytearray()
        self.may_lose_requests = self.may_lose_responses = False
        self.closes = 0
        # The client's last step, which it takes when it has sent all its bytes.
        self.leave: Step | None = None
        self.has_left = False
        ours, theirs = socket.socketpair()
        for each in (ours, theirs):
            each.setblocking(False)
            each.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, self.random.choice((8192, 1 << 20)))
        self.client = Client(ours, tls and tls[0])
        self.connection = Connection(
            sock=theirs,
            peer=("test", 1),
            listener_name="TEST",
            loop=broker.poller,
            dispatch=self._dispatch,
            turns=broker.turns,
            on_close=self._on_close,
            budget=broker.budget,
            max_frame=MAX_FRAME,
            tls=tls and shake_hands(self.client, theirs, tls[1]),
        )
        self.connection.open()

    # --- the broker ---

    def _dispatch(self, request: Request) -> object:
        assert not self.connection.closed
        assert request.correlation_id == self.handled
        assert zlib.crc32(request.buffer[request.position : request.limit]) == self.requests[self.handled]
        self.handled += 1
        self.broker.maybe_interfere()
        if self.random.random() < 0.1:
            return None
        size = random_size(self.random) if self.random.random() < 0.1 else 10
        head = struct.pack(">ii", 4 + size, request.correlation_id)
        self.responses += head + NOISE[:size]
        response = self._response(head, size)
        if self.random.random() < self.broker.share_of_waits:
            return self._respond_later(request, response)
        return response

    def _response(self, head: bytes, size: int) -> object:
        if self.random.random() < self.broker.share_of_faults / 10:
            self._expect_losses()
            return [head, BrokenSlice(self.random.choice((errno.EIO, errno.ETIMEDOUT)))]
        if self.random.random() < 0.8:
            return head + NOISE[:size]
        piece = self.broker.file.slice(0, size)
        return [head, self.random.choice((NOISE[:size], piece, ColdSlice(piece)))]

    def _respond_later(self, request: Request, response: object) -> object:
        buffer, body = request.buffer, slice(request.position, request.limit)
        is_muted, is_complete = self.random.random() < 0.1, False

        def complete() -> None:
            nonlocal is_complete
            if is_muted and not is_complete:
                assert zlib.crc32(buffer[body]) == self.requests[request.correlation_id], "the buffer has changed"
                self.connection.unmute()
            is_complete = True
            request.complete(response)

        def on_gone() -> None:
            assert self.connection.closed
            assert not is_complete
            self.broker.maybe_interfere()

        if is_muted:
            self.connection.mute()
        request.on_gone = on_gone
        request.on_leaving = self.random.choice((None, complete, self.broker.maybe_interfere))
        self.broker.waiting.append(complete)
        return PENDING

    def _on_close(self, _connection: Connection, reason: object) -> None:
        assert reason is None or self.may_lose_responses, reason
        self.closes += 1
        self.broker.maybe_interfere()

    def _expect_losses(self) -> None:
        self.may_lose_requests = self.may_lose_responses = True

    def delay(self) -> None:
        """A step of the broker that must not lose anything."""
        self.random.choice((partial(self.connection.pause, 1000), self._hold, self.connection.release_idle))()

    def _hold(self) -> None:
        self.connection.hold()
        self.broker.waiting.append(self.connection.end_hold)

    def end(self) -> None:
        """The broker ends the connection."""
        if self.random.random() < 0.6:
            self.may_lose_requests = True
            self.connection.close_after_responses()
        else:
            self._expect_losses()
            self.random.choice((self.connection.close, partial(self.connection.close_with, None)))()

    # --- the client ---

    def write(self) -> None:
        """One request of any size, or small ones, often more than fill the buffer or may wait."""
        if self.leave is not None:
            return
        count, api = self.random.choice((1, 1, 5, 150)), self.random.choice((Api.PRODUCE, Api.METADATA))
        size = random_size(self.random) if count == 1 else self.random.choice((0, 100, 3000))
        for _ in range(count):
            number = len(self.requests)
            body = NOISE[number : number + size]
            self.client.write(struct.pack(">ihhih", 10 + len(body), api, 0, number, -1) + body)
            self.requests.append(zlib.crc32(body))

    def send(self, most: int = 1 << 20) -> bool:
        """True if the client has sent bytes, or has left."""
        if self.has_left:
            return False
        if self.leave is not None and not self.client.unsent:
            self.has_left = True
            self.leave()
            return True
        try:
            return self.client.send(most)
        except ConnectionError:
            self.client.unsent.clear()
            return True

    def read(self, most: int = 1 << 20) -> bool:
        with suppress(ConnectionResetError):
            return self.client.read(most)
        return False

    def plan_to_leave(self) -> None:
        if self.leave is None:
            self.leave = self.random.choice((partial(self.client.sock.shutdown, socket.SHUT_WR), self._close_socket))

    def misbehave(self) -> None:
        """The client sends an invalid length, or closes its socket in the middle of its requests."""
        if self.leave is not None:
            return
        self._expect_losses()
        if self.random.random() < 0.5:
            self.client.write(struct.pack(">i", self.random.choice((-1, MAX_FRAME + 1))))
        else:
            self.client.unsent.clear()
        self.leave = self._close_socket

    def _close_socket(self) -> None:
        self.may_lose_responses = True
        self.client.sock.close()

    def compare_with_model(self) -> None:
        assert self.closes == 1
        assert self.may_lose_requests or self.handled == len(self.requests), "requests that had arrived were dropped"
        received = self.client.received
        is_equal = received == (self.responses[: len(received)] if self.may_lose_responses else self.responses)
        assert is_equal, f"{len(received)} bytes of responses are not the {len(self.responses)} that were given"


class SharedLoop:
    """`file` has the bytes of NOISE. `tls` are the contexts of client and server, which some connections use.

    A seed repeats exactly if it chooses the unlimited budget of time. Otherwise the real clock affects the turns.
    """

    def __init__(self, seed: int, file: FileRecords, tls: TlsContexts) -> None:
        self.random = random.Random(seed)
        self.file = file
        self.share_of_waits = self.random.choice((0.05, 0.3, 1))
        self.share_of_faults = self.random.choice((0, 0.003, 0.03))
        # The ends of waits and holds.
        self.waiting: list[Step] = []
        self.seen_states: set[str] = set()
        self.loop = Loop()
        self.budget = MemoryBudget(self.random.choice((1, 1 << 20, 1 << 30)))
        self.turns = TurnScheduler(loop=cast("Any", self.loop), end_turn=self._end_turn)
        self.turns.budget_ns = self.random.choice((0, 100_000, 10**15, 10**15))
        self.poller = Poller(cast("Any", self.loop), self.turns)
        self.peers = [Peer(self, self.random.choice((None, None, tls))) for _ in range(self.random.randint(1, 5))]

    def maybe_interfere(self) -> None:
        """Sometimes acts on any connection. Handlers and callbacks call this, so it re-enters the connections."""
        peer, chance = self.random.choice(self.peers), self.random.random()
        if chance < self.share_of_faults:
            peer.end()
        elif chance < 0.05:
            peer.delay()
        elif chance < 0.1:
            self._end_a_wait()

    def _end_turn(self) -> None:
        for _ in range(self.random.choice((0, 0, 1, 10))):
            self._end_a_wait()

    def _end_a_wait(self) -> None:
        if self.waiting:
            self.waiting.pop(self.random.randrange(len(self.waiting)))()

    def _broker_steps(self) -> list[Step]:
        return self.loop.ready() + self.loop.late_events() + ([self._end_a_wait] if self.waiting else [])

    def _random_step(self) -> Step:
        peer = self.random.choice(self.peers)
        if self.random.random() < self.share_of_faults:
            return self.random.choice((peer.end, peer.misbehave, peer.plan_to_leave))
        steps: list[Step] = [
            peer.write,
            peer.send,
            peer.send,
            partial(peer.send, random_size(self.random)),
            partial(peer.read, 1 + random_size(self.random)),
            self.maybe_interfere,
        ]
        return self.random.choice(steps + 2 * self._broker_steps())

    def _take(self, step: Step) -> None:
        step()
        for peer in self.peers:
            peer.connection.check_invariants()
            self.seen_states.update(peer.connection.state_names())

    def _run_until_quiet(self) -> None:
        for _ in range(MAX_STEPS):
            moves = [peer.send() | peer.read() for peer in self.peers]
            if steps := self._broker_steps():
                self._take(self.random.choice(steps))
            elif not any(moves):
                return
        raise AssertionError("the connections keep the loop busy without work")

    def run(self, steps: int) -> None:
        """Talks, lets all clients leave, and compares with the model."""
        for _ in range(steps):
            self._take(self._random_step())
        for peer in self.peers:
            peer.plan_to_leave()
        self._run_until_quiet()
        for peer in self.peers:
            peer.compare_with_model()
        budget = self.budget
        assert (budget.used, budget.is_contended) == (0, False)
        assert (budget.small.privileged, budget.large.privileged) == (None, None)

    def close(self) -> None:
        for peer in self.peers:
            peer.connection.close()
            peer.client.sock.close()
        self.poller.close()
