"""Works out the markers that lay in a damaged range, because they decide on sound records before it.

Without its marker a transaction would share the fate of its producer's next one.
"""

from collections.abc import Iterable
from contextlib import suppress

from kstore._native.batches.batch import RecordBatch
from kstore._native.batches.record import ABORT_MARKER, COMMIT_MARKER
from kstore.cli.repair.stored import StoredLog
from kstore.cli.terminal.errors import UsageError
from kstore.errors import CorruptIndexError, CorruptRecordError
from kstore.log.producers.producer_snapshots import decode_snapshot
from kstore.log.repair.without_copy import Marker
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.segment.transaction_index import AbortedTxn, parse_aborted
from kstore.log.storage.checkpoint_file import TXN_INDEX_SUFFIX
from kstore.log.storage.directory import SNAPSHOT_SUFFIX, offset_of


def lost_markers(log: StoredLog, damaged: DamagedRange, before: Iterable[RecordBatch]) -> dict[int, Marker]:
    """The markers by their offsets. `before` has the batches of the log up to the damaged range. Raises UsageError,
    OSError."""
    open_txns: dict[int, None] = {}
    epochs: dict[int, int] = {}
    for batch in before:
        if batch.is_control:
            open_txns.pop(batch.producer_id, None)
        elif batch.is_transactional:
            open_txns[batch.producer_id], epochs[batch.producer_id] = None, batch.producer_epoch
    markers, offsets = {}, range(damaged.first_offset, damaged.end_offset)
    for txn in _aborted(log):
        if txn.first_offset < damaged.first_offset <= txn.last_offset:
            open_txns.pop(txn.producer_id, None)
        if txn.last_offset in offsets:
            markers[txn.last_offset] = Marker(ABORT_MARKER, txn.producer_id, epochs.get(txn.producer_id, 0))
    free = (offset for offset in offsets if offset not in markers)
    aborting = {marker.producer_id for marker in markers.values()}
    committed = [each for each in open_txns if each in aborting or _has_ended_in(log, damaged, each)]
    return markers | {at: Marker(COMMIT_MARKER, each, epochs[each]) for each, at in zip(committed, free, strict=False)}


def _aborted(log: StoredLog) -> list[AbortedTxn]:
    names = [name for name in log.directory.names() if name.endswith(TXN_INDEX_SUFFIX)]
    try:
        return [txn for name in names for txn in parse_aborted(log.directory.read_file(name) or b"", name)]
    except CorruptIndexError as error:
        raise UsageError(f"{error}; start and stop the broker first") from None


def _has_ended_in(log: StoredLog, damaged: DamagedRange, producer_id: int) -> bool:
    """True if a transaction that was open before the damaged range, and was not aborted, needs a commit marker in
    it."""
    for batch in log.batches(damaged.end_offset):
        if batch.is_control and batch.producer_id == producer_id and (marker := batch.control_record()):
            kind, _ = marker
            return kind == ABORT_MARKER
    for name in log.directory.names():
        if name.endswith(SNAPSHOT_SUFFIX) and offset_of(name) >= damaged.end_offset:
            with suppress(CorruptRecordError):
                own = [
                    each
                    for each in decode_snapshot(log.directory.read_file(name) or b"")
                    if each.producer_id == producer_id
                ]
                return not any(0 <= each.current_txn_first_offset < damaged.first_offset for each in own)
    raise UsageError(
        f"{log.name}: {damaged} may end a transaction of producer {producer_id}; start and stop the broker first"
    )
