"""The leader and the replicas of a partition."""

from collections.abc import Collection
from typing import NamedTuple

OFFLINE, UNDER_MIN_ISR, SHORT = "offline", "under min ISR", "under-replicated"


class Partition(NamedTuple):
    """The metadata of a partition. `leader` is None if there is none.

    `copying` lists the replicas that a move adds, and that are not yet in sync. They have not failed (KIP-352).
    """

    topic: str
    number: int
    leader: int | None
    replicas: list[int]
    isr: list[int]
    copying: Collection[int] = ()

    def with_adding(self, adding: Collection[int]) -> Partition:
        return self._replace(copying=[each for each in self.replicas if each in adding and each not in self.isr])

    @property
    def lacks_replicas(self) -> bool:
        return self.leader is None or len(self.isr) + len(self.copying) < len(self.replicas)

    def state(self, min_isr: int, *, has_kafka_leader: bool = False) -> str | None:
        """The problem of the partition, or None. `min_isr` has no effect above the number of replicas.

        In that number, Kafka includes the replicas that are still being copied.
        """
        if self.leader is None:
            return OFFLINE
        if len(self.isr) < min(min_isr, len(self.replicas) - (0 if has_kafka_leader else len(self.copying))):
            return UNDER_MIN_ISR
        return SHORT if self.lacks_replicas else None
