"""The operations of all clients in one run, with their results. This is the only input of `checker.py`.

Values are unique: the workload sends each once, although its client library may retry. Threads append to the lists
without a lock, and are stopped before the check.
"""

from dataclasses import dataclass, field
from typing import NamedTuple

ACKED, UNKNOWN = "acked", "unknown"
COMMITTED, ABORTED = "committed", "aborted"


class Send(NamedTuple):
    """One produced record. `number` counts the records of its producer; `offset` is -1 if the outcome is unknown."""

    producer: str
    number: int
    partition: int
    value: bytes
    outcome: str
    offset: int = -1


class Read(NamedTuple):
    partition: int
    offset: int
    value: bytes


class Poll(NamedTuple):
    """The records of one poll.

    `sought` has the partitions whose position was set since the previous poll, by a seek or by a rebalance.
    """

    reader: str
    records: tuple[Read, ...]
    sought: frozenset[int] = frozenset()


class EndOffset(NamedTuple):
    """The latest offset of a partition, as a consumer got it. These requests never overlap."""

    partition: int
    offset: int


class Commit(NamedTuple):
    """A commit of a group's offset, or a read of it (`is_read`). `outcome` says whether a commit was acknowledged.

    One thread does both in sequence, and commits only increasing offsets.
    """

    group: str
    offset: int
    outcome: str = ACKED
    is_read: bool = False


class Sent(NamedTuple):
    """A record of a transaction."""

    partition: int
    value: bytes


class Transaction(NamedTuple):
    """One transaction. Each transactional id numbers them from 1. `outcome` is COMMITTED, ABORTED or UNKNOWN.
    If `has_offset` is set, the transaction also commits its number as the offset of the group with the same name.
    """

    transactional_id: str
    number: int
    outcome: str
    records: tuple[Sent, ...]
    has_offset: bool = False
    began_s: float = 0.0
    ended_s: float = 0.0


class GroupOffset(NamedTuple):
    """The committed offset of a transactional id's group, -1 if there is none. The last one is read after all
    transactions."""

    transactional_id: str
    offset: int


@dataclass
class EndRequest:
    """An EndTxn request that a producer sent to the coordinator. `handled_s` is None if no response was seen."""

    transactional_id: str
    producer: tuple[int, int]  # id and epoch
    sent_s: float
    handled_s: float | None = None


@dataclass
class History:
    sends: list[Send] = field(default_factory=list)
    polls: list[Poll] = field(default_factory=list)
    ends: list[EndOffset] = field(default_factory=list)
    commits: list[Commit] = field(default_factory=list)
    # Producers whose client promises that a record is in the log at most once, and in the order of sending.
    idempotent: set[str] = field(default_factory=set)
    # Group -> the readers that are its members: together they read everything.
    groups: dict[str, list[str]] = field(default_factory=dict)
    # Readers that read everything from the beginning after the last producer had stopped.
    final_readers: set[str] = field(default_factory=set)
    # The log start offset of every partition.
    begin: int = 0
    # Errors that a client must never get, such as an offset reset or a corrupt record.
    complaints: list[str] = field(default_factory=list)
    transactions: list[Transaction] = field(default_factory=list)
    group_offsets: list[GroupOffset] = field(default_factory=list)
    # Empty if late requests must do no harm, as from transaction version 2 on.
    end_requests: list[EndRequest] = field(default_factory=list)

    @property
    def acked(self) -> list[Send]:
        return [send for send in self.sends if send.outcome == ACKED]
