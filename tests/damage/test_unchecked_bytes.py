"""A log deletes and skips nothing on the word of a field or file without a checksum."""

import os
from contextlib import closing
from pathlib import Path

import pytest

from kstore.errors import CorruptRecordError
from kstore.log.cleaner.cleaner import LogCleaner
from kstore.log.cleaner.config import CleanerConfig
from kstore.log.config import LogConfig
from kstore.log.segment.damaged_range import DamagedRange
from kstore.log.storage.checkpoint_file import CorruptCheckpointError, read_offsets, write_offsets
from tests.damage.harm import FIELDS, batches_in, flip
from tests.log.build import NOW, TP, append, batch, marker, open_log

HOUR_MS = 3_600_000


def write(path: Path, config: LogConfig) -> Path:
    """Returns a sealed segment of ten batches, one from each hour."""
    with closing(open_log(path, config)) as log:
        for hour in range(-9, 1):
            append(log, batch(2, timestamp=NOW + hour * HOUR_MS))
        log.roll(now_ms=NOW)
        append(log, batch())
        log.flush(now_ms=NOW)
    os.utime(segment := min(path.glob("*.log")), (NOW / 1000, NOW / 1000))
    return segment


@pytest.mark.parametrize("harm", [lambda path, size: flip(path, size - 9, 0x08), lambda path, _: os.truncate(path, 12)])
def test_retention_believes_no_damaged_time_index(tmp_path, harm):
    config = LogConfig(retention_ms=HOUR_MS, index_interval_bytes=1)
    index = write(tmp_path, config).with_suffix(".timeindex")
    harm(index, index.stat().st_size)
    with closing(open_log(tmp_path, config)) as log:
        log.update_high_watermark(log.log_end_offset)
        assert log.delete_old_segments(NOW) == 0
        assert log.delete_old_segments(NOW + 2 * HOUR_MS) == 2


@pytest.mark.parametrize(
    ("number", "field", "mask", "offset"),
    [(4, "base offset", 8, 8), (4, "base offset", 64, 8), (9, "base offset", 64, 18), (4, "last offset", 1, 9)],
)
def test_read_skips_no_offsets_because_of_damage(tmp_path, number, field, mask, offset):
    segment = write(tmp_path, LogConfig())
    flip(segment, batches_in(segment)[number].position + FIELDS[field][-1], mask)
    with closing(open_log(tmp_path)) as log:
        with pytest.raises(CorruptRecordError):
            log.read(offset, 1000)
        assert list(log.log_dir.to_check) == [(TP, 0)]


@pytest.mark.parametrize("number", [0, 4, 9])
@pytest.mark.parametrize("field", FIELDS)
def test_damaged_log_is_not_compacted(tmp_path, field, number):
    config = LogConfig(cleanup_policy=("compact",))
    segment = write(tmp_path, config)
    flip(segment, batches_in(segment)[number].position + FIELDS[field][-1], 2)
    before = segment.read_bytes()
    with closing(open_log(tmp_path, config)) as log:
        log.update_high_watermark(log.log_end_offset)
        LogCleaner({TP: log}, CleanerConfig()).run_due(NOW)
        assert (TP, 0) in log.log_dir.to_check
    assert segment.read_bytes() == before


def test_checkpoint_with_another_digit_is_damaged(tmp_path):
    path = tmp_path / "log-start-offset-checkpoint"
    write_offsets(str(path), {TP: 1000})
    flip(path, path.stat().st_size - 5, 8)
    with pytest.raises(CorruptCheckpointError, match="checksum"):
        read_offsets(str(path))
    # Kafka and earlier releases put a new file in its place.
    (tmp_path / "new").write_bytes(path.read_bytes())
    (tmp_path / "new").replace(path)
    assert read_offsets(str(path)) == {TP: 9000}


def test_transaction_index_that_would_hide_a_commit_is_rebuilt(tmp_path):
    with closing(open_log(tmp_path)) as log:
        for sequence, commit in enumerate([True, False]):
            append(log, batch(producer_id=7, producer_epoch=0, base_sequence=sequence, transactional=True))
            append(log, marker(7, commit=commit), origin="coordinator")
    flip(next(tmp_path.glob("*.txnindex")), 17, 2)
    with closing(open_log(tmp_path)) as log:
        assert [txn.first_offset for txn in log.collect_aborted_transactions(0, 4)] == [2]


def test_read_from_a_gap_before_a_hole_is_not_the_end_of_the_log(tmp_path):
    with closing(open_log(tmp_path)) as log:
        for offset in (0, 20, 30):
            size = log.append_as_follower(batch(base_offset=offset, leader_epoch=0)).size_in_bytes
        log.segments.active.health.damaged_ranges = (DamagedRange(size, 2 * size, 20, 21, is_final=True),)
        with pytest.raises(CorruptRecordError):
            log.read(10, 1000)


def test_truncation_is_not_misled_by_a_raised_offset(tmp_path):
    segment = write(tmp_path, LogConfig())
    flip(segment, batches_in(segment)[2].position + 7, 64)
    with closing(open_log(tmp_path)) as log, pytest.raises(CorruptRecordError):
        log.truncate_to(16, now_ms=NOW)
    assert len(batches_in(segment)) == 10


@pytest.mark.parametrize(("position", "recovery_point"), [(2, 20), (13, 20), (13, 0)])
def test_recovery_believes_no_high_bit_of_an_offset_or_epoch(tmp_path, position, recovery_point):
    segment = write(tmp_path, LogConfig())
    flip(segment, batches_in(segment)[4].position + position)
    with closing(open_log(tmp_path, clean_shutdown=False, recovery_point=recovery_point)) as log:
        assert (log.segments.base_offsets, log.log_end_offset, log.latest_epoch) == ([0, 20], 21, 0)


def test_raised_last_offset_does_not_lengthen_a_closed_log(tmp_path):
    write(tmp_path, LogConfig())
    flip(max(tmp_path.glob("*.log")), 6)
    with closing(open_log(tmp_path, recovery_point=21, is_durable=True)) as log:
        assert log.log_end_offset == 21
