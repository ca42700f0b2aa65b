"""The replicas that a reassignment adds to a partition, and when they begin to count (rule added-replica)."""

from collections.abc import Set
from typing import NamedTuple


class Move(NamedTuple):
    """`eligible` are the replicas outside the ISR that the controller may elect (KIP-966). It is None with ZooKeeper,
    where no controller keeps such a list."""

    adding: frozenset[int] = frozenset()
    eligible: frozenset[int] | None = None

    def copying(self, isr: Set[int]) -> frozenset[int]:
        """The added replicas that cannot be elected, so that no commit has to wait for them."""
        return self.adding.difference(isr, self.eligible or ())

    def after_shrink(self, removed: Set[int]) -> Move:
        """The response to a proposal does not say which replicas are eligible, so all count until the metadata does."""
        return self if self.eligible is None else self._replace(eligible=self.eligible.union(removed))


NO_MOVE = Move()
