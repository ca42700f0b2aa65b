"""A leader's batches alone give its log again, whatever a client sends: on a follower, and in a recovery.

The follower's state is compared with the leader's after each step, and its files at the end. Then the leader's log is
opened with recovery and compared with itself. A refused batch and a duplicate change nothing.
"""

import errno
import tempfile
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

from kstore._native.checksum import crc32c
from kstore.errors import (
    CorruptRecordError,
    InvalidProduceError,
    InvalidRecordError,
    KafkaError,
    KafkaStorageError,
)
from kstore.log.config import LogConfig
from kstore.log.partition.append import CLIENT, COORDINATOR, LogAppendInfo, SlowBatchError
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.storage import log_dir
from kstore.model import LONG_MAX, MAX_SEQUENCE
from tests._native.storage.test_file_records import files_limited_to
from tests.log.build import NOW, batch, batches_of, content, marker, open_log

# Positions of fields in the header of a batch (DefaultRecordBatch.java).
CRC, ATTRIBUTES, LAST_OFFSET_DELTA, MAX_TIMESTAMP, COUNT = 17, 21, 23, 35, 57
LOG_APPEND_TIME, TRANSACTIONAL, CONTROL, DELETE_HORIZON, CODEC = 0x08, 0x10, 0x20, 0x40, 0x07


def state_of(log: PartitionLog, *, is_recovered: bool = False) -> dict[str, object]:
    """The state that follows from the batches. An empty segment and an epoch without records are left out, because a
    refused batch may begin them. A log that `is_recovered` has producers from a snapshot, with their last batch only.
    """
    producers = log.producer_state
    return {
        "offsets": (log.log_start_offset, log.last_stable_offset, log.high_watermark, log.log_end_offset),
        "epochs": [entry for entry in log.leader_epoch_cache.entries if entry.start_offset < log.log_end_offset],
        "segments": [(each.base_offset, each.size, each.max_timestamp) for each in log.segments if each.size],
        "open transactions": [(txn.producer_id, txn.first_offset) for txn in producers.ongoing.values()],
        "aborted transactions": list(log.collect_aborted_transactions(0, log.log_end_offset)),
        "producers": {
            producer_id: (
                entry.epoch,
                entry.coordinator_epoch,
                entry.current_txn_first_offset,
                entry.batches[-1:] if is_recovered else (list(entry.batches), entry.last_timestamp),
            )
            for producer_id, entry in producers.producers.items()
        },
    }


def files_in(path: Path, pattern: str = "*") -> dict[str, bytes]:
    return {file.name: file.read_bytes() for file in path.glob(pattern)}


def with_field(records: bytearray, position: int, size: int, change: Callable[[int], int]) -> None:
    """Changes a number in the header and makes the CRC right again."""
    value = change(int.from_bytes(records[position : position + size], "big", signed=True))
    records[position : position + size] = value.to_bytes(size, "big", signed=True)
    records[CRC : CRC + 4] = crc32c(bytes(records[ATTRIBUTES:])).to_bytes(4, "big")


def with_attribute(bits: int) -> Callable[[bytearray], None]:
    return lambda records: with_field(records, ATTRIBUTES, 2, lambda attributes: attributes | bits)


def damage_last_byte(records: bytearray) -> None:
    records[-1] ^= 1


def set_base_offset(records: bytearray) -> None:
    records[7] = 1


def set_leader_epoch(records: bytearray) -> None:
    records[12:16] = b"\0\0\0\7"


FAULTS: dict[str, Callable[[bytearray], None]] = {
    "base offset": set_base_offset,
    "codec": with_attribute(CODEC),
    "control": with_attribute(CONTROL),
    "count": lambda records: with_field(records, COUNT, 4, lambda count: count + 1),
    "crc": damage_last_byte,
    "cut": lambda records: records.__delitem__(slice(-3, None)),
    "delete horizon": with_attribute(DELETE_HORIZON),
    "last offset delta": lambda records: with_field(records, LAST_OFFSET_DELTA, 4, lambda delta: delta + 1),
    "leader epoch": set_leader_epoch,
    "log append time": with_attribute(LOG_APPEND_TIME),
    "max timestamp": lambda records: with_field(records, MAX_TIMESTAMP, 8, lambda timestamp: timestamp - 1),
    "more bytes": lambda records: records.extend(b"more"),
    "no records": lambda records: with_field(records, COUNT, 4, lambda _: 0),
    "transactional": with_attribute(TRANSACTIONAL),
    "two batches": lambda records: records.extend(bytes(records)),
}


