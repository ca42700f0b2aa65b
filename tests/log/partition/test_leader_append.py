"""The short path of an append gives the same log as the general path, whatever a client sends.

Two logs get the same batches: one through `append_ordinary`, with `append_as_leader` for the batches that it declines,
and one through `append_as_leader` alone. Their state is compared after each step, and their files at the end.
"""

import errno
import tempfile
from collections.abc import Callable, Iterator
from functools import cache
from pathlib import Path
from typing import Any, NamedTuple

import pytest
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st
from kstore._native.log.leader_append import LogAppendInfo, append_ordinary

from kstore._native import hot_fields
from kstore._native.checksum import crc32c
from kstore._native.log import producer_batches
from kstore.errors import KafkaError, KafkaStorageError
from kstore.log.config import LogConfig
from kstore.log.partition.append import CLIENT, COORDINATOR
from kstore.log.partition.partition_log import PartitionLog
from kstore.log.producers.producer_entry import MAX_SEQUENCE
from kstore.log.storage import log_dir
from kstore.model import LONG_MAX
from tests._native.storage.test_file_records import files_limited_to
from tests.log.build import NOW, batch, marker, open_log

# Positions of fields in the header of a batch (DefaultRecordBatch.java).
CRC, ATTRIBUTES, LAST_OFFSET_DELTA, MAX_TIMESTAMP, COUNT = 17, 21, 23, 35, 57
LOG_APPEND_TIME, TRANSACTIONAL, CONTROL, DELETE_HORIZON, CODEC = 0x08, 0x10, 0x20, 0x40, 0x07

# Attributes that name files and locks, which differ between two logs, and the copy of recent batches, which only the
# short path makes.
NOT_COMPARED = {"_tail", "_directory", "_writes", "lock", "_store", "directory", "log_dir", "rewrite_lock"}

# Modules whose classes have attributes that `__slots__` does not list.
NATIVE_FIELDS = {hot_fields.__name__, producer_batches.__name__}


@cache
def compared_attributes(kind: type) -> list[str]:
    names = [
        name
        for base in kind.__mro__
        for name in (vars(base) if base.__module__ in NATIVE_FIELDS else getattr(base, "__slots__", ()))
        if not name.startswith("__") and not callable(getattr(base, name))
    ]
    return [name for name in names if name not in NOT_COMPARED]


def described(value: Any) -> Any:
    """The value with everything in it, as something that can be compared."""
    if value is None or isinstance(value, int | float | str | bytes):
        return value
    if isinstance(value, tuple | list):
        return [described(each) for each in value]
    if isinstance(value, dict):
        return [(described(key), described(each)) for key, each in value.items()]
    names = compared_attributes(value.__class__)
    if names:
        return {name: described(getattr(value, name)) for name in names}
    # Records and indexes; the end of the test compares their bytes.
    return value.size_in_bytes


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


class Twins:
    """Two logs that get the same batches."""

    def __init__(self, root: Path, config: LogConfig) -> None:
        self.paths = root / "short", root / "general"
        self.short, self.general = (open_log(path, config) for path in self.paths)
        self.now_ms = NOW
        self.leader_epoch = 0
        self.short_appends = 0
        self.state = described(self.short)

    def do(self, step: Step) -> object:
        if isinstance(step, LogConfig):
            for log in (self.short, self.general):
                log.update_config(step)
            result: object = None
        elif isinstance(step, EndTransaction):
            result = self.run_transaction(step)
        else:
            self.now_ms += step.elapsed_ms
            self.leader_epoch += step.leader_epoch_step
            result = self.send(self.records_of(step), is_committed=step.is_committed)
        self.compare()
        return result

    def compare(self) -> None:
        self.state = described(self.short)
        assert self.state == described(self.general)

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
        entry = self.general.producer_state.producers.get(producer.id)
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

    def send(self, records: bytearray, *, is_committed: bool = True, origin: str = CLIENT) -> object:
        """Sends the batch to both logs. Returns the result, which is the same."""
        # A request has other fields around the batch.
        buffers = [bytearray(b"before") + records + b"after" for _ in range(2)]
        size = len(records)
        allowed = TRANSACTIONAL | CONTROL if origin == COORDINATOR else TRANSACTIONAL
        info = append_ordinary(self.short, buffers[0], 6, size, self.leader_epoch, self.now_ms, is_committed, allowed)
        if info is None:
            assert described(self.short) == self.state
            assert buffers[0] == buffers[1]
            short = self.append(self.short, buffers[0], size, is_committed=is_committed, origin=origin)
        else:
            self.short_appends += 1
            short = described_info(info)
        general = self.append(self.general, buffers[1], size, is_committed=is_committed, origin=origin)
        assert short == general
        assert buffers[0] == buffers[1]
        self.compare()
        return general

    def append(
        self, log: PartitionLog, buffer: bytearray, size: int, *, is_committed: bool, origin: str = CLIENT
    ) -> object:
        try:
            info = log.append_as_leader(
                buffer, len(b"before"), size, leader_epoch=self.leader_epoch, now_ms=self.now_ms, origin=origin
            )
        except KafkaError as error:
            return type(error), str(error).replace(log.log_dir.path, ""), getattr(error, "record_errors", None)
        if is_committed:
            log.maybe_increment_high_watermark(log.log_end_offset)
        return described_info(info)

    def run_transaction(self, step: EndTransaction) -> object:
        identity = self.identity_of(Producer(step.producer_id))
        parts = [batch(transactional=True, **identity)]  # type: ignore[arg-type]
        if step.is_ended:
            epoch = identity["producer_epoch"] + step.epoch_step
            parts.append(
                marker(step.producer_id, epoch, commit=step.is_commit, coordinator_epoch=step.coordinator_epoch)
            )
        return [self.send(bytearray(each), is_committed=step.is_committed, origin=COORDINATOR) for each in parts]

    def close(self) -> None:
        """Closes both logs. Their files are the same."""
        for log in (self.short, self.general):
            log.flush(now_ms=self.now_ms)
            log.close()
        short, general = ({file.name: file.read_bytes() for file in path.iterdir()} for path in self.paths)
        assert short == general


