"""Random conversations with a connection: frames of all sizes, pauses, waiting responses, full buffers, close and
half-close. Each complete request is handled once, in order, and a client that still reads gets all responses.
The invariants of the connection are checked after each step.

KSTORE_FUZZ_MINUTES=n runs the conversations on a shared loop for that time, from KSTORE_FUZZ_SEED or a random seed on.
"""

import itertools
import os
import random
import socket
import ssl
import time
from collections.abc import Iterator
from contextlib import closing

import pytest

from kstore._native.storage.file_records import FileRecords
from kstore._native.system import calls
from tests.judge.secured_listeners import Pki
from tests.marks import amount
from tests.server.connections.conversation import NOISE, Client, Conversation, shake_hands
from tests.server.connections.shared_loop import SharedLoop

FUZZ_S = 60 * float(os.environ.get("KSTORE_FUZZ_MINUTES", "0"))
ALL_STATES = {
    *("OPEN", "INPUT_ENDED", "CLOSING", "LINGERING", "CLOSED"),
    *("READY", "WAITS_FOR_SOCKET", "WAITS_FOR_DISK", "UNREACHABLE"),
    *("MUTED", "HELD", "PAUSED", "NO_MEMORY"),
}


@pytest.fixture(scope="module")
def file(tmp_path_factory: pytest.TempPathFactory) -> Iterator[FileRecords]:
    with closing(FileRecords(tmp_path_factory.mktemp("conversations") / "noise", writable=True, create=True)) as file:
        file.append(NOISE)
        yield file


def contexts(pki: Pki, version: ssl.TLSVersion) -> tuple[ssl.SSLContext, ssl.SSLContext]:
    server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    server.load_cert_chain(pki.broker)
    server.maximum_version = version
    return pki.context(), server


@pytest.mark.parametrize(
    ("version", "seeds"), [(None, 80), (ssl.TLSVersion.TLSv1_3, 30), (ssl.TLSVersion.TLSv1_2, 10)], ids=str
)
def test_each_complete_request_is_handled_once_and_in_order(
    file: FileRecords, pki: Pki, version: ssl.TLSVersion | None, seeds: int
) -> None:
    tls = None if version is None else contexts(pki, version)
    for seed in range(amount(seeds, long=30 * seeds)):
        with closing(Conversation(seed, file, tls)) as conversation:
            try:
                conversation.run(steps=10 + seed % 70)
            except Exception as error:
                error.add_note(f"seed {seed}")
                raise


def seeds_of_shared_loops() -> Iterator[int]:
    if not FUZZ_S:
        return iter(range(amount(60, long=2000)))
    first, end = int(os.environ.get("KSTORE_FUZZ_SEED", random.getrandbits(32))), time.monotonic() + FUZZ_S
    return itertools.takewhile(lambda _: time.monotonic() < end, itertools.count(first))


@pytest.mark.skipif(not calls.HAS_POLLER, reason="the portable build has no poller")
@pytest.mark.timeout(FUZZ_S + 300)
def test_connections_on_a_shared_loop_keep_their_invariants(file: FileRecords, pki: Pki) -> None:
    tls = [contexts(pki, version) for version in (ssl.TLSVersion.TLSv1_3, ssl.TLSVersion.TLSv1_2)]
    seen_states: set[str] = set()
    seeds = []
    for seed in seeds_of_shared_loops():
        with closing(SharedLoop(seed, file, tls[seed % 2])) as loop:
            try:
                loop.run(steps=20 + seed % 300)
            except Exception as error:
                error.add_note(f"seed {seed}")
                raise
        seen_states |= loop.seen_states
        seeds.append(seed)
    print(f"{len(seeds)} seeds from {seeds[0]} on")
    assert seen_states == ALL_STATES


@pytest.mark.parametrize("is_direct", [False, True])
@pytest.mark.parametrize("room", [9, 1000, 1009, 1 << 16])
def test_small_tls_records_before_a_damaged_one_are_all_returned(pki: Pki, room: int, is_direct: bool) -> None:
    client_context, server_context = contexts(pki, ssl.TLSVersion.TLSv1_3)
    ours, theirs = socket.socketpair()
    with ours, theirs:
        client, buffer, received = Client(theirs, client_context), bytearray(room), bytearray()
        stream = shake_hands(client, ours, server_context, is_direct=is_direct)
        pieces = [bytes([number]) * size for number, size in enumerate([9, 1000] * 30)]
        for piece in (*pieces, b"damaged"):
            client.write(piece)
        client.unsent[-1] ^= 1
        client.write(b"too late")
        theirs.sendall(client.unsent)
        for _ in range(len(client.unsent)):
            if len(received) < sum(map(len, pieces)):
                received += buffer[: stream.receive(buffer, 0, room)]
        assert received == b"".join(pieces)
        with pytest.raises(OSError, match=r"bad record mac|record layer failure"):
            stream.receive(buffer, 0, room)
