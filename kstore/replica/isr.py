"""The in-sync replicas as their leader knows them: committed, or with a change in flight.

While a change is in flight the larger of both sets counts for the high watermark, because the controller may decide
either way (rule maximal-isr, KIP-497; Partition.scala, PartitionState).

The states are plain classes for the same reason as the effects (`effects.py`). They never change, because the leader
copies values from them.
"""

from typing import Final


class Committed:
    def __init__(self, isr: frozenset[int]) -> None:
        self.isr: Final = isr

    @property
    def maximal(self) -> frozenset[int]:
        return self.isr

    @property
    def proposed(self) -> None:
        return None


class PendingExpand:
    """An ISR expansion in flight.

    `joining` counts from the proposal on, because it may be elected as soon as the controller accepts.
    """

    def __init__(self, isr: frozenset[int], joining: int) -> None:
        self.isr: Final = isr
        self.joining: Final = joining

    @property
    def maximal(self) -> frozenset[int]:
        return self.isr | {self.joining}

    @property
    def proposed(self) -> frozenset[int]:
        return self.isr | {self.joining}


class PendingShrink:
    """An ISR shrink in flight.

    The `lagging` replicas count until the controller accepts, because they may be elected until then.
    """

    def __init__(self, isr: frozenset[int], lagging: frozenset[int]) -> None:
        self.isr: Final = isr
        self.lagging: Final = lagging

    @property
    def maximal(self) -> frozenset[int]:
        return self.isr

    @property
    def proposed(self) -> frozenset[int]:
        return self.isr - self.lagging


IsrState = Committed | PendingExpand | PendingShrink
