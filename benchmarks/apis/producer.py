"""The small producer that runs beside each measurement, in a process of its own.

A wait counts from the time at which a record was due, so a stall of the broker shows in full.
"""

import gc
import multiprocessing
import random
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from multiprocessing.connection import Connection
from typing import NamedTuple

from benchmarks.apis.events import event_batch
from tests.fix_broker import Client, produce_request

TIMEOUT_S = 300
# Like `linger.ms`, this pause gathers the records of a higher rate.
MIN_PAUSE_S = 0.004
RETRY_PAUSE_S = 0.02


class Traffic(NamedTuple):
    """Records with random keys. Broker 1 leads all partitions. The first request of a newcomer counts as a wait too."""

    topic: str
    partitions: int
    records_per_s: int
    is_newcomer: bool = False


SMALL = Traffic("small", 12, 100)
KEYED = Traffic("keyed", 100, 1000)


class SmallProducer:
    def __init__(self, pipe: Connection) -> None:
        self._pipe = pipe
        self.longest_wait_s = 0.0

    @contextmanager
    def sending(self, port: int, traffic: Traffic) -> Iterator[None]:
        """Sends during the block, and then sets `longest_wait_s`."""
        self._pipe.send((port, traffic))
        self._pipe.recv()
        try:
            yield
        finally:
            self._pipe.send("stop")
            self.longest_wait_s = self._pipe.recv()


@contextmanager
def small_producer() -> Iterator[SmallProducer]:
    processes = multiprocessing.get_context("spawn")
    pipe, its_pipe = processes.Pipe()
    process = processes.Process(target=serve, args=(its_pipe,), daemon=True)
    with its_pipe:
        process.start()
    try:
        pipe.recv()
        yield SmallProducer(pipe)
    finally:
        process.kill()
        process.join()
        pipe.close()


def serve(pipe: Connection) -> None:
    gc.freeze()  # A full collection of all modules would count as a wait.
    pipe.send("ready")
    while True:
        port, traffic = pipe.recv()
        with Client(port, client_id="small") as client:
            client.socket.settimeout(TIMEOUT_S)
            if not traffic.is_newcomer:
                send_records(client, traffic, 1)
            pipe.send("sending")
            longest_wait_s = send_until_stopped(client, traffic, pipe)
        pipe.recv()
        pipe.send(longest_wait_s)


def send_until_stopped(client: Client, traffic: Traffic, pipe: Connection) -> float:
    """Returns the longest wait."""
    began, sent, longest_wait_s, is_stopped = time.monotonic(), 0, 0.0, False
    while not is_stopped:
        due_at = began + sent / traffic.records_per_s
        is_stopped = pipe.poll(max(MIN_PAUSE_S if sent else 0, due_at - time.monotonic()))
        due = int((time.monotonic() - began) * traffic.records_per_s) + 1 - sent
        if due > 0:
            send_records(client, traffic, due)
            sent += due
            longest_wait_s = max(longest_wait_s, time.monotonic() - due_at)
    return longest_wait_s


def send_records(client: Client, traffic: Traffic, count: int) -> None:
    """One request has the waiting records of all partitions, as in Java's producer."""
    counts = Counter(random.randrange(traffic.partitions) for _ in range(count))
    batches = {(traffic.topic, index): event_batch(size) for index, size in counts.items()}
    request, deadline = produce_request(batches, timeout_ms=1000 * TIMEOUT_S), time.monotonic() + TIMEOUT_S
    while any(each.error_code for each in client.ask(request, 9).responses[0].partition_responses):
        if time.monotonic() > deadline:
            raise TimeoutError(f"the broker refuses records for {traffic.topic}")
        time.sleep(RETRY_PAUSE_S)
