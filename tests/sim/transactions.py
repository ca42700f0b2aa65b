"""Transactions as their producers know them, compared with the markers in the logs and with what readers get.

Every record of a transaction begins with the name of the transaction, and so does the metadata of its offsets. The logs
are followed as far as they are committed, so a marker is known here before any client can hear of it.

Before transaction version 2 a late request counts for the next transaction, if that has the same producer epoch
(KIP-890). Such a transaction is `exposed`: a wrong outcome is counted, and is no violation. Offsets that late requests
write between two transactions are counted too.
"""

import re
from collections import Counter
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from typing import Any

from kstore._native.batches.batch import RecordBatch, iter_batches
from kstore._native.batches.record import COMMIT_MARKER
from kstore.coordinator.writes import ProducerEpoch
from kstore.model import GROUPS_TOPIC, TopicPartition
from kstore.protocol.messages.add_offsets_to_txn import AddOffsetsToTxnRequest
from kstore.protocol.messages.txn_offset_commit import TxnOffsetCommitRequest
from tests.sim.invariants import History, Violation

# The simulated `__consumer_offsets` has only this partition.
GROUPS_PARTITION = TopicPartition(GROUPS_TOPIC, 0)

# Transactional id, number of the producer with that id, number of the transaction.
NAME = re.compile(rb"t\d+\.\d+:\d+")


class Transaction:
    """`partitions` hold acknowledged records of it. `may_commit` is true from the first request to commit until a
    refusal, `is_committed` from the acknowledgement on."""

    __slots__ = (
        "is_committed",
        "is_exposed",
        "may_commit",
        "name",
        "number",
        "outcomes",
        "partitions",
        "producer",
        "timeout_s",
        "transactional_id",
    )

    def __init__(self, transactional_id: str, name: str, number: int, producer: ProducerEpoch, timeout_s: float):
        self.transactional_id = transactional_id
        self.name = name
        self.number = number
        self.producer = producer
        self.timeout_s = timeout_s
        self.is_exposed = False
        self.may_commit = False
        self.is_committed = False
        self.partitions: set[TopicPartition] = set()
        # Partition -> whether its marker says commit.
        self.outcomes: dict[TopicPartition, bool] = {}


class OpenTransaction:
    """Records of one producer in one partition that have no marker yet."""

    __slots__ = ("record_offsets", "since_s", "transactions")

    def __init__(self, since_s: float) -> None:
        self.since_s = since_s
        self.record_offsets: list[int] = []
        self.transactions: dict[str, Transaction] = {}


