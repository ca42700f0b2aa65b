"""A broker with 256 MB of memory meets each load that would fill it, while an ordinary producer continues."""

import resource
import socket
import struct
import threading
import time
import urllib.request
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import pytest

from kstore._native.compression_types import ZSTD
from kstore.errors import NONE, InvalidRecordError, InvalidTimestampError, UnknownMemberIdError
from kstore.protocol.messages.delete_topics import DeleteTopicsRequest
from kstore.protocol.messages.describe_configs import DescribeConfigsRequest
from kstore.protocol.messages.find_coordinator import FindCoordinatorRequest
from kstore.protocol.messages.offset_commit import OffsetCommitRequest
from kstore.server.connections.connection import OUT_OF_MEMORY
from kstore.server.descriptors import raise_descriptor_limit
from tests.fix_broker import Client, batch, fetch_request, frame
from tests.fix_kstore import StartKstore
from tests.judge.java import free_port, wait_until
from tests.judge.kstore import KstoreServer
from tests.server.handlers.raw_member import Member

MIB = 1 << 20
CAP_BYTES = 256 * MIB
PARTITIONS = 200
GROUPS = 1500
TOPIC_RESOURCE = 2
# Generous, because the machine may be busy. It catches a producer that waits until other clients time out.
MAX_PRODUCE_S = 8
OVERRIDES = {
    "offsets.topic.num.partitions": "2",
    "log.cleaner.backoff.ms": "100",
    "socket.listen.backlog.size": "1000",
    "socket.send.buffer.bytes": "65536",  # The system would otherwise take whole responses.
}


@contextmanager
def ordinary_producer(port: int) -> Iterator[None]:
    """Sends batches of 200 KB on one connection. It fails the test after an error, a long wait or a disconnect."""
    stopped = threading.Event()

    def produce() -> None:
        with Client(port) as client:
            records = batch(bytes(200_000))
            while not stopped.wait(0.05):
                began_s = time.monotonic()
                assert client.produce("ordinary", records).error_code == NONE
                assert time.monotonic() - began_s < MAX_PRODUCE_S
            assert client.produce("ordinary", records).base_offset > 0

    with ThreadPoolExecutor() as threads:
        producing = threads.submit(produce)
        try:
            yield
        finally:
            stopped.set()
        producing.result()


def send_refused_requests(client: Client) -> None:
    without_key, from_the_future = batch(bytes(900_000), key=None), batch(bytes(900_000), timestamp=2**60)
    member = Member(client, "refused")
    member.find()
    member.member_id = "unknown"
    for _ in range(300):
        assert client.produce("table", without_key).error_code == InvalidRecordError.code
        assert client.produce("ordinary", from_the_future).error_code == InvalidTimestampError.code
        assert member.ask(member.join_request(("range", bytes(900_000)))).error_code == UnknownMemberIdError.code


def send_records_that_decompress_to_much(client: Client) -> None:
    """The largest ones that the broker accepts are compacted too."""
    refusal = client.produce("table", batch(bytes(CAP_BYTES), compression=ZSTD))
    assert "max.decompressed.message.bytes" in refusal.error_message
    largest = bytes(32 * MIB - 100)
    assert client.produce("table", batch(largest, largest, compression=ZSTD)).error_code == NONE

    def is_compacted() -> bool:
        assert client.produce("table", batch(bytes(5000), key=b"other")).error_code == NONE
        return client.fetch("table", 0).records[57:61] == struct.pack(">i", 1)  # the first batch's count of records

    wait_until(is_compacted, timeout=30, what="the large records are compacted", interval=0.1)


def leave_fetch_sessions(port: int) -> None:
    request = frame(fetch_request({("wide", index): 0 for index in range(2000)}, session_epoch=0), 12)
    for _ in range(400):
        with Client(port) as client:
            client.socket.sendall(request)
            client.receive_frame()


