"""A truncation or a recovery can empty a transaction index. That file must not look like a segment removed by hand."""

from pathlib import Path

import pytest

from kstore.log.config import LogConfig
from tests.log.build import NOW, crash, open_log
from tests.log.cleaner.compacted import COMPACT, clean, roll, write
from tests.log.cleaner.test_cleaner import transaction


@pytest.mark.parametrize("restarts", [False, True])
def test_empty_index_goes_with_its_segment(tmp_path: Path, restarts: bool) -> None:
    log = open_log(tmp_path / "t-0", COMPACT)
    write(log, [(b"k", b"old")])
    roll(log)
    transaction(log, 1, [(b"k", b"aborted")], commit=False)
    log.truncate_to(1, now_ms=NOW)
    write(log, [(b"k", b"new")])
    roll(log)
    if restarts:
        crash(log)
        log = open_log(tmp_path / "t-0", COMPACT)
        log.maybe_increment_high_watermark(log.log_end_offset)
    clean(log)
    assert list(log.segments.base_offsets) == [0, 2]
    assert not list(tmp_path.rglob("*.txnindex"))


@pytest.mark.parametrize("size", [0, 34])
def test_lone_index_shows_a_loss_unless_it_is_empty(tmp_path: Path, size: int) -> None:
    log = open_log(tmp_path / "t-0", LogConfig())
    write(log, [(b"a", b"1"), (b"b", b"2")])
    roll(log)
    crash(log)
    (tmp_path / "t-0" / f"{1:020}.txnindex").write_bytes(bytes(size))
    assert open_log(tmp_path / "t-0", LogConfig()).log_dir.has_lost_batches == bool(size)
