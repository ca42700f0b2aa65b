"""Anomalies of transactions, as readers with `read_committed` see them.

    aborted-read          a record of an aborted transaction was read
    lost-transaction      committed, and no record was read
    torn-transaction      some records were read, and others were not
    transaction-order     a later transaction of a producer lies before an earlier one
    offset-too-early      a group has the offset of a transaction whose records are not committed
    offset-missing        in the end a group has an older offset than that of a committed transaction

Before transaction version 2 a late EndTxn request ends the next transaction, if that has the same producer epoch
(KIP-890). Such a transaction is exposed, and its anomalies are only counted. They may have another cause, which the
markers in the logs show.
"""

from collections import defaultdict
from collections.abc import Iterator
from typing import NamedTuple

from tests.chaos.history import ABORTED, COMMITTED, UNKNOWN, History, Transaction

# A request without a response is in flight for at most this long, because no fault lasts longer.
LATE_S = 30

Places = dict[bytes, set[tuple[int, int]]]  # value -> partitions and offsets


class TransactionAnomaly(NamedTuple):
    kind: str
    what: str
    is_exposed: bool


def transaction_anomalies(history: History, places: Places) -> Iterator[TransactionAnomaly]:
    """`places` has the partitions and offsets at which any reader found each value."""
    for transaction in history.transactions:
        kind = wrong_outcome(transaction, places)
        if kind is not None:
            found = [sent for sent in transaction.records if sent.value in places]
            partitions = sorted({sent.partition for sent in found})
            what = f"{len(found)} of {len(transaction.records)} records were read, in partitions {partitions}"
            yield anomaly(history, transaction, kind, what)
    yield from order_anomalies(history, places)
    yield from offset_anomalies(history, places)


def anomaly(history: History, transaction: Transaction, kind: str, what: str) -> TransactionAnomaly:
    told = f"{name_of(transaction)}, {transaction.outcome}: {what}"
    return TransactionAnomaly(kind, told, is_exposed(history, transaction))


def name_of(transaction: Transaction) -> str:
    return f"{transaction.transactional_id}:{transaction.number}"


def wrong_outcome(transaction: Transaction, places: Places) -> str | None:
    found = sum(sent.value in places for sent in transaction.records)
    if transaction.outcome == ABORTED:
        return "aborted-read" if found else None
    if 0 < found < len(transaction.records):
        return "torn-transaction"
    if transaction.outcome == COMMITTED and not found:
        return "lost-transaction"
    return None


def order_anomalies(history: History, places: Places) -> Iterator[TransactionAnomaly]:
    """Uses the offsets that were read, so that transactions with an unknown outcome are checked too."""
    ends: dict[tuple[str, int], tuple[int, Transaction]] = {}  # the last offset so far
    for transaction in sorted(history.transactions, key=lambda each: (each.transactional_id, each.number)):
        for sent in transaction.records:
            for partition, offset in sorted(places.get(sent.value, ())):
                key = (transaction.transactional_id, partition)
                end, before = ends.get(key, (-1, transaction))
                if offset < end:
                    what = f"a record lies at {partition}@{offset}, and {name_of(before)} has one at {end}"
                    yield anomaly(history, transaction, "transaction-order", what)
                ends[key] = max((end, before), (offset, transaction))


def offset_anomalies(history: History, places: Places) -> Iterator[TransactionAnomaly]:
    """Only the last offset must be the newest, because a coordinator that is cut off responds with old offsets."""
    known = {(each.transactional_id, each.number): each for each in history.transactions}
    committed: dict[str, dict[int, Transaction]] = defaultdict(dict)
    for transaction in history.transactions:
        if transaction.has_offset and any(sent.value in places for sent in transaction.records):
            committed[transaction.transactional_id][transaction.number] = transaction
    for transactional_id, offset in history.group_offsets:
        if offset >= 0 and offset not in committed[transactional_id]:
            nothing = Transaction(transactional_id, offset, UNKNOWN, ())
            transaction = known.get((transactional_id, offset), nothing)
            yield anomaly(history, transaction, "offset-too-early", "its group has the offset")
    for transactional_id, offset in dict(history.group_offsets).items():
        newest = max(committed[transactional_id], default=-1)
        if offset < newest:
            transaction = committed[transactional_id][newest]
            yield anomaly(history, transaction, "offset-missing", f"its group has the offset {offset}")


def is_exposed(history: History, transaction: Transaction) -> bool:
    """Whether an EndTxn request of an earlier transaction, with the same producer epoch, was still under way."""
    requests = [each for each in history.end_requests if each.transactional_id == transaction.transactional_id]
    own = {each.producer for each in requests if transaction.began_s <= each.sent_s <= transaction.ended_s}
    return any(
        each.sent_s < transaction.began_s < (each.handled_s or each.sent_s + LATE_S)
        and (not own or each.producer in own)
        for each in requests
    )
