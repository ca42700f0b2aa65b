"""The transaction coordinator alone: transactions a second, and the memory of a million transactional ids."""

import subprocess
import sys
from collections.abc import Callable
from itertools import count
from typing import Any

import pytest

from kstore.coordinator.transaction.config import TransactionConfig
from kstore.coordinator.transaction.partition_set import PartitionSet
from kstore.coordinator.transaction.requests import InitRequest
from kstore.coordinator.transaction.shard import TransactionShard
from kstore.coordinator.transaction.transaction import Decision
from kstore.coordinator.writes import ProducerEpoch
from kstore.model import TopicPartition

pytestmark = pytest.mark.benchmark(group="transactions")

PARTITIONS = PartitionSet(TopicPartition("orders", number) for number in range(4))
TRANSACTIONS = 200
IDS = 1_000_000


class Coordinator:
    """A shard whose records and markers are committed at once."""

    def __init__(self) -> None:
        self.shard = TransactionShard(0, TransactionConfig())
        self.shard.wall_offset_ms = 1_700_000_000_000
        self.shard.finish_loading(0)
        self.producer_ids = count()

    def take(self, decision: Decision) -> Any:
        """The result of the last response."""
        results = [result for _, result in decision.responses]
        for write in decision.writes:
            results.append(self.take(self.shard.on_committed(write, base_offset=0, monotonic_ms=0)))
        for each in decision.markers:
            self.take(self.shard.on_marked(each.transactional_id, each.producer, each.partitions, 0))
        return next((result for result in reversed(results) if result is not None), None)

    def initialize(self, name: str) -> ProducerEpoch:
        request = InitRequest(name, 60_000)
        producer: ProducerEpoch = self.take(self.shard.init_producer_id(0, request, lambda: next(self.producer_ids), 0))
        return producer

    def run_transaction(self, name: str, producer: ProducerEpoch) -> None:
        self.take(self.shard.add_partitions(0, name, producer, PARTITIONS, 0))
        self.take(self.shard.end_transaction(0, name, producer, commit=True, monotonic_ms=0))


def test_transactions_of_four_partitions(measure: Callable[..., Any]) -> None:
    coordinator = Coordinator()
    producer = coordinator.initialize("t")

    def run() -> None:
        for _ in range(TRANSACTIONS):
            coordinator.run_transaction("t", producer)

    measure(run, "transactions", TRANSACTIONS)


def test_memory_of_a_transactional_id(benchmark: Any, goal: Callable[..., None]) -> None:
    """In a process of its own, which begins with little memory."""

    def run() -> int:
        command = [sys.executable, "-m", __name__]
        return int(subprocess.run(command, check=True, capture_output=True, text=True).stdout)

    size = benchmark.pedantic(run, rounds=1)
    benchmark.extra_info.update(bytes=size)
    goal(size, 1000, "bytes")


def resident_bytes() -> int:
    with open("/proc/self/status") as status:
        return next(int(line.split()[1]) * 1024 for line in status if line.startswith("VmRSS"))


def main() -> None:
    coordinator = Coordinator()
    before = resident_bytes()
    for number in range(IDS):
        coordinator.initialize(f"transactional-id-{number}")
    print((resident_bytes() - before) // IDS)


if __name__ == "__main__":
    main()
