"""The in-sync replicas as their leader knows them: committed, or with a change in flight.

While a change is in flight the larger of both sets counts for the high watermark, because the controller may decide
either way (rule maximal-isr, KIP-497; Partition.scala, PartitionState).
"""

from typing import NamedTuple


class Committed(NamedTuple):
    isr: frozenset[int]

    @property
    def maximal(self) -> frozenset[int]:
        return self.isr

    @property
    def proposed(self) -> None:
        return None


class PendingExpand(NamedTuple):
    """An ISR expansion in flight.

    `joining` counts from the proposal on, because it may be elected as soon as the controller accepts.
    """

    isr: frozenset[int]
    joining: int

    @property
    def maximal(self) -> frozenset[int]:
        return self.isr | {self.joining}

    @property
    def proposed(self) -> frozenset[int]:
        return self.isr | {self.joining}


class PendingShrink(NamedTuple):
    """An ISR shrink in flight.

    The `lagging` replicas count until the controller accepts, because they may be elected until then.
    """

    isr: frozenset[int]
    lagging: frozenset[int]

    @property
    def maximal(self) -> frozenset[int]:
        return self.isr

    @property
    def proposed(self) -> frozenset[int]:
        return self.isr - self.lagging


type IsrState = Committed | PendingExpand | PendingShrink