class Producer(NamedTuple):
    """How the batch of an idempotent producer relates to its last one."""

    id: int
    epoch_step: int = 0
    sequence: str = "next"


class Send(NamedTuple):
    records: int = 1
    value_size: int = 5
    timestamp: int = NOW
    has_key: bool = True
    compression: int = 0
    producer: Producer | None = None
    fault: str | None = None
    is_transactional: bool = False  # needs a producer
    # Time since the last step.
    elapsed_ms: int = 0
    leader_epoch_step: int = 0
    is_committed: bool = True


class EndTransaction(NamedTuple):
    """Opens a transaction and ends it, as a coordinator does, or leaves it open."""

    producer_id: int
    is_ended: bool = True
    is_commit: bool = True
    is_committed: bool = True  # the marker is replicated
    # Epochs of the marker.
    epoch_step: int = 0
    coordinator_epoch: int = 0


Step = Send | EndTransaction | LogConfig
Result = LogAppendInfo | KafkaError


class Replicas:
    """A leader's log, and a follower's log that gets each batch at once."""

    def __init__(self, root: Path, config: LogConfig) -> None:
        self.paths = root / "leader", root / "follower"
        self.leader, self.follower = (open_log(path, config) for path in self.paths)
        self.now_ms = NOW
        self.leader_epoch = 0

    def do(self, step: Step) -> None:
        if isinstance(step, LogConfig):
            self.configure(step)
        elif isinstance(step, EndTransaction):
            self.run_transaction(step)
        else:
            self.send(step)

    def configure(self, config: LogConfig) -> None:
        """Keeps the limits of the indexes, because a recovery applies the last ones to all segments."""
        old = self.leader.config
        new = config._replace(
            index_interval_bytes=old.index_interval_bytes, segment_index_bytes=old.segment_index_bytes
        )
        for log in (self.leader, self.follower):
            log.update_config(new)

    def send(self, step: Send) -> Result:
        self.now_ms += step.elapsed_ms
        self.leader_epoch += step.leader_epoch_step
        return self.append(self.records_of(step), is_committed=step.is_committed)

    def records_of(self, step: Send) -> bytearray:
        identity = {} if step.producer is None else self.identity_of(step.producer)
        records = batch(
            step.records,
            timestamp=step.timestamp,
            key=b"key" if step.has_key else None,
            value=bytes(step.value_size),
            compression=step.compression,
            transactional=step.is_transactional and step.producer is not None,
            **identity,  # type: ignore[arg-type]
        )
        if step.fault is not None:
            FAULTS[step.fault](records)
        return records

    def identity_of(self, producer: Producer) -> dict[str, int]:
        entry = self.leader.producer_state.producers.get(producer.id)
        if entry is None:
            # A producer may begin anywhere, so its sequence soon starts again at 0.
            first = {"next": 0, "repeated": 7, "skipped": MAX_SEQUENCE - 2}[producer.sequence]
            return {"producer_id": producer.id, "producer_epoch": producer.epoch_step, "base_sequence": first}
        epoch = max(entry.epoch + producer.epoch_step, -1)
        following = entry.last_sequence + 1 if entry.last_sequence < MAX_SEQUENCE else 0
        if producer.epoch_step > 0:
            following = 0
        sequence = following
        if producer.sequence == "repeated" and entry.batches:
            sequence = entry.batches[0].first_sequence
        elif producer.sequence == "skipped":
            sequence = min(following + 1, MAX_SEQUENCE)
        return {"producer_id": producer.id, "producer_epoch": epoch, "base_sequence": sequence}

    def append(self, records: bytearray, *, is_committed: bool = True, origin: str = CLIENT) -> Result:
        """Appends the batch to the leader and replicates it."""
        leader = self.leader
        before, end_offset = state_of(leader), leader.log_end_offset
        # A request has other fields around the batch.
        buffer = bytearray(b"before") + records + b"after"
        result: Result
        try:
            result = leader.append_as_leader(
                buffer, len(b"before"), len(records), leader_epoch=self.leader_epoch, now_ms=self.now_ms, origin=origin
            )
        except KafkaError as error:
            result = error
        assert buffer.startswith(b"before")
        assert buffer.endswith(b"after")
        if isinstance(result, KafkaError) or result.is_duplicate:
            assert state_of(leader) == before
            if leader.segments.active.size == 0:
                self.follower.roll(now_ms=self.now_ms)  # The leader rolls before it checks the producer.
        else:
            assert (result.first_offset, result.last_offset + 1) == (end_offset, leader.log_end_offset)
            self.replicate(result)
            if is_committed:
                leader.maybe_increment_high_watermark(leader.log_end_offset)
                self.follower.update_high_watermark(leader.high_watermark)
        assert state_of(self.follower) == state_of(leader)
        return result

    def replicate(self, appended: LogAppendInfo) -> None:
        records = content(self.leader.read(appended.first_offset, 1 << 30))
        copied = self.follower.append_as_follower(records, leader_epoch=self.leader_epoch, now_ms=self.now_ms)
        for name in ("first_offset", "last_offset", "record_count", "size_in_bytes"):
            assert getattr(copied, name) == getattr(appended, name), name
        assert copied.last_leader_epoch == self.leader_epoch

    def run_transaction(self, step: EndTransaction) -> None:
        identity = self.identity_of(Producer(step.producer_id))
        parts = [batch(transactional=True, **identity)]  # type: ignore[arg-type]
        if step.is_ended:
            epoch = identity["producer_epoch"] + step.epoch_step
            parts.append(
                marker(step.producer_id, epoch, commit=step.is_commit, coordinator_epoch=step.coordinator_epoch)
            )
        for each in parts:
            self.append(bytearray(each), is_committed=step.is_committed, origin=COORDINATOR)

    def close(self) -> None:
        """Closes both logs, compares their files, and recovers the leader's log."""
        # The last batch tells the follower an epoch that has only had refused batches.
        self.configure(LogConfig())
        assert isinstance(self.send(Send()), LogAppendInfo)
        state = state_of(self.leader, is_recovered=True)
        for log in (self.leader, self.follower):
            log.flush(now_ms=self.now_ms)
            log.close()
        assert files_in(self.paths[1]) == files_in(self.paths[0])
        recovered = open_log(self.paths[0], self.leader.config, clean_shutdown=False, now_ms=self.now_ms)
        recovered.update_high_watermark(self.leader.high_watermark)
        assert state_of(recovered, is_recovered=True) == state
        recovered.flush(now_ms=self.now_ms)
        recovered.close()
        for pattern in ("*.log", "*.index", "*.txnindex", "leader-epoch-checkpoint"):
            assert files_in(self.paths[0], pattern) == files_in(self.paths[1], pattern)


