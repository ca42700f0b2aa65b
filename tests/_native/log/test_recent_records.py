"""A read that may use the last appends in memory returns the bytes of the file."""

import gc
import random

import pytest

from kstore._native.batches.batch import iter_batches
from kstore._native.log.recent_records import RecentRecords
from kstore.log.config import LogConfig
from kstore.log.partition.append import COORDINATOR
from kstore.log.partition.partition_log import HIGH_WATERMARK, LOG_END, TXN_COMMITTED, PartitionLog
from kstore.log.storage.log_dir import LogDir
from tests.log.build import NOW, append, batch, content, fill, marker, open_log

MIB = 1 << 20
# The smallest ring, which is also the size of the largest append that is copied.
RING_BYTES = 16_384
TAIL_APPENDS = 16


def batch_of_size(size, chance):
    overhead = len(batch(value=bytes(size))) - size
    records = batch(value=chance.randbytes(size - overhead))
    # The lengths within a record take fewer bytes for a smaller value.
    return records if len(records) == size else batch(value=chance.randbytes(2 * size - overhead - len(records)))


class Logs:
    """Two logs with the same batches. Only `cached` has a ring, and `plain` searches its files for each read."""

    def __init__(self, root, recent):
        root.mkdir()
        self.recent = recent
        self.cached, self.plain = self.both = [open_log(root / name, LogConfig()) for name in ("cached", "plain")]
        self.chance = random.Random(root.name)
        self.cached.read(0, MIB, recent=recent)

    def append(self, *sizes):
        for size in sizes:
            self.append_records(batch_of_size(size, self.chance))

    def append_records(self, records, **options):
        for log in self.both:
            append(log, bytearray(records), **options)

    def replicate(self, count):
        """Appends several batches with one write, as a follower does."""
        end = self.plain.log_end_offset
        records = b"".join(
            batch(2, value=self.chance.randbytes(40), base_offset=end + 2 * n, leader_epoch=0) for n in range(count)
        )
        for log in self.both:
            log.append_as_follower(records, leader_epoch=0, now_ms=NOW)

    def commit(self, offset):
        for log in self.both:
            log.update_high_watermark(offset)

    def roll(self):
        for log in self.both:
            log.roll(now_ms=NOW)

    def truncate(self, offset):
        for log in self.both:
            log.truncate_to(offset, now_ms=NOW)

    def read(self, offset, max_bytes=MIB, upper_bound=LOG_END, min_one_message=True):
        """Reads both logs and compares the results."""
        self.plain.reset_positions()
        expected = self.plain.read(offset, max_bytes, upper_bound, min_one_message)
        data = self.cached.read(offset, max_bytes, upper_bound, min_one_message, recent=self.recent)
        assert not is_from_memory(expected)
        assert content(data) == content(expected)
        for name in ("size", "first_entry_incomplete", "is_old_segment", "aborted_transactions"):
            assert getattr(data, name) == getattr(expected, name), name
        return data

    def offsets_in_memory(self, **options):
        """The offsets from which a read gets its records from memory."""
        return [offset for offset in range(self.plain.log_end_offset) if is_from_memory(self.read(offset, **options))]


def is_from_memory(data):
    return data.size > 0 and isinstance(data.records, bytes)


@pytest.fixture
def make_logs(tmp_path):
    made = []

    def make(recent=None):
        made.append(Logs(tmp_path / str(len(made)), recent or RecentRecords(RING_BYTES)))
        return made[-1]

    yield make
    for logs in made:
        for log in logs.both:
            log.close()


def test_log_keeps_appends_only_after_a_read_with_a_ring(make_logs):
    logs = make_logs()
    logs.append(100)
    assert not is_from_memory(logs.plain.read(0, MIB, recent=logs.recent))
    logs.append(100)
    assert is_from_memory(logs.plain.read(1, MIB, recent=logs.recent))
    assert not is_from_memory(logs.plain.read(1, MIB))


def test_copy_wraps_around_the_end_of_the_ring(make_logs):
    logs = make_logs()
    for offset in range(12):
        logs.append(5_000)
        assert logs.offsets_in_memory() == list(range(max(0, offset - 2), offset + 1))


@pytest.mark.parametrize(("excess", "offsets"), [(0, [0, 1]), (1, [1])])
def test_copy_is_gone_when_its_first_byte_is_overwritten(make_logs, excess, offsets):
    logs = make_logs()
    logs.append(1_000, RING_BYTES - 1_000 + excess)
    assert logs.offsets_in_memory() == offsets


