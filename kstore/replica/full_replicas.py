"""The replicas that other brokers have on a full disk, as they have reported them (rule full-disk).

A broker repeats its report while its disk is full. So the report of a broker that has died ends by itself.
"""

from collections.abc import Mapping, Set
from typing import NamedTuple

from kstore.model import TopicPartition
from kstore.replica.partition import Partition

REPORT_MS = 1000
# A report, and the answer to it, count for this long.
VALID_MS = 4 * REPORT_MS


class Report(NamedTuple):
    keys: Set[TopicPartition]
    monotonic_ms: int


class FullReplicas:
    """Keeps `Partition.full_replicas` up to date."""

    def __init__(self, partitions: Mapping[tuple[str, int], Partition]) -> None:
        self._partitions = partitions
        self._reports: dict[int, Report] = {}

    def on_report(self, broker_id: int, keys: Set[TopicPartition], monotonic_ms: int) -> None:
        """Replaces the broker's previous report."""
        previous = self._reports.get(broker_id)
        self._reports[broker_id] = Report(keys, monotonic_ms)
        self._apply(keys if previous is None else keys | previous.keys)

    def expire(self, monotonic_ms: int) -> None:
        for broker_id, report in list(self._reports.items()):
            if monotonic_ms - report.monotonic_ms > VALID_MS:
                del self._reports[broker_id]
                self._apply(report.keys)

    def _apply(self, keys: Set[TopicPartition]) -> None:
        for key in keys:
            if (partition := self._partitions.get(key)) is not None:
                brokers = frozenset(broker_id for broker_id, report in self._reports.items() if key in report.keys)
                partition.full_replicas = brokers or None