@pytest.fixture
def replicas(tmp_path: Path) -> Iterator[Replicas]:
    """Replicas with one record."""
    made = Replicas(tmp_path, LogConfig())
    made.send(Send())
    yield made
    made.close()


def first_offset(result: Result) -> int:
    assert isinstance(result, LogAppendInfo), result
    return result.first_offset


def rarely(*values: Any, usually: Any) -> st.SearchStrategy[Any]:
    """One of `values` in one case out of twenty, because most batches should be ordinary."""
    return st.sampled_from([usually] * 19 * len(values) + list(values))


def mostly(usual: st.SearchStrategy[Any], other: st.SearchStrategy[Any]) -> st.SearchStrategy[Any]:
    return rarely(other, usually=usual).flatmap(lambda strategy: strategy)


TIMESTAMPS = st.one_of(
    st.integers(NOW - 3_000, NOW + 3_000), st.sampled_from([-(2**62), -2, -1, 0, NOW + 10**9, LONG_MAX - 1, LONG_MAX])
)
PRODUCERS = st.builds(
    Producer,
    id=st.integers(1, 3),
    epoch_step=rarely(1, -1, usually=0),
    sequence=rarely("repeated", "skipped", usually="next"),
)
SENDS = st.builds(
    Send,
    records=st.integers(1, 5),
    value_size=st.sampled_from([0, 5, 60, 400]),
    timestamp=mostly(st.just(NOW), TIMESTAMPS),
    has_key=rarely(False, usually=True),
    compression=st.sampled_from([0, 0, 0, 1, 2, 3, 4]),
    producer=st.one_of(st.none(), PRODUCERS),
    fault=rarely(*sorted(FAULTS), usually=None),
    is_transactional=st.booleans(),
    elapsed_ms=st.sampled_from([0, 0, 1, 700]),
    leader_epoch_step=rarely(1, usually=0),
    is_committed=st.sampled_from([True, True, True, False]),
)
# Names are given as strings, because `st.builds` would also choose values for all other keys.
CONFIGS = st.fixed_dictionaries(
    {
        "segment_bytes": rarely(1000, 400, usually=1 << 20),
        "segment_ms": rarely(1_000, 1, usually=LONG_MAX),
        "segment_index_bytes": rarely(36, usually=1 << 20),
        "index_interval_bytes": st.sampled_from([4096, 150, 0]),
        "max_message_bytes": rarely(300, usually=1 << 20),
        "flush_messages": rarely(1, usually=LONG_MAX),
        "cleanup_policy": rarely(("compact",), usually=("delete",)),
        "compression_type": rarely("lz4", "uncompressed", usually="producer"),
        "message_timestamp_type": rarely("LogAppendTime", usually="CreateTime"),
        "message_timestamp_before_max_ms": rarely(1_000, usually=LONG_MAX),
        "message_timestamp_after_max_ms": rarely(1_000, usually=LONG_MAX),
        "preallocate": rarely(True, usually=False),
    }
).map(lambda keys: LogConfig(**keys))
TRANSACTIONS = st.builds(
    EndTransaction,
    producer_id=st.integers(3, 4),
    is_ended=st.booleans(),
    is_commit=st.booleans(),
    is_committed=st.booleans(),
    epoch_step=st.sampled_from([0, 0, 1, -1]),
    coordinator_epoch=st.sampled_from([1, 1, 2, 0]),
)
STEPS = st.lists(mostly(SENDS, st.one_of(CONFIGS, TRANSACTIONS)), min_size=10, max_size=30)


