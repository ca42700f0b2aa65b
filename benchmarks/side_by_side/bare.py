"""Runs bare.c, whose figures are the limits for a producer over TLS and for a follower that catches up."""

import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from benchmarks.side_by_side.load import program
from kstore.protocol.api_keys import Api
from kstore.protocol.messages.api_versions import ApiVersionsResponse
from kstore.protocol.messages.metadata import MetadataResponse
from kstore.protocol.messages.produce import ProduceResponse

TOPIC = "measured"
# librdkafka writes today's record format only to a broker that has this version of Fetch.
VERSIONS = {Api.API_VERSIONS: 3, Api.METADATA: 4, Api.PRODUCE: 7, Api.FETCH: 4}


class TlsListener(NamedTuple):
    bootstrap: str
    pid: int


def write_responses(directory: Path, host: str, port: int) -> None:
    apis = [ApiVersionsResponse.ApiVersion(api_key=key, max_version=version) for key, version in VERSIONS.items()]
    broker = MetadataResponse.MetadataResponseBroker(host=host, port=port)
    topic = MetadataResponse.MetadataResponseTopic(
        name=TOPIC, partitions=[MetadataResponse.MetadataResponsePartition()]
    )
    appended = ProduceResponse.TopicProduceResponse(
        name=TOPIC, partition_responses=[ProduceResponse.PartitionProduceResponse()]
    )
    for key, response in (
        (Api.API_VERSIONS, ApiVersionsResponse(api_keys=apis)),
        (Api.METADATA, MetadataResponse(brokers=[broker], topics=[topic])),
        (Api.PRODUCE, ProduceResponse(responses=[appended])),
    ):
        (directory / f"{key:d}").write_bytes(response.encode(VERSIONS[key]))


@contextmanager
def tls_broker(pem: Path, parent: Path) -> Iterator[TlsListener]:
    """It has one partition of TOPIC."""
    with tempfile.TemporaryDirectory(dir=parent) as directory, socket.create_server(("127.0.0.1", 0)) as listener:
        listener.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        host, port = listener.getsockname()
        write_responses(Path(directory), host, port)
        with subprocess.Popen(
            [program("bare"), "tls", f"{directory}/log", pem, directory], stdin=listener.fileno()
        ) as process:
            try:
                yield TlsListener(f"{host}:{port}", process.pid)
            finally:
                process.kill()


def copy_seconds(files: Sequence[Path], copy: Path) -> float:
    """The time of one copy through a socket."""
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        socket.create_connection(listener.getsockname()) as sender,
    ):
        with listener.accept()[0] as receiver:
            process = subprocess.Popen([program("bare"), "copy", copy], stdin=receiver.fileno())
        started = time.monotonic()
        for path in files:
            with path.open("rb") as file:
                sender.sendfile(file)
    if process.wait():
        raise RuntimeError("bare.c has failed")
    seconds = time.monotonic() - started
    copy.unlink()
    return seconds
