"""The steps that the figures of tiered storage measure: on a broker, and with the bare S3 client."""

import os
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from typing import NamedTuple

from obstore.store import S3Store

from benchmarks.side_by_side.brokers import Broker
from benchmarks.side_by_side.load import BATCH_16K, COMMON, UNHINDERED_CONSUMER, Run, load, times_of
from benchmarks.side_by_side.partitions.counters import compiler_seconds
from kstore.cluster.image import TOPIC_RESOURCE
from kstore.cluster.tiered import SEGMENT_BYTES
from kstore.remote.objects import BLOCK_BYTES, OBJECT_BYTES
from tests.fix_broker import Client
from tests.judge.java import wait_until
from tests.judge.topics import create_topic
from tests.judge.wire_client import WireClient
from tests.server.shares.share_clients import configure

RECORD_BYTES = 1000
BARE_READERS = 8


class Topic(NamedTuple):
    """It is filled as an ordinary topic, so that the cost of the appends is not taken for that of the uploads."""

    broker: Broker
    name: str
    partitions: int = 1

    def fill(self, size: float, segment_bytes: int = SEGMENT_BYTES) -> Topic:
        configs = {"segment.bytes": str(segment_bytes), "file.delete.delay.ms": "100"}
        with WireClient(self.broker.port) as client:
            create_topic(client, self.name, self.partitions, configs)
        if size:
            self.append(size)
        return self

    def append(self, size: float) -> None:
        where = {"topic": self.name, "partitions": self.partitions, "records": int(size // RECORD_BYTES)}
        load("produce", self.broker, size=RECORD_BYTES, **where, **COMMON, **BATCH_16K)
        os.sync()

    def base_offsets(self) -> list[int]:
        return [int(each.stem) for each in self.broker.log_directory.glob(f"{self.name}-*/*.log")]

    def turn_on(self, local_bytes: int = 1) -> None:
        configs = {"remote_storage_enable": "true", "local_retention_bytes": local_bytes}
        with Client(self.broker.port) as client:
            assert configure(client, self.name, configs, resource_type=TOPIC_RESOURCE) == "NONE"

    def wait_for_release(self) -> int:
        """Returns the number of released records."""
        wait_until(lambda: len(self.base_offsets()) == self.partitions, timeout=300, what="the release", interval=0.1)
        return sum(self.base_offsets())

    def upload(self) -> float:
        """Returns the broker's CPU seconds for each GB, including the checks and the release."""
        before_s = sum(times_of(self.broker))
        self.turn_on()
        gigabytes = self.wait_for_release() * RECORD_BYTES / 1e9
        return (sum(times_of(self.broker)) - before_s) / gigabytes

    def read(self, records: int | None = None) -> Run:
        """Reads the released records, or this many."""
        where = {"topic": self.name, "partitions": self.partitions, "records": records or sum(self.base_offsets())}
        before_s = compiler_seconds([self.broker.pid])
        run = load("fetch", self.broker, **where, **UNHINDERED_CONSUMER)
        return run._replace(compiler_cpu=max(0, compiler_seconds([self.broker.pid]) - before_s))


class BareClient:
    """obstore with the broker's settings. It reads single blocks. The methods return CPU seconds for each GB."""

    def __init__(self, address: str, size: float) -> None:
        self._store = S3Store.from_url(address, checksum_algorithm="CRC64NVME", unsigned_payload=True)
        self._keys = [f"bare/{number}" for number in range(int(size // OBJECT_BYTES))]
        self._content = os.urandom(OBJECT_BYTES)

    def _measure(self, work: Callable[[str], object], threads: int) -> float:
        before_s = time.process_time()
        with ThreadPoolExecutor(threads) as pool:
            list(pool.map(work, self._keys))
        return (time.process_time() - before_s) / (len(self._keys) * OBJECT_BYTES / 1e9)

    def upload(self) -> float:
        return self._measure(lambda key: self._store.put(key, self._content, use_multipart=False), 1)

    def read(self) -> float:
        def read_blocks(key: str) -> None:
            for position in range(0, OBJECT_BYTES, BLOCK_BYTES):
                self._store.get_range(key, start=position, length=BLOCK_BYTES)

        return self._measure(read_blocks, BARE_READERS)
