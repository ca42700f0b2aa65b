"""A client that needs almost no CPU time, because it sends the same Produce requests again and again, with acks=all."""

import multiprocessing
import random
import select
import socket
import ssl
import struct
import time
from collections import deque
from collections.abc import Sequence
from concurrent.futures import ProcessPoolExecutor
from contextlib import ExitStack
from functools import cache
from threading import Barrier
from typing import NamedTuple

from benchmarks.json_events import json_events
from benchmarks.side_by_side.brokers import framed, short_string
from kstore._native.batches.builder import BatchBuilder

VALUE_BYTES = 500
# In a response of version 7: the bytes of one partition, the place of its error code, and the bytes after the last one.
PARTITION_BYTES, ERROR_AT, TAIL_BYTES = 30, 4, 4


class Link(NamedTuple):
    """One connection. Each of its requests has a batch of `records` records for each of its partitions."""

    port: int
    topic: str
    partitions: Sequence[int]
    records: int
    codec: int = 0
    # The file with the authority of a TLS listener.
    trust: str | None = None
    in_flight: int = 2
    # The pause between a response and the next request. Such a link needs a process of its own.
    pause_s: float = 0


class Outcome(NamedTuple):
    records: int
    batch_bytes: int
    waits_ms: list[float]
    cpu_s: float


@cache
def values() -> list[bytes]:
    return [event.ljust(VALUE_BYTES)[:VALUE_BYTES] for event in json_events(4 << 20)]


def batch_of(records: int, codec: int, dice: random.Random) -> bytes:
    builder, now_ms = BatchBuilder(compression=codec), int(time.time() * 1000)
    for value in dice.choices(values(), k=records):
        builder.append(now_ms, b"%08d" % dice.randrange(10**5), value)
    return bytes(builder.build())


class Connection:
    def __init__(self, link: Link, dice: random.Random) -> None:
        batches = [batch_of(link.records, link.codec, dice) for _ in link.partitions]
        body = struct.pack(">hhii", -1, -1, 30_000, 1) + short_string(link.topic) + struct.pack(">i", len(batches))
        for partition, batch in zip(link.partitions, batches, strict=True):
            body += struct.pack(">ii", partition, len(batch)) + batch
        self.link, self.frame, self.batch_bytes = link, framed(0, 7, body), sum(map(len, batches))
        self._first_error = 4 + 4 + 4 + 2 + len(link.topic) + 4 + ERROR_AT
        self._response_bytes = self._first_error - ERROR_AT + PARTITION_BYTES * len(batches) + TAIL_BYTES
        self._received = b""
        self.sent_s: deque[float] = deque()
        self.responses = 0
        self.sock = socket.create_connection(("127.0.0.1", link.port))
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if link.trust is not None:
            context = ssl.create_default_context(cafile=link.trust)
            self.sock = context.wrap_socket(self.sock, server_hostname="127.0.0.1")

    def send(self, count: int, now_s: float) -> None:
        self.sent_s.extend([now_s] * count)
        self.sock.sendall(self.frame * count)

    def receive(self) -> int:
        """Returns the number of complete responses. Raises if one has an error."""
        if not (data := self.sock.recv(1 << 16)):
            raise ConnectionError("the broker has closed the connection")
        data, size = self._received + data, self._response_bytes
        count = len(data) // size
        for start in range(0, count * size, size):
            if any(data[start + self._first_error + 1 : start + size - TAIL_BYTES : PARTITION_BYTES]):
                raise RuntimeError(f"the broker has refused a batch: {data[start : start + size].hex():.200}")
        self._received, self.responses = data[count * size :], self.responses + count
        return count


def send_for(links: Sequence[Link], seconds: float, barrier: Barrier) -> Outcome:
    with ExitStack() as stack, select.epoll() as poller:
        dice, connections, waits_ms = random.Random(links[0].partitions[0]), {}, list[float]()
        for link in links:
            connection = Connection(link, dice)
            connections[stack.enter_context(connection.sock).fileno()] = connection
            poller.register(connection.sock, select.EPOLLIN)
        barrier.wait()
        began_cpu_s, end_s = time.process_time(), time.monotonic() + seconds
        for connection in connections.values():
            connection.send(connection.link.in_flight, time.monotonic())
        in_flight = sum(link.in_flight for link in links)
        while in_flight:
            for descriptor, _ in poller.poll():
                connection = connections[descriptor]
                count, now_s = connection.receive(), time.monotonic()
                waits_ms += [1000 * (now_s - connection.sent_s.popleft()) for _ in range(count)]
                if now_s >= end_s:
                    in_flight -= count
                elif count:
                    if connection.link.pause_s:
                        time.sleep(connection.link.pause_s)
                        now_s = time.monotonic()
                    connection.send(count, now_s)
        done = connections.values()
        return Outcome(
            sum(each.responses * len(each.link.partitions) * each.link.records for each in done),
            sum(each.responses * each.batch_bytes for each in done),
            waits_ms,
            time.process_time() - began_cpu_s,
        )


class Clients:
    """Runs each group of links in a process of its own. They are connected once the context is entered."""

    def __init__(self, groups: Sequence[Sequence[Link]], seconds: float) -> None:
        self._groups, self._seconds, self._stack = groups, seconds, ExitStack()

    def __enter__(self) -> Clients:
        values()  # once for all processes
        forking = multiprocessing.get_context("fork")
        barrier = self._stack.enter_context(forking.Manager()).Barrier(len(self._groups) + 1, timeout=60)
        pool = self._stack.enter_context(ProcessPoolExecutor(len(self._groups), forking))
        self._runs = [pool.submit(send_for, links, self._seconds, barrier) for links in self._groups]
        barrier.wait()
        return self

    def outcomes(self) -> list[Outcome]:
        return [run.result() for run in self._runs]

    def __exit__(self, *_: object) -> None:
        self._stack.close()