@settings(max_examples=50, deadline=None, suppress_health_check=[HealthCheck.too_slow])
@given(config=CONFIGS, steps=STEPS)
@example(config=LogConfig(segment_ms=LONG_MAX), steps=[Send()] * 3)
@example(config=LogConfig(), steps=[Send(timestamp=LONG_MAX)] * 3)
@example(config=LogConfig(message_timestamp_before_max_ms=1_000), steps=[Send(), Send(timestamp=-(2**63) + 1), Send()])
def test_any_batches_give_the_same_log_on_a_follower_and_after_recovery(config: LogConfig, steps: list[Step]) -> None:
    with tempfile.TemporaryDirectory() as root:
        replicas = Replicas(Path(root), config)
        for step in steps:
            replicas.do(step)
        replicas.close()


@pytest.mark.parametrize(
    "step",
    [
        Send(),
        Send(records=100, value_size=1_000),
        Send(compression=4),
        Send(has_key=False),
        Send(timestamp=0),
        Send(fault="leader epoch"),
        Send(fault="log append time"),
        Send(fault="max timestamp"),
        Send(fault="more bytes"),
        Send(is_committed=False),
    ],
    ids=str,
)
def test_valid_batches_get_the_next_offsets_and_the_epoch(replicas: Replicas, step: Send) -> None:
    assert [first_offset(replicas.send(step)) for _ in range(2)] == [1, 1 + step.records]
    stored = [(each.partition_leader_epoch, each.max_timestamp) for each in batches_of(replicas.leader, 1)]
    assert stored == [(0, step.timestamp)] * 2