class Transactions:
    def __init__(self) -> None:
        self._all: dict[str, Transaction] = {}
        self._open: dict[tuple[TopicPartition, int], OpenTransaction] = {}
        self._followed: dict[TopicPartition, int] = {}
        # Partition and offset of a record -> whether its marker says commit. A late EndTxn can split a transaction,
        # so its records in one partition may differ.
        self._record_outcomes: dict[tuple[TopicPartition, int], bool] = {}
        # Transactional id -> numbers of the transactions with offsets: the last acknowledged one, and all in the log.
        self.acknowledged_offsets: dict[str, int] = {}
        self._logged_offsets: dict[str, list[int]] = {}
        # Late requests that are under way.
        self._late: Counter[ProducerEpoch] = Counter()
        # The types of all late requests so far.
        self._late_types: dict[ProducerEpoch, set[type]] = {}
        self.counts: Counter[str] = Counter()

    # --- producers ---

    def begin(self, transactional_id: str, client: str, producer: ProducerEpoch, timeout_s: float) -> Transaction:
        number = len(self._all) + 1
        name = f"{client}:{number}"
        transaction = self._all[name] = Transaction(transactional_id, name, number, producer, timeout_s)
        transaction.is_exposed = self._late[producer] > 0
        return transaction

    @contextmanager
    def late_request(self, producer: ProducerEpoch, request_type: type) -> Iterator[None]:
        """Until the late request has its response, it may count for any transaction that begins."""
        self._late_types.setdefault(producer, set()).add(request_type)
        self._late[producer] += 1
        yield
        self._late[producer] -= 1

    def on_commit_acknowledged(self, transaction: Transaction) -> None:
        transaction.is_committed = True
        self.counts["committed"] += 1
        if GROUPS_PARTITION in transaction.partitions and not transaction.is_exposed:
            self.acknowledged_offsets[transaction.transactional_id] = transaction.number
        self._check(transaction)

    def on_commit_refused(self, transaction: Transaction) -> None:
        transaction.may_commit = False
        self.counts["refused"] += 1
        self._check(transaction)

    def _check(self, transaction: Transaction) -> None:
        outcomes = transaction.outcomes
        if len(set(outcomes.values())) > 1:
            self._fail(transaction, f"{transaction.name} has both markers: {told(outcomes)}")
        elif True in outcomes.values() and not transaction.may_commit:
            self._fail(transaction, f"{transaction.name} was not to be committed: {told(outcomes)}")
        elif False in outcomes.values() and transaction.is_committed:
            self._fail(transaction, f"{transaction.name} was acknowledged as committed: {told(outcomes)}")

    def _fail(self, transaction: Transaction, reason: str) -> None:
        if not transaction.is_exposed:
            raise Violation(reason)
        self.counts["ended by a late request"] += 1

    def check_offset(self, client: str, transactional_id: str, found: int, acknowledged: int) -> None:
        """The committed offset that a client gets is that of the last acknowledged transaction, or a later one."""
        logged = [-1, *self._logged_offsets.get(transactional_id, ())]
        places = {number: place for place, number in enumerate(logged)}
        if acknowledged not in places or places.get(found, -1) < places[acknowledged]:
            raise Violation(f"{client} gets the committed offset {found} after {acknowledged}, the log has {logged}")

    def check_committed(self) -> None:
        """In the end, all records of an acknowledged transaction are committed, and its offsets too."""
        for transaction in self._all.values():
            missing = transaction.partitions - transaction.outcomes.keys()
            if transaction.is_committed and missing:
                self._fail(transaction, f"{transaction.name} was acknowledged, and has no marker in {sorted(missing)}")

    # --- logs ---

    def follow(self, key: TopicPartition, history: History, now_s: float) -> None:
        """Takes the batches of a partition that were committed since the last call."""
        for batch in history.committed[self._followed.get(key, 0) :]:
            for found in iter_batches(batch.content):
                if found.is_control:
                    self._take_marker(key, found)
                elif found.is_transactional:
                    self._take_records(key, found, now_s)
        self._followed[key] = len(history.committed)

    def _take_records(self, key: TopicPartition, batch: RecordBatch, now_s: float) -> None:
        opened = self._open.setdefault((key, batch.producer_id), OpenTransaction(now_s))
        opened.record_offsets.extend(range(batch.base_offset, batch.next_offset))
        for record in batch.records():
            transaction = self._of(bytes(record.value or b""))
            opened.transactions.pop(transaction.name, None)
            opened.transactions[transaction.name] = transaction

    def _take_marker(self, key: TopicPartition, batch: RecordBatch) -> None:
        control = batch.control_record()
        opened = self._open.pop((key, batch.producer_id), None)
        if opened is None or control is None:
            return
        is_commit = control[0] == COMMIT_MARKER
        self._record_outcomes.update({(key, offset): is_commit for offset in opened.record_offsets})
        newest = max(opened.transactions.values(), key=lambda each: each.number)
        for transaction in opened.transactions.values():
            if key == GROUPS_PARTITION and self._has_late_offsets(transaction, batch, is_commit=is_commit):
                self.counts["offsets repeated by a late request"] += 1
                continue
            if transaction is not newest:
                self._fail(newest, f"{key}: {transaction.name} has no marker before {newest.name} begins")
                continue
            if transaction.outcomes.get(key, is_commit) != is_commit:
                self._fail(transaction, f"{transaction.name} has both markers in {key}")
            transaction.outcomes[key] = is_commit
            self._check(transaction)
        if is_commit and key.topic == GROUPS_TOPIC:
            *_, last = opened.transactions.values()
            self._logged_offsets.setdefault(last.transactional_id, []).append(last.number)

    def _has_late_offsets(self, transaction: Transaction, marker: RecordBatch, *, is_commit: bool) -> bool:
        """True if late requests explain a second marker for the offsets of a transaction.

        A late AddOffsetsToTxn opens the next transaction, and a late TxnOffsetCommit writes to it, because offsets have
        no sequence numbers. A later epoch may only abort them.
        """
        return (
            GROUPS_PARTITION in transaction.outcomes
            and self._late_types.get(transaction.producer, set()) >= {AddOffsetsToTxnRequest, TxnOffsetCommitRequest}
            and (marker.producer_epoch == transaction.producer.epoch or not is_commit)
        )

    def _of(self, value: bytes) -> Transaction:
        found = NAME.search(value)
        assert found is not None, value
        return self._all[found.group().decode()]

    def blocking(self, now_s: float, reachable_since_s: float, grace_s: float) -> str | None:
        """Describes a transaction that is open for longer than its timeout plus `grace_s` without an outage, if any."""
        for (key, producer_id), opened in self._open.items():
            timeout_s = max(each.timeout_s for each in opened.transactions.values())
            open_s = now_s - max(opened.since_s, reachable_since_s)
            if open_s > timeout_s + grace_s:
                names = ", ".join(opened.transactions)
                return f"{key}: {names} of producer {producer_id} is open for {open_s:.0f} s, time-out {timeout_s} s"
        return None

    # --- readers ---

    def was_read(self, reader: str, key: TopicPartition, offset: int, value: bytes) -> None:
        """A reader with `read_committed` got a record."""
        if NAME.match(value) and not self._record_outcomes.get((key, offset), False):
            raise Violation(f"{reader} reads offset {offset} of {key}, but {self._of(value).name} is not committed")

    def was_dropped(self, reader: str, key: TopicPartition, offset: int, value: bytes) -> None:
        """A reader with `read_committed` dropped a record as aborted."""
        if self._record_outcomes.get((key, offset), True):
            raise Violation(f"{reader} drops offset {offset} of {key}, but {self._of(value).name} is not aborted")


def told(outcomes: dict[TopicPartition, bool]) -> str:
    return ", ".join(f"{key} {'commit' if is_commit else 'abort'}" for key, is_commit in outcomes.items())


def aborted_offsets(data: bytes, aborted: Iterable[Any]) -> set[int]:
    """The offsets that a consumer drops: `aborted` are the aborted transactions of a fetch response
    (CompletedFetch.java)."""
    waiting = sorted((each.first_offset, each.producer_id) for each in aborted)
    producers: set[int] = set()
    offsets: set[int] = set()
    for batch in iter_batches(data, allow_partial_tail=True):
        while waiting and waiting[0][0] <= batch.last_offset:
            producers.add(waiting.pop(0)[1])
        if batch.is_control:
            producers.discard(batch.producer_id)
        elif batch.is_transactional and batch.producer_id in producers:
            offsets.update(range(batch.base_offset, batch.next_offset))
    return offsets
