"""From which replicas an elected broker completes its log, and when it may lead (rule compare-before-leading).

An eligible replica has all committed records unless its disk is faulty, so one that is alive is always waited for. Any
other replica may be stale. It is accepted while no eligible one is alive, because the controllers take the first broker
that they fence after a power cut for out of sync, although it has every record.
"""

from collections.abc import Set
from dataclasses import dataclass, field
from typing import NamedTuple


class Peers(NamedTuple):
    """The other replicas whose brokers are alive. The `silent` ones have not responded for a while."""

    eligible: Set[int]
    others: Set[int]
    silent: Set[int]


@dataclass
class CompletionSources:
    """The progress of one partition in the leader epoch in which this broker was elected.

    `copies` is the number of disks that have each acknowledged record, or 0 if the topic allows unclean elections.
    """

    leader_epoch: int
    copies: int
    # The replicas that have no further records.
    finished: set[int] = field(default_factory=set)
    # The highest high watermark that another replica has reported.
    committed_end: int = 0
    # True if the last response had records for this partition.
    is_copying: bool = False

    def next_sources(self, peers: Peers) -> Set[int]:
        """The replicas to ask now. Eligible ones come first, because a stale one may continue the log differently."""
        return self._awaited_eligible(peers) or (peers.eligible | peers.others) - self.finished

    def is_complete(self, peers: Peers, log_end_offset: int) -> bool:
        """True if the broker may lead with its log."""
        if self._awaited_eligible(peers) or peers.others - self.finished - peers.silent:
            return False
        if self.copies == 0:
            return True
        return log_end_offset >= self.committed_end and (self.copies == 1 or bool(self.finished))

    def _awaited_eligible(self, peers: Peers) -> Set[int]:
        return peers.eligible - self.finished - (peers.silent if self.copies == 0 else set())