@pytest.mark.parametrize(
    ("fault", "error"),
    [
        ("base offset", InvalidRecordError),
        ("control", InvalidRecordError),
        ("count", InvalidRecordError),
        ("crc", CorruptRecordError),
        ("cut", InvalidProduceError),
        ("last offset delta", InvalidRecordError),
        ("no records", InvalidRecordError),
        ("two batches", InvalidProduceError),
    ],
)
def test_refused_batch_changes_no_file(replicas: Replicas, fault: str, error: type[KafkaError]) -> None:
    before = files_in(replicas.paths[0])
    assert isinstance(replicas.send(Send(records=2, fault=fault)), error)
    assert files_in(replicas.paths[0]) == before


def test_producer_in_sequence_keeps_its_last_five_batches(replicas: Replicas) -> None:
    for _ in range(9):
        replicas.send(Send(records=3, producer=Producer(1)))
    kept = replicas.leader.producer_state.producers[1].batches
    assert [(each.first_sequence, each.first_offset) for each in kept] == [(n, n + 1) for n in range(12, 27, 3)]


def test_transaction_is_unstable_from_its_first_batch_to_its_marker(replicas: Replicas) -> None:
    for number in range(3):
        start = replicas.leader.log_end_offset
        for _ in range(2):
            replicas.send(Send(producer=Producer(3), is_transactional=True))
            replicas.send(Send())
        assert replicas.leader.last_stable_offset == start
        replicas.run_transaction(EndTransaction(3, is_commit=number != 1))
        assert replicas.leader.last_stable_offset == start + 6
    aborted = replicas.leader.collect_aborted_transactions(0, replicas.leader.log_end_offset)
    assert [(txn.first_offset, txn.last_offset) for txn in aborted] == [(7, 12)]


def test_sequence_starts_again_at_0(replicas: Replicas) -> None:
    for sequence in ("skipped", *["next"] * 4):
        replicas.send(Send(records=2, producer=Producer(1, sequence=sequence)))
    assert replicas.leader.producer_state.producers[1].last_sequence == 6


def test_repeated_sequence_without_epoch_is_a_duplicate(replicas: Replicas) -> None:
    """Without an epoch any sequence is taken, so a duplicate may seem to follow the last batch."""
    batches = [batch(producer_id=1, producer_epoch=-1, base_sequence=sequence) for sequence in (10, 9, 10)]
    assert [first_offset(replicas.append(each)) for each in batches] == [1, 2, 1]


def test_batch_that_takes_long_to_check_is_appended_after_its_check(replicas: Replicas) -> None:
    records = replicas.records_of(Send(value_size=3 << 20, compression=4))
    leader, before = replicas.leader, state_of(replicas.leader)
    with pytest.raises(SlowBatchError) as caught:
        leader.append_as_leader(records, 0, len(records), leader_epoch=0, now_ms=NOW, wait=False)
    assert state_of(leader) == before
    checked = caught.value.check()
    info = leader.append_as_leader(records, 0, len(records), leader_epoch=0, now_ms=NOW, wait=False, checked=checked)
    assert info.first_offset == 1
    replicas.replicate(info)


@pytest.mark.parametrize("producer", [None, Producer(1)])
def test_batch_that_a_full_disk_refuses_can_be_sent_again(
    replicas: Replicas, monkeypatch: pytest.MonkeyPatch, producer: Producer | None
) -> None:
    # A file that may not grow has another error than a full disk, which the log treats in the same way here.
    monkeypatch.setattr(log_dir, "TRANSIENT_ERRNOS", {errno.EFBIG})
    step = Send(records=2, producer=producer)
    replicas.send(step)
    with files_limited_to(replicas.leader.size_in_bytes + 30):
        for _ in range(2):
            assert isinstance(replicas.send(step), KafkaStorageError)
    assert [first_offset(replicas.send(step)) for _ in range(2)] == [3, 5]