def test_all_logs_share_the_ring(make_logs):
    quiet = make_logs()
    busy = make_logs(quiet.recent)
    for logs in (quiet, busy, quiet):
        logs.append(5_000)
    assert quiet.offsets_in_memory() == [0, 1]
    busy.append(5_000)
    assert (quiet.offsets_in_memory(), busy.offsets_in_memory()) == ([1], [0, 1])


@pytest.mark.parametrize(("size", "offsets"), [(RING_BYTES, [0, 1, 2]), (RING_BYTES + 1, [2])])
def test_read_that_includes_a_large_batch_uses_the_file(make_logs, size, offsets):
    logs = make_logs(RecentRecords(MIB))
    logs.append(100, size, 100)
    assert logs.offsets_in_memory() == offsets


def test_only_the_last_appends_are_found(make_logs):
    logs = make_logs()
    logs.append(*[100] * 40)
    assert logs.offsets_in_memory() == list(range(40 - TAIL_APPENDS, 40))


def test_roll_starts_a_new_tail(make_logs):
    logs = make_logs()
    logs.append(100, 200)
    logs.roll()
    assert logs.read(0).size == 300
    logs.append(300, 400)
    assert logs.offsets_in_memory() == [2, 3]


def test_truncated_records_are_not_returned(make_logs):
    logs = make_logs()
    logs.append(100, 200, 300)
    assert logs.offsets_in_memory() == [0, 1, 2]
    logs.truncate(1)
    logs.append(200, 250)
    assert logs.offsets_in_memory() == [1, 2]


def test_read_ends_at_a_bound_between_appends(make_logs):
    logs = make_logs()
    logs.append(100, 200, 20_000, 300)
    logs.commit(2)
    assert logs.offsets_in_memory(upper_bound=HIGH_WATERMARK) == [0, 1]
    assert logs.read(0, upper_bound=HIGH_WATERMARK).size == 300


def test_read_ends_at_a_bound_within_an_append(make_logs):
    logs = make_logs()
    logs.replicate(3)
    logs.commit(4)
    data = logs.read(0, upper_bound=HIGH_WATERMARK)
    assert is_from_memory(data)
    assert [each.base_offset for each in iter_batches(data.records)] == [0, 2]


def test_read_that_max_bytes_cuts_uses_the_file(make_logs):
    logs = make_logs()
    logs.append(100, 200)
    assert logs.offsets_in_memory(max_bytes=300) == [0, 1]
    assert logs.offsets_in_memory(max_bytes=299) == [1]


def change_at_random(logs, chance):
    log = logs.plain
    (kind,) = chance.choices(
        ["append", "replicate", "transaction", "commit", "roll", "truncate"], [50, 10, 10, 25, 2, 2]
    )
    if kind == "append":
        logs.append(*chance.choices([100, 700, 5_000, RING_BYTES, 20_000], [30, 10, 5, 1, 1]))
    elif kind == "replicate":
        logs.replicate(chance.randrange(1, 4))
    elif kind == "transaction":
        records = batch(producer_id=1, producer_epoch=0, base_sequence=0, transactional=True)
        logs.append_records(chance.choice([records, marker(1), marker(1, commit=True)]), origin=COORDINATOR)
    elif kind == "commit":
        logs.commit(max(log.high_watermark, log.log_end_offset - chance.randrange(4)))
    elif kind == "roll":
        logs.roll()
    else:
        logs.truncate(max(0, log.log_end_offset - chance.randrange(8)))


@pytest.mark.parametrize("seed", range(10))
def test_any_read_returns_the_bytes_of_the_file(make_logs, seed):
    chance = random.Random(seed)
    recent = RecentRecords(RING_BYTES)
    partitions = [make_logs(recent), make_logs(recent)]
    from_memory = 0
    for _ in range(300):
        change_at_random(chance.choice(partitions), chance)
        for logs in partitions * 3:
            data = logs.read(
                max(0, logs.plain.log_end_offset - chance.randrange(chance.choice([4, 30]))),
                chance.choice([MIB, MIB, MIB, 0, 100, 800]),
                chance.choice([LOG_END, HIGH_WATERMARK, TXN_COMMITTED]),
                chance.random() < 0.5,
            )
            from_memory += is_from_memory(data)
    assert from_memory > 50


def test_ring_that_is_smaller_than_a_copy_is_refused():
    with pytest.raises(ValueError, match="smaller than 16384"):
        RecentRecords(RING_BYTES - 1)


def test_closed_log_is_freed(tmp_path):
    log_dir = LogDir(str(tmp_path))
    log = open_log(tmp_path / "orders-0", log_dir=log_dir)
    recent = RecentRecords(RING_BYTES)
    log.read(0, MIB, recent=recent)
    fill(log, 3)
    log.close()
    del log
    assert not [each for each in gc.get_objects() if isinstance(each, PartitionLog) and each.log_dir is log_dir]
