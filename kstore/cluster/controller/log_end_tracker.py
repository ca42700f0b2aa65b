"""Log ends that replicas have reported, for partitions whose next leader depends on them.

Used for partitions that await log ends (log_comparison.py), and for partitions that an administrator wants to
elect uncleanly.
"""

import logging
from collections.abc import Collection, Container, Mapping

from kstore.cluster.controller.log_comparison import LogEnd
from kstore.cluster.image import PartitionImage
from kstore.model import TopicPartition

log = logging.getLogger(__name__)

# A live replica that does not respond to this many log-end queries is treated as if its broker were down.
MAX_UNANSWERED_QUERIES = 5


class LogEndTracker:
    def __init__(self) -> None:
        # Partitions without a leader whose ISR members may have lost records (rule last-replica-standing).
        self.awaiting: set[TopicPartition] = set()
        self._ends: dict[TopicPartition, Mapping[int, LogEnd]] = {}
        self._unanswered_queries: dict[TopicPartition, int] = {}

    def wait_for(self, key: TopicPartition) -> None:
        if key not in self.awaiting:
            self.forget(key)  # drop log ends from an earlier query of an administrator
            self.awaiting.add(key)

    def ends_of(self, key: TopicPartition) -> Mapping[int, LogEnd] | None:
        """Broker id -> log end; None if the replicas have not been asked yet."""
        return self._ends.get(key)

    def record(self, key: TopicPartition, ends: Mapping[int, LogEnd]) -> None:
        self._ends[key] = ends

    def record_and_log(self, key: TopicPartition, partition: PartitionImage, ends: Mapping[int, LogEnd]) -> None:
        if ends != self._ends.get(key):
            shown = ", ".join(
                f"broker {id}: offset {end.offset} in epoch {end.epoch}" for id, end in sorted(ends.items())
            )
            missing = [replica for replica in partition.replicas if replica not in ends]
            log.info("%s: comparing logs, isr=%s, log ends={%s}, missing=%s", key, list(partition.isr), shown, missing)
        self._ends[key] = ends

    def should_ask_again(self, key: TopicPartition, *, silent: Container[int]) -> bool:
        """Counts a log-end query that live replicas left unanswered.

        True until MAX_UNANSWERED_QUERIES is reached, because they may only be slow. False if all have answered.
        """
        if not silent:
            self._unanswered_queries.pop(key, None)
            return False
        self._unanswered_queries[key] = self._unanswered_queries.get(key, 0) + 1
        return self._unanswered_queries[key] < MAX_UNANSWERED_QUERIES

    def forget(self, key: TopicPartition) -> None:
        self.awaiting.discard(key)
        self._ends.pop(key, None)
        self._unanswered_queries.pop(key, None)

    def forget_topics(self, names: Container[str]) -> None:
        for key in [key for key in self.awaiting | self._ends.keys() if key.topic in names]:
            self.forget(key)

    def forget_brokers(self, broker_ids: Collection[int]) -> None:
        """Drops the log ends of these brokers, because their logs may have changed since they responded."""
        self._ends = {
            key: {id: end for id, end in ends.items() if id not in broker_ids} for key, ends in self._ends.items()
        }