def described_info(info: LogAppendInfo) -> dict[str, int]:
    return {name: getattr(info, name) for name in dir(LogAppendInfo) if not name.startswith("_")}


@pytest.fixture
def make_twins(tmp_path: Path) -> Iterator[Callable[..., Twins]]:
    """Makes the twins of a test, with one batch in each log, because the first append creates files."""
    made: list[Twins] = []

    def make(**config: Any) -> Twins:
        made.append(Twins(tmp_path, LogConfig(**config)))
        made[-1].do(Send())
        return made[-1]

    yield make
    for twins in made:
        twins.close()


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
def test_any_batches_give_the_same_log(config: LogConfig, steps: list[Step]) -> None:
    with tempfile.TemporaryDirectory() as root:
        twins = Twins(Path(root), config)
        for step in [Send(), *steps]:
            twins.do(step)
        twins.close()


@pytest.mark.parametrize(
    "step",
    [
        Send(),
        Send(records=100, value_size=1_000),
        Send(compression=4),
        Send(has_key=False),
        Send(timestamp=0),
        Send(fault="leader epoch"),
        Send(is_committed=False),
    ],
    ids=str,
)
def test_ordinary_batches_take_the_short_path(make_twins: Callable[..., Twins], step: Send) -> None:
    twins = make_twins()
    twins.do(step)
    twins.do(step)
    assert twins.short_appends == 2


def test_producer_in_sequence_takes_the_short_path(make_twins: Callable[..., Twins]) -> None:
    twins = make_twins()
    for _ in range(9):
        twins.do(Send(records=3, producer=Producer(1)))
    assert twins.short_appends == 8, "the general path adds a new producer"


def test_transactions_take_the_short_path(make_twins: Callable[..., Twins]) -> None:
    twins = make_twins()
    twins.do(EndTransaction(3))
    for number in range(3):
        for _ in range(2):
            twins.do(Send(producer=Producer(3), is_transactional=True))
            twins.do(Send())
        twins.do(EndTransaction(3, is_commit=number > 0))
    assert twins.short_appends == 3 * 6 + 1, "the general path adds a new producer"
    assert twins.short.first_unstable_offset == -1


def test_transactional_batch_without_transaction_is_left_to_the_general_path(make_twins: Callable[..., Twins]) -> None:
    """The caller of the short path has not verified it."""
    twins = make_twins()
    records = batch(transactional=True, producer_id=1, producer_epoch=0, base_sequence=0)
    assert append_ordinary(twins.short, records, 0, len(records), 0, NOW, True, 0) is None


def test_sequence_starts_again_at_0(make_twins: Callable[..., Twins]) -> None:
    twins = make_twins()
    for sequence in ("skipped", *["next"] * 4):
        twins.do(Send(records=2, producer=Producer(1, sequence=sequence)))
    assert twins.short.producer_state.producers[1].last_sequence == 6


def test_repeated_sequence_without_epoch_is_a_duplicate(make_twins: Callable[..., Twins]) -> None:
    """Without an epoch any sequence is taken, so a duplicate may seem to follow the last batch."""
    twins = make_twins()

    def send(sequence: int) -> Any:
        return twins.send(batch(producer_id=1, producer_epoch=-1, base_sequence=sequence))

    assert [send(sequence)["first_offset"] for sequence in (10, 9, 10)] == [1, 2, 1]


def test_batch_that_takes_long_to_check_is_left_to_the_general_path(make_twins: Callable[..., Twins]) -> None:
    twins = make_twins()
    twins.do(Send(value_size=3 << 20, compression=4))
    assert twins.short_appends == 0


@pytest.mark.parametrize("producer", [None, Producer(1)])
def test_full_disk_leaves_the_same_log(
    make_twins: Callable[..., Twins], monkeypatch: pytest.MonkeyPatch, producer: Producer | None
) -> None:
    # A file that may not grow has another error than a full disk, which the log treats in the same way here.
    monkeypatch.setattr(log_dir, "TRANSIENT_ERRNOS", {errno.EFBIG})
    twins = make_twins()
    step = Send(records=2, producer=producer)
    twins.do(step)
    before = twins.short_appends
    with files_limited_to(twins.short.size_in_bytes + 30):
        for _ in range(2):
            refused = twins.do(step)
            assert isinstance(refused, tuple)
            assert refused[0] is KafkaStorageError
    assert twins.short_appends == before
    for _ in range(2):
        assert isinstance(twins.do(step), dict)
    assert twins.short.log_end_offset == 7