def leave_responses_unread(server: KstoreServer) -> None:
    """Each response has about 3 MB."""
    names = [f"{number:06}".ljust(240, "x") for number in range(5000)]
    resources = [
        DescribeConfigsRequest.DescribeConfigsResource(resource_type=TOPIC_RESOURCE, resource_name=name)
        for name in names
    ]
    request = frame(DescribeConfigsRequest(resources=resources), 4)
    with ExitStack() as clients:
        for _ in range(120):
            client = clients.enter_context(socket.socket())
            client.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 4096)
            client.connect(("127.0.0.1", server.port))
            client.sendall(request)
            client.recv(1, socket.MSG_PEEK)
        assert "all unsent responses exceed" in server.log_text()


def leave_requests_unfinished(server: KstoreServer) -> None:
    with ExitStack() as clients:
        for _ in range(600):
            clients.enter_context(Client(server.port)).socket.sendall(struct.pack(">i", 500_000) + bytes(150_000))
        with Client(server.port) as newcomer:
            assert newcomer.produce("ordinary", batch(bytes(900_000))).error_code == NONE
        wait_until(lambda: "half a frame held up" in server.log_text(), timeout=30, what="silent clients are closed")


def commit_offsets(client: Client) -> None:
    partitions = [OffsetCommitRequest.OffsetCommitRequestPartition(partition_index=each) for each in range(PARTITIONS)]
    topics = [OffsetCommitRequest.OffsetCommitRequestTopic(name="wide", partitions=partitions)]
    for number in range(GROUPS):
        response = client.ask(OffsetCommitRequest(group_id=f"group-{number}", topics=topics), 8)
        assert response.topics[0].partitions[0].error_code == NONE


def scraped_offsets(port: int) -> int:
    name = b"kafka_coordinator_group_groupmetadatamanager_numoffsets "
    with urllib.request.urlopen(f"http://127.0.0.1:{port}/metrics", timeout=60) as response:
        return int(float(response.read().rpartition(name)[2].partition(b"\n")[0]))


def send_request_beyond_the_cap(server: KstoreServer) -> None:
    """The largest request needs 164 MiB while its buffer grows, which the earlier loads have not left."""
    with Client(server.port) as client, suppress(ConnectionError):
        client.socket.sendall(struct.pack(">i", 100 * MIB))
        for _ in range(100):
            client.socket.sendall(bytes(MIB))
    wait_until(lambda: OUT_OF_MEMORY in server.log_text(), timeout=60, what="the connection is closed")


def load_with_requests(server: KstoreServer, client: Client, metrics_port: int) -> None:
    client.create_topic("table", cleanup_policy="compact", max_compaction_lag_ms="1")
    send_refused_requests(client)
    send_records_that_decompress_to_much(client)
    leave_responses_unread(server)
    leave_requests_unfinished(server)
    assert OUT_OF_MEMORY not in server.log_text()


def load_with_consumers(server: KstoreServer, client: Client, metrics_port: int) -> None:
    client.create_topic("wide", PARTITIONS)
    keys = [str(number) for number in range(200_000)]
    assert len(client.ask(FindCoordinatorRequest(coordinator_keys=keys), 4).coordinators) == len(keys)
    commit_offsets(client)
    assert scraped_offsets(metrics_port) == GROUPS * PARTITIONS
    client.ask(DeleteTopicsRequest(topic_names=["wide"]), 5)
    wait_until(lambda: not scraped_offsets(metrics_port), timeout=120, what="no offset is left", interval=1)
    client.create_topic("wide", PARTITIONS)
    leave_fetch_sessions(server.port)
    assert OUT_OF_MEMORY not in server.log_text()
    send_request_beyond_the_cap(server)
    assert server.log_text().count(OUT_OF_MEMORY) == 1


@pytest.mark.extended
@pytest.mark.linux
@pytest.mark.parametrize("load", [load_with_requests, load_with_consumers])
def test_broker_with_256_mb_meets_each_load(
    start_kstore: StartKstore, load: Callable[[KstoreServer, Client, int], None]
) -> None:
    raise_descriptor_limit()
    metrics_port = free_port()
    server = start_kstore(overrides=OVERRIDES, options=["--metrics-port", str(metrics_port)])
    resource.prlimit(server.pid, resource.RLIMIT_DATA, (CAP_BYTES, CAP_BYTES))
    with Client(server.port) as client:
        client.create_topic("ordinary", message_timestamp_after_max_ms="1000")
        with ordinary_producer(server.port):
            load(server, client, metrics_port)
    assert "Traceback" not in server.log_text()
