"""Compares one replica with the model: its table, its files and its memory."""

from pathlib import Path

from kstore._native.batches.batch import iter_batches
from kstore.log.partition.gaps import removed_segments
from kstore.log.partition.partition_log import TXN_COMMITTED, PartitionLog
from tests.aging.model import Model, Table, offsets_in, table_of
from tests.sim.transactions import aborted_offsets
from tests.sim.year.writer import VALUE_BYTES

# A record in a batch of its own, and a marker.
RECORD_BYTES = VALUE_BYTES + 160
# A segment has three indexes and a snapshot.
FILES_PER_SEGMENT = 5


def committed_table(log: PartitionLog) -> Table:
    records, offset = [], log.log_start_offset
    while offset < log.last_stable_offset:
        found = log.read(offset, max_bytes=1 << 20, upper_bound=TXN_COMMITTED)
        data = found.records if isinstance(found.records, bytes) else found.records.read()
        assert data, f"a reader stops at offset {offset}"
        aborted = aborted_offsets(data, found.aborted_transactions or ())
        for batch in iter_batches(data):
            if not batch.is_control and batch.base_offset not in aborted:
                records += [(record.key, record.value) for record in batch.records() if record.offset >= offset]
            offset = batch.next_offset
    return table_of(records)


def check_table(log: PartitionLog, model: Model, now_ms: int) -> None:
    model.check_start(log.log_start_offset, now_ms)
    assert not removed_segments(log.directory.names(), -1), "an index has outlived its segment"
    found, expected = committed_table(log), model.table(log.log_start_offset)
    assert found.keys() <= expected.keys(), f"deleted keys are back: {sorted(found.keys() - expected.keys())}"
    assert found == expected, f"wrong values: {[key for key in expected if found.get(key) != expected[key]]}"


def stored_offsets(machine: Path, topic: str) -> list[int]:
    """The offsets in all files of a broker, also in removed segments and replicas."""
    return [offset for path in machine.glob(f"*/{topic}-*/*.log*") for offset in offsets_in(path.read_bytes())]


def check_size(log: PartitionLog, live_records: int) -> None:
    """For a log that has been idle for longer than all its deadlines."""
    files = list(Path(log.directory.path).iterdir())
    size, live_bytes = sum(path.stat().st_size for path in files), (live_records + 1) * RECORD_BYTES
    segments = 3 + 3 * live_bytes // log.config.segment_bytes
    assert size <= 2 * live_bytes + 4096, f"{size} bytes for {live_records} records"
    assert len(log.segments) <= segments, f"{len(log.segments)} segments for {live_records} records"
    assert len(files) <= FILES_PER_SEGMENT * segments, f"{len(files)} files for {live_records} records"
    assert not log.producer_state.producers, "expired producers are in memory"
    assert not any(segment.txn_index.entries() for segment in log.segments), "aborted transactions are in memory"
