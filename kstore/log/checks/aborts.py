"""Compares the transaction index of a segment with its markers.

An aborted transaction must be in the index of the segment with its marker. Otherwise its records are read as committed
(TransactionIndex.java).
"""

from collections.abc import Iterable, Iterator

from kstore.log.segment.transaction_index import AbortedTxn
from kstore.model import LONG_MAX


def index_faults(
    entries: Iterable[AbortedTxn],
    aborts: Iterable[tuple[int, int, int, int]],
    *,
    complete_offset: int = LONG_MAX,
    log_start_offset: int = 0,
    end_offset: int = LONG_MAX,
) -> Iterator[str]:
    """`aborts` are those of a `BatchCheck`, which has seen all batches from `complete_offset` to `end_offset`.

    Earlier batches of a transaction may have been deleted or compacted. Batches below the log start demand nothing,
    because a recovery does not read them.
    """
    markers = {(found.producer_id, found.last_offset): found for found in map(AbortedTxn._make, aborts)}
    previous, complete_offset = -1, max(complete_offset, log_start_offset)
    for entry in entries:
        what = f"the aborted transaction of producer {entry.producer_id} up to offset {entry.last_offset}"
        found = markers.pop((entry.producer_id, entry.last_offset), None)
        if not 0 <= entry.first_offset < entry.last_offset or entry.last_offset <= previous:
            yield f"{what} does not follow the previous one"
        elif found is None:
            if log_start_offset <= entry.last_offset < end_offset:
                yield f"{what} has no marker in the log"
        elif (
            log_start_offset <= found.first_offset < entry.first_offset
            or complete_offset <= entry.first_offset < found.first_offset
        ):
            yield f"{_describe(found)}, the index says that it began at {entry.first_offset}"
        elif complete_offset <= found.last_stable_offset < entry.last_stable_offset:
            yield f"{what} hides a transaction that began at {found.last_stable_offset}"
        previous = max(previous, entry.last_offset)
    for found in markers.values():
        if found.first_offset >= log_start_offset:
            yield f"{_describe(found)}, and is not in the index: its records are read as committed"


def _describe(txn: AbortedTxn) -> str:
    return (
        f"the transaction of producer {txn.producer_id} from offset {txn.first_offset} was aborted at {txn.last_offset}"
    )
